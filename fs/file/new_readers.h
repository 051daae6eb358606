/* The size that fstat gives a process with several descriptors of one file.
 *
 * The kernel does not say which descriptor an fstat is for, so the mount
 * guesses (fs_handle_meant()). The guess is often wrong in a thread pool, as in
 * Node.js, where one thread opens, another calls fstat, and a third reads that
 * many bytes. Too small a size then cuts the value in silence.
 *
 * So a read-only handle is a *new reader* until it is read, or until an fstat
 * arrives while its process has no other new reader. An fstat gives the largest
 * size among the guessed handle and the process's new readers. */
#ifndef FS_FILE_NEW_READERS_H
#define FS_FILE_NEW_READERS_H

#include "fs/file/handle.h"

/* Returns true if an fstat must not move the guessed handle to a later
 * revision. The fstat may really be for another new reader, while the program
 * still relies on the size that the guessed handle has given earlier. */
bool fs_new_readers_hold(const struct fs_handle *guess, uint32_t thread);
/* Returns the size for an fstat, and notes that the call was answered. */
uint64_t fs_new_readers_stat(struct fs_handle *guess, uint32_t thread);

#endif
