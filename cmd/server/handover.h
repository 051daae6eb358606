/* A server that goes on in a new process, which programs on its mounts do not
 * notice (fs/fs.h).
 *
 *   the old one                          the new one
 *   starts it, with its own words   -->  checks its settings, loads its keys
 *   its mounts become quiet         <--  "ready to take them"
 *   stops its node, gives them      -->  starts its node, takes them
 *   ends                            <--  "they are served"
 *
 * When the new one ends before it has said the last word, the old one starts
 * its node again and takes its mounts back.  The two speak through a socket
 * pair that the new one inherits; its number is in the environment.
 */
#ifndef CMD_SERVER_HANDOVER_H
#define CMD_SERVER_HANDOVER_H

#include <sys/types.h>

#include "lib/base/buf.h"
#include "lib/base/fault.h"

struct handover_mount {
    char *path; /* as the flag has it */
    struct buf state;
    int fd; /* -1: taken */
};

/* Mounts that nobody serves.  Zeroed is none. */
struct handover {
    struct handover_mount *mounts;
    size_t count;
};

/* The next one is filled in by the caller. */
struct handover_mount *handover_add(struct handover *h, const char *path);
/* NULL: it is not among them. */
struct handover_mount *handover_find(const struct handover *h,
                                     const char *path);
/* Closes what nobody has taken. */
void handover_fini(struct handover *h);

/* --- the old process --- */

/* For each of its two answers. */
#define HANDOVER_TIMEOUT_S 30

/* It is not a child of this process. systemd waits only for a main process that
 * was its own child when MAINPID= named it. */
struct successor {
    pid_t pid;
    int fd;    /* to be polled: handover_is_wanted() */
    int pidfd; /* -1: it has exited already, or Linux is older than 5.3 */
};

/* Starts the program that this one was started as, from the same place with the
 * same words and environment, except for --force-new-cluster.  ST_UNSUPPORTED:
 * as process 1 of a container, which would end with it.  others, own_urls: for
 * handover_others() and handover_own_urls(). */
enum status handover_begin(const char *others, const char *own_urls,
                           const char *listen_urls, struct successor *ret,
                           struct fault *reterr) MUST_USE;
/* What it has said: true, it is ready to take them.  Else it is cancelled. */
bool handover_is_wanted(struct successor *s);
/* Kills it before it has been given anything.  Not waited for, as it may look
 * at our mounts, which wait for us. */
void handover_cancel(struct successor *s);
/* Gives them; `waits` is called every second.  True: they are served.  False:
 * it has ended, or was killed after timeout_s, and they are ours. */
bool handover_give(struct successor *s, const struct handover *h, int timeout_s,
                   void (*waits)(const struct successor *s));
/* After it was given them: waits until it has exited, for a limited time. */
void handover_wait(const struct successor *s);
/* After it has served them: closes the descriptors, and leaves it running. */
void handover_release(struct successor *s);

/* --- the new process --- */

/* Whether another one wants to hand over to this. */
bool handover_is_offered(void);
/* The other members, "name=url,…", as the old process knows them.  0.2.0 does
 * not tell: then it is NULL, or what that process was told itself. */
const char *handover_others(void);
/* Likewise this member's peer URLs, at which the others connect to it. */
const char *handover_own_urls(void);
/* Likewise the old process's --listen-peer-urls. */
const char *handover_listen_urls(void);
/* 0: unknown. */
pid_t handover_old_process(void);
/* Before anything is opened: closes what 0.2.0 passes on by mistake. */
void handover_close_inherited(void);
/* Says that this one is ready, and waits for them. */
enum status handover_receive(struct handover *ret,
                             struct fault *reterr) MUST_USE;
/* They are served.  False: the old process has timed out, and takes them back.
 */
bool handover_done(void);

#endif
