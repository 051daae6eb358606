/* What one machine knows about a share: each path's local, shared and base
 * version, and what has failed. This module does no I/O.
 *
 * A share has one or more *roots*, each a directory or a file. A path's *key*
 * is its root's letter, and then its path below that root: "A/conf.d/x". */
#ifndef CMD_SHARE_RULES_LEDGER_H
#define CMD_SHARE_RULES_LEDGER_H

#include "cmd/share/rules/entry.h"
#include "cmd/share/rules/reload_loop.h"
#include "cmd/share/rules/verdict.h"
#include "lib/base/omap.h"

#define SHARE_ROOTS_MAX 26
#define VERSIONS_MAX    16

/* Both paths are absolute, and have no links. */
struct share_root {
    const char *local, *source;
};

/* The fingerprints of a path's latest versions. */
struct versions {
    size_t count;
    uint64_t all[VERSIONS_MAX];
};
bool versions_have(const struct versions *v, uint64_t fingerprint);
void versions_add(struct versions *v, uint64_t fingerprint);

enum path_state {
    PATH_EQUAL,
    PATH_OWN,      /* ignored, a mount point or a special file, or below one */
    PATH_PACKAGED, /* a package has changed it here */
    PATH_BUSY,     /* it differs, and a program is still writing it */
    PATH_EDITED,   /* only the local version has changed */
    PATH_INCOMING, /* only the shared version has changed */
    PATH_MERGED,   /* both have, and `merged` has the changes of both */
    PATH_CONFLICT,
    PATH_STUCK, /* an obstacle keeps its change from the other side */
    PATH_STATES
};

/* Why a path is not carried; see obstacles.h. */
enum obstacle {
    OBSTACLE_NONE,
    OBSTACLE_SIZE,
    OBSTACLE_IMMUTABLE, /* or append-only, so it cannot be replaced here */
    OBSTACLE_SUBVOLUME, /* no rename leads there from the stage */
    OBSTACLE_DEPTH,
    OBSTACLE_NAME,
    OBSTACLE_SET_ID, /* the file is carried, but without that bit */
    OBSTACLES
};

enum package_change {
    PACKAGE_NONE,
    PACKAGE_PRISTINE, /* both versions are as their packages ship them */
    PACKAGE_EDITED
};

/* What local_scan.c remembers about a file between its scans. */
struct scanned_file {
    uint64_t scan;   /* the last one that has found it */
    uint64_t inode;  /* 0 if it must be read or listed again */
    bool is_present; /* in its directory */
    int watch;       /* inotify's number for a directory */
    struct reload_loop loop;
    /* Whether the record of the whole share applies too: the file was just
     * created or removed, or has changed several times in a row. */
    enum { SUSPECT_NOT, SUSPECT_NAME, SUSPECT_CONTENTS } suspect;
    unsigned repeats;
};

/* A version of a file without and with its daemon's own changes. */
struct version_pair {
    struct entry plain, on_disk;
};

static inline bool pair_differs(const struct version_pair *pair)
{
    return !entry_equal(&pair->plain, &pair->on_disk);
}

enum writer {
    WRITER_DAEMON = 1,
    WRITER_OTHER = 2,
    WRITER_UNSEEN = 4 /* the share was not watching, or could not see who */
};

/* See own_writes.h. */
struct own_writes {
    /* These fields are stored. */
    struct version_pair known;   /* it defines the daemon's changes */
    struct version_pair planned; /* for an installation */
    bool is_unclear;             /* the daemon may have made part of the edit */

    /* A scan sets these two. */
    struct entry scanned;
    unsigned writers; /* since the last scan, if the share tells them apart */

    struct version_pair last; /* after the last scan or installation */
    bool is_entangled; /* an edit overlaps the changes, so `last` has them */
    bool has_plan;
    uint64_t stripped_of, planned_of; /* hashes of the merged versions */
};

/* See identity.h. */
enum {
    IDENTITY_NONE,    /* an ordinary path, or a root that has none yet */
    IDENTITY_MOUNT,   /* a mount point below a root */
    IDENTITY_UNKNOWN, /* a root that no scan can find */
    IDENTITY_HASHES   /* from here on, those of roots */
};

struct identity {
    uint64_t followed; /* it is stored */
    uint64_t found;    /* by the last scan */
};

struct share_path {
    struct omap_node node;
    struct share_path *previous, *next; /* in the order of the keys */

    /* These fields are stored. */
    struct entry base;   /* the last version that both sides had */
    struct entry loaded; /* the last one that has passed here */
    struct entry shared;
    int64_t revision;        /* of its key, when it was read */
    bool may_be_mirrored;    /* plain `keelfs` has written the shared file */
    uint64_t closure;        /* of the shared version; see acl_masks.h */
    struct versions earlier; /* the publisher's, before the shared version */
    struct versions seen;    /* the local versions since the base */
    enum package_change package;
    struct entry packaged; /* what the package has left */
    uint64_t failed;       /* the fingerprint of an edit that has failed */
    bool keeps_copy;       /* the next replacement saves what it replaces */

    struct own_writes own;
    struct identity identity;
    bool is_displaced;
    /* The ctime of a version that a full disk or a power cut may have cut
     * short, or 0. It is stored. */
    int64_t cut_ns;

    /* What the last reading of each side has found. Of these, only a shared
     * OBSTACLE_SET_ID is stored. */
    enum obstacle local_obstacle, shared_obstacle;

