/* Changes one path of a directory that is in use, and takes that back, even
 * after a crash or on a full disk. Shares and a deployment's agent both install
 * their files with it, and each stores its list of steps in a journal.
 *
 * The caller first writes every new file to a *stage*: a private directory on
 * the same filesystem. A rename then puts the file in place, and the stage
 * keeps the old one. The stage's names show how far a step has come:
 *
 *   step     before            after
 *   ADD      new               -
 *   REPLACE  new, perhaps old  old; or, after an exchange, the old file as new
 *   REMOVE   -                 old
 *
 * Only rmdir() tests atomically that a directory is empty, and overlayfs cannot
 * rename every directory. So the caller prepares an empty copy as `old` for a
 * directory that is removed.
 *
 * A step's functions return 0 or an errno. */
#ifndef CMD_COMMON_INSTALLER_H
#define CMD_COMMON_INSTALLER_H

#include <stdint.h>
#include <time.h>

/* The directory that holds a path, and the path's name in it. */
struct place {
    int directory; /* O_PATH, or -1 with errno set */
    const char *name;
};
/* Keeps errno. */
void place_close(struct place *p);
#define scoped_place __attribute__((cleanup(place_close))) struct place

/* --- the stage --- */

/* A stage is created inside the directory that is changed. Some services read
 * every file there, so it then moves outside. That fails exactly if its files
 * could not be renamed back, as into a mount point or a btrfs subvolume, and
 * the stage then stays. Either directory may be -1. */
struct stage_homes {
    struct place inside, outside;
};

/* These two return a descriptor, or -1 with errno set. ENOENT means that there
 * is no stage, and EPERM that another user could have made it. */
int installer_create_stage(const struct stage_homes *h);
int installer_open_stage(const struct stage_homes *h);
void installer_remove_stage(const struct stage_homes *h);

/* --- the steps --- */

/* An agent's journal stores these values. */
enum installer_action : uint32_t {
    INSTALLER_ADD = 'A',
    INSTALLER_REPLACE = 'R', /* not for directories */
    INSTALLER_REMOVE = 'X',  /* a directory stays unless it is empty */
    INSTALLER_PROTECT = 'P'  /* sets a directory's owner and mode */
};

enum installer_version { INSTALLER_OLD, INSTALLER_NEW };

struct installer_step {
    enum installer_action action;
    bool is_directory; /* what is added or removed */
    struct place path;
    int stage;
    char old[32], new[32]; /* names in the stage */
    /* Returns EAGAIN unless `at` has that version. With NULL, an edit of the
     * path is overwritten. */
    int (*expect)(const struct installer_step *s, struct place at,
                  enum installer_version version);
    /* Gives the directory the owner and mode of that version. */
    int (*protect)(const struct installer_step *s,
                   enum installer_version version);
    const void *arg;
};

/* Links the path as `old`. A caller that does so for its replacements, and then
 * syncs the stage, saves installer_apply() a sync for each. */
int installer_keep_old(const struct installer_step *s);
int installer_apply(const struct installer_step *s);
/* This may be repeated, and may meet a step that was never applied. It leaves a
 * path that has changed since, and succeeds. A restored file gets `times`, as
 * in utimensat(), because some services reload only files that are newer. */
int installer_take_back(const struct installer_step *s,
                        const struct timespec times[2]);

#endif
