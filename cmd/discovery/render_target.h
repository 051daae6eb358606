/* The local file that `keelfs render` keeps current.
 *
 * During an update, its directory has up to two hidden files:
 *
 *   .NAME.keelfs-lock  excludes other renderers; not empty if a reload is due
 *   .NAME.keelfs-new   the new contents; never seen by a command
 *
 * While an unchecked file has the name, the lock file holds the last good one
 * as a comment in base64, because some services load every file of a directory.
 * The next update finishes what a crash has interrupted. */
#ifndef CMD_DISCOVERY_RENDER_TARGET_H
#define CMD_DISCOVERY_RENDER_TARGET_H

#include <limits.h>
#include <sys/stat.h>

#include "cmd/service/service.h"
#include "lib/base/file_access.h"

struct target {
    /* Set by the caller. A command is "" if there is none. */
    struct service *service;
    const char *path, *check, *reload;
    int64_t command_ms;  /* the time limit of each command */
    int64_t interval_ns; /* the shortest pause between two reloads */
    bool is_private;     /* the contents are never written for all users */

    int64_t allowed_ns; /* when the next reload may begin */
    bool owes_reload;   /* the last update came before that time */
    struct buf good;    /* the last contents that were installed */

    /* The fields below are private to render_target.c. */
    bool has_good;
    struct stat verified; /* the file, when it last had those contents */
    /* The file's last known access, which a deleted file gets back. Its mode is
     * 0 if there is none. */
    struct file_access access;
    struct arena arena;
};

/* Checks the path, and undoes an update that a crash has interrupted. */
enum status target_prepare(struct target *t, struct fault *reterr) MUST_USE;
/* Checks, installs and reloads the contents, unless the file has them. Sets
 * *ret_changed if it has done anything. */
enum status target_update(struct target *t, struct bytes contents,
                          bool *ret_changed, struct fault *reterr) MUST_USE;

/* Whether another program has deleted or overwritten t->good. */
bool target_is_lost(struct target *t);

struct command;
/* Runs a command to its end. A signal does not interrupt it. */
enum status target_run(struct target *t, struct command *c,
                       struct fault *reterr) MUST_USE;

enum target_readers {
    TARGET_PRIVATE, /* the file's mode, or a directory's, keeps other users out
                     */
    TARGET_PUBLIC,
    TARGET_NEW /* no file has given it a mode, and all users can reach it */
};
enum target_readers target_readers(const struct target *t);

#endif
