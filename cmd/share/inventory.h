/* The files of a share as this machine has last seen them, and which of them
 * have changed since the service was reloaded. */
#ifndef CMD_SHARE_INVENTORY_H
#define CMD_SHARE_INVENTORY_H

#include <sys/stat.h>

#include "cmd/share/echoes.h"
#include "lib/base/buf.h"
#include "lib/base/fault.h"
#include "lib/base/hash/sha256.h"
#include "lib/base/omap.h"

/* In ascending order of what they require. */
enum file_change {
    FILE_UNCHANGED,
    FILE_TOUCHED, /* only its time was set: a reload, but no trial */
    FILE_CHANGED
};

/* What inotify has reported about a file since the last scan. */
enum file_event {
    EVENT_NONE,
    EVENT_ATTRIBUTES,
    EVENT_CREATED, /* and not yet written */
    EVENT_WRITTEN
};

enum file_writer {
    WRITER_PROGRAM, /* through a mount, so it may be the service itself */
    WRITER_CLIENT,  /* plain `keelfs`, which may be a standby's mirror */
    WRITER_OTHER    /* a person, an undo, or another client of the API */
};

enum file_contents {
    CONTENTS_UNREAD, /* only the stat is known */
    CONTENTS_READ,
    CONTENTS_STALE /* `hash` is known, but the stat may be another mount's */
};

struct share_file {
    struct omap_node node;
    struct stat stat; /* all zero if the file does not exist */
    enum file_contents contents;
    uint8_t hash[SHA256_SIZE]; /* of its contents, or of a link's target */
    int64_t revision;
    enum file_writer writer;
    enum file_event event;
    bool is_current; /* no event has named it since a scan has looked at it */
    enum file_change change;
    struct echoes echoes;
    /* Whether the inventory's record applies too: the file was just created or
     * removed, or has changed several times in a row. */
    enum { SUSPECT_NOT, SUSPECT_NAME, SUSPECT_CONTENTS } suspect;
    unsigned repeats;
    uint64_t scan; /* the last one that has found it */
    char path[];   /* below the top directory, whose own path is "" */
};

/* A zeroed struct is an empty inventory. */
struct inventory {
    /* Set by the caller. */
    struct buf ignore; /* patterns, each with a NUL */
    /* If set, gets each directory before it is listed. Returns 0 or an errno.
     */
    int (*on_directory)(void *arg, int fd, const char *path);
    void *arg;
    /* If set, is called for each file. If it returns true, the scan is in a
     * hurry, and does not read a file only to learn its hash. */
    bool (*on_file)(struct inventory *inv);
    bool has_trial;
    bool is_watched; /* scans skip the files that are current */
    struct last_reload reload;

    struct omap files;    /* of share_file, by path */
    struct echoes echoes; /* of all suspect files */
    uint64_t scans;
    uint64_t owner_changes; /* counts those that can matter to owners_check() */
};

void inventory_fini(struct inventory *inv);
#define inventory_each(f, inv)                                                 \
    for (struct share_file * (f) = (void *)omap_first(&(inv)->files);          \
         (f) != NULL; (f) = (void *)omap_next(&(f)->node))

/* Whether editors and package managers use this name for their own files, or
 * one of the patterns matches the path or its last name. */
bool inventory_ignores(const struct inventory *inv, const char *path);
/* Returns the path's entry, which is created if necessary. */
struct share_file *inventory_get(struct inventory *inv, const char *path);

enum scan_depth { SCAN_NAMES, SCAN_CONTENTS };
/* Compares the directory with the inventory. It follows no link, and reads only
 * files whose stat has changed. After a failure, repeat it. */
enum status inventory_scan(struct inventory *inv, const char *directory,
                           enum scan_depth depth,
                           struct fault *reterr) MUST_USE;
/* Makes the next scan look at this file, and at all below it. */
void inventory_expire(struct inventory *inv, const char *path);
/* Makes the next scan read every file, because the mount is a new one. */
void inventory_distrust(struct inventory *inv);
/* Records that the service is about to load the files as they are. */
void inventory_accept(struct inventory *inv);

/* Names a state of the files in the same way on every machine. Unlike a hash of
 * their contents, it reveals nothing about private files. */
struct share_version {
    uint64_t names; /* a hash of paths, link targets and directories' modes */
    uint64_t patterns; /* a hash of the ignored patterns */
    int64_t revision;  /* of the newest file */
};

struct inventory_summary {
    enum file_change change; /* the greatest that is not deferred */
    /* The greatest hold that a changed file has, and that file. */
    enum file_hold hold;
    const struct share_file *held_file;
    struct share_version version; /* of the files that are not held */
    int64_t last_revision;        /* of all files */
    uint64_t digest;              /* of all contents, modes and owners */
    bool has_unread;
    /* Whether a standby's mirror may have written every file. */
    bool may_be_mirrored;
};
struct inventory_summary inventory_summarize(const struct inventory *inv);

#endif
