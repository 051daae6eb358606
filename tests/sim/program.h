/* Simulated processes. Each uses one mount, has descriptors, can fork, and
 * makes one system call at a time (stories.c chooses them). The calls run in a
 * fiber that waits for their responses. They return what Linux would, with
 * errors as negative errno values. For the mount, this module takes the place
 * of /proc. */
#ifndef TESTS_SIM_PROGRAM_H
#define TESTS_SIM_PROGRAM_H

#include "fs/core/internal.h"
#include "lib/base/bytes.h"

#define PROGRAMS_MAX 24

struct sim;
struct member;
struct program;
struct programs;

enum lock_kind {
    LOCK_FLOCK, /* flock(2); owned by the description */
    LOCK_FCNTL, /* fcntl(2); owned by the process */
    LOCK_OFD    /* fcntl(2); owned by the description */
};

struct programs *programs_new(struct sim *s);
void programs_free(struct programs *all);
/* Call this when a member's mounts are gone. Pending and later calls on them
 * fail with ENOTCONN. */
void programs_forget(struct programs *all, const struct member *m);
/* Fails the run if a call has been waiting for over 12 s. */
void programs_check_end(struct programs *all);

/* Fills in the callbacks of struct fs_system that concern processes. */
void programs_answer(struct fs_system *system);

/* Starts a program, waiting until its member is up. Returns NULL if the run is
 * over. */
struct program *program_begin(struct programs *all, bool linearizable);
bool program_is_linearizable(const struct program *p);
/* Returns NULL if the program's mount is gone. */
const struct member *program_member(const struct program *p);
/* Returns true if the program's mount is still running. */
bool program_is_there(const struct program *p);
/* The child uses the parent's mount and shares its open file descriptions. */
struct program *program_fork(struct program *parent);
/* Closes all descriptors, and returns the first error. `killed` simulates death
 * by a signal. */
int program_exit(struct program *p, bool killed);
void program_sleep(struct program *p, int64_t ns);

int program_open(struct program *p, const char *path, int flags);
int program_close(struct program *p, int fd);
int program_read(struct program *p, int fd, void *to, size_t size);
int program_write(struct program *p, int fd, struct bytes b);
int program_sync(struct program *p, int fd);
int program_truncate(struct program *p, int fd, uint64_t size);
void program_seek(struct program *p, int fd, uint64_t offset);
/* A signal interrupts the wait after waits_ns. With 0 the call does not
 * block. */
int program_lock(struct program *p, int fd, enum lock_kind kind, bool alone,
                 int64_t waits_ns);
int program_unlock(struct program *p, int fd, enum lock_kind kind);

int program_mkdir(struct program *p, const char *path);
int program_rmdir(struct program *p, const char *path);
int program_unlink(struct program *p, const char *path);
int program_rename(struct program *p, const char *from, const char *to);
/* Returns 0 if the name exists, or an error. */
int program_stat(struct program *p, const char *path);
/* Lists an open directory from its beginning into `ret`, with a slash after
 * each name. Returns the number of names. */
int program_list(struct program *p, int fd, char *ret, size_t size);

#endif
