/* Programs: processes with descriptors, on one mount, that make one system call
 * after the other (stories.c says which), and fork.  The calls are made from a
 * fiber, which waits for their answers; they return what Linux would, errors as
 * negative errno.  The mount asks here, as it asks /proc, who has what. */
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
    LOCK_FLOCK, /* the description's */
    LOCK_FCNTL, /* the process's */
    LOCK_OFD    /* the description's, of fcntl(2) */
};

struct programs *programs_new(struct sim *s);
void programs_free(struct programs *all);
/* Its mounts are gone: calls end with ENOTCONN, and so do all later ones. */
void programs_forget(struct programs *all, const struct member *m);
/* Those whose call has no answer for so long. */
void programs_check_end(struct programs *all);

/* The part of struct fs_system that is about processes. */
void programs_answer(struct fs_system *system);

/* Waits until its member is there.  NULL: the run is over. */
struct program *program_begin(struct programs *all, bool linearizable);
bool program_is_linearizable(const struct program *p);
/* NULL: its mount is gone. */
const struct member *program_member(const struct program *p);
/* Its mount lives. */
bool program_is_there(const struct program *p);
/* It lives on where the parent does, with the same descriptions. */
struct program *program_fork(struct program *parent);
/* All its descriptors are closed; what the first close that failed said.
 * killed: by a signal. */
int program_exit(struct program *p, bool killed);
void program_sleep(struct program *p, int64_t ns);

int program_open(struct program *p, const char *path, int flags);
int program_close(struct program *p, int fd);
int program_read(struct program *p, int fd, void *to, size_t size);
int program_write(struct program *p, int fd, struct bytes b);
int program_sync(struct program *p, int fd);
int program_truncate(struct program *p, int fd, uint64_t size);
void program_seek(struct program *p, int fd, uint64_t offset);
/* waits_ns: after that time a signal ends the waiting; 0: it does not wait. */
int program_lock(struct program *p, int fd, enum lock_kind kind, bool alone,
                 int64_t waits_ns);
int program_unlock(struct program *p, int fd, enum lock_kind kind);

int program_mkdir(struct program *p, const char *path);
int program_rmdir(struct program *p, const char *path);
int program_unlink(struct program *p, const char *path);
int program_rename(struct program *p, const char *from, const char *to);
/* Whether the name is there: 0 or an error. */
int program_stat(struct program *p, const char *path);
/* All names of an open directory from its beginning, each followed by a slash;
 * their number. */
int program_list(struct program *p, int fd, char *ret, size_t size);

#endif