    /* These come from a scan of the local files. */
    struct entry local; /* without the daemon's own changes */
    int64_t changed_ns; /* its ctime */
    bool is_foreign;    /* a mount point or a special file */
    bool is_open;       /* for writing */
    bool is_immutable;
    bool is_subvolume;      /* of btrfs, below a root */
    bool has_computed_mask; /* see acl_masks.h */
    bool needs_sync;        /* a power cut may still damage that version */
    enum file_hold hold;
    struct scanned_file scanned;

    /* These come from rules.c and round.c. */
    enum path_state state;
    enum obstacle obstacle;
    struct entry merged; /* missing if the versions cannot be merged */
    uint64_t merged_of;  /* a hash of those versions */
    struct entry tried;  /* what the service gets in this round */

    char key[];
};

static inline const struct entry *path_on_disk(const struct share_path *p)
{
    return pair_differs(&p->own.last) ? &p->own.last.on_disk : &p->local;
}

static inline bool path_may_be_cut_short(const struct share_path *p)
{
    return p->cut_ns != 0 && !entry_equal(&p->local, &p->base);
}

/* What a command has asked for. */
enum share_request { REQUEST_NONE, REQUEST_RESET, REQUEST_PUBLISH };

enum lost_cause {
    LOST_NOT,
    LOST_OLD_FILES,
    LOST_OLD_LEDGER,
    LOST_OLD_CLUSTER,
    /* These end by themselves, and are not stored. */
    LOST_LOCAL_ROOT,
    LOST_DISPLACED,
    LOST_TAKEN_BACK, /* see parts_were_taken_back() */
    LOST_SHARED_ROOT
};

/* How far an edit in parts (parts.h) has come. The ledger stores the numbers.
 */
enum publishing {
    PUBLISHING_NOT,
    PUBLISHING_BEGUN, /* the cluster may have some parts */
    PUBLISHING_PARTLY /* it has, and their paths' bases have moved */
};

/* A failure is not repeated until the files or the service have changed. */
struct failure {
    enum outcome outcome; /* OUTCOME_NONE if nothing has failed */
    uint64_t stamp;       /* ledger_stamp() after it */
    uint64_t version;     /* a hash of the shared files' version */
    uint64_t run;         /* the service's run after it, or 0 */
};

/* A zeroed struct has no root. */
struct ledger {
    /* The caller sets these, and keeps the texts. */
    struct share_root roots[SHARE_ROOTS_MAX];
    size_t roots_count;
    struct buf ignore; /* patterns, each with a NUL */
    uint64_t size_max; /* of a file in the cluster; 0 if it is unknown */

    /* A round passes over the paths dozens of times, so they are in a list too,
     * and the last result of ledger_parent() is kept for its other entries. */
    struct omap paths; /* of share_path, by key */
    struct share_path *first, *last, *recent_parent;

    /* These fields are stored. */
    uint32_t joined;   /* a bit for each root that has a base */
    uint64_t serial;   /* counts the changes of bases, and by packages */
    int64_t newest_ns; /* the latest ctime of a local path */
    uint64_t cluster, verdict_serial;
    int64_t revision;  /* 0 if every shared version must be read again */
    uint64_t accounts; /* names the accounts by which owners were mapped */
    enum lost_cause lost;
    bool has_displaced; /* see identity.h */
    bool has_had_service;
    bool needs_reload;  /* nobody knows which files the service has */
    bool needs_restart; /* it runs on files from before the join */
    enum publishing publishing;
    struct failure own_failure, shared_failure;
    uint64_t known_bad; /* the stamp of edits that have failed elsewhere */
};

void ledger_fini(struct ledger *l);
#define ledger_each(p, l)                                                      \
    for (struct share_path * (p) = (l)->first; (p) != NULL; (p) = (p)->next)

static inline size_t key_root(const char *key)
{
    return (size_t)(key[0] - 'A');
}

/* Returns the path below the root, which is "" for the root itself. */
static inline const char *key_rest(const char *key)
{
    return key + (key[1] == '\0' ? 1 : 2);
}

/* Whether the key has a root of the ledger, and no empty name, "." or "..". */
bool key_is_valid(const struct ledger *l, const char *key);

/* Returns the path's record, which is created if necessary. */
struct share_path *ledger_get(struct ledger *l, const char *key);
struct share_path *ledger_root(struct ledger *l, size_t root);
/* Returns NULL for a root. */
struct share_path *ledger_parent(struct ledger *l, const struct share_path *p);
/* Returns the path after `p` below that directory, or with NULL the first. */
struct share_path *ledger_next_below(const struct ledger *l, const char *key,
                                     const struct share_path *p);
/* Appends the absolute path on this machine, or on the mount. */
void ledger_put_path(const struct ledger *l, const char *key, bool is_source,
                     struct buf *to);
/* Each of the directories ends with a NUL. */
bool path_is_within_any(const char *path, const struct buf *directories);

/* Makes `e` the path's base. */
void ledger_agree(struct ledger *l, struct share_path *p,
                  const struct entry *e);
/* Updates `newest_ns` after a scan. */
void ledger_note_newest(struct ledger *l);
/* Drops the records of paths that exist nowhere. */
void ledger_prune(struct ledger *l);

/* Changes whenever a local file is changed or touched. */
uint64_t ledger_stamp(const struct ledger *l);
/* Names the shared files for a verdict. */
struct share_version ledger_version(const struct ledger *l);

#endif
