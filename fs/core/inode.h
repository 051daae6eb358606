/* The inode table: what the kernel's node numbers stand for.
 *
 * The store tells a mount of each revision before any answer shows it
 * (fs/notify/revision.c), so what the table says of a file or directory that it
 * knows is what there is: no answer is ever ahead of it.
 *
 * A file is known by the identity of its key's life (kv_item.ino) and follows
 * it through renames; a directory by the beginning of its keys.
 *
 *            made here                 looked up, or told
 *                |                             |
 *                v        published            v
 *             FS_NEW  ------------------->  FS_THERE
 *                |                             |
 *                |  never published, or its    |  removed, or another
 *                |  name was taken by a rename |  was renamed over it
 *                +---------> FS_GONE <---------+
 *
 * Only a node that is not gone has a name, and no other of its kind has it.  A
 * gone one stays for those who hold it: the kernel, handles, calls, replays.
 * A new file to whose name another is renamed elsewhere is that one from then
 * on: its number stands for the other's node.
 */
#ifndef FS_CORE_INODE_H
#define FS_CORE_INODE_H

#include "fs/core/attr_record.h"
#include "fs/core/internal.h"

/* The last node numbers are those below .keelfs (fs/control/vnode.h): of the
 * directory and its files, before them of leases/, and of at/ and log/. */
#define FS_CONTROL_ID_FIRST (UINT64_MAX - 15)
#define FS_CONTROL_RANGE    (UINT64_C(1) << 40)
#define FS_LEASES_ID_FIRST  (FS_CONTROL_ID_FIRST - FS_CONTROL_RANGE)
#define FS_PAST_ID_FIRST    (FS_LEASES_ID_FIRST - FS_CONTROL_RANGE)

static inline bool fs_control_has(fuse_ino_t id)
{
    return id >= FS_PAST_ID_FIRST;
}

#define FS_LINK_MAX 4095 /* bytes of a target: PATH_MAX, less the NUL */

struct fs_behind;
struct fs_op;
struct fs_pin;
struct payload;

enum fs_life { FS_NEW, FS_THERE, FS_GONE };

/* Why an inode is FS_GONE. The values are part of the handover state. */
enum fs_end {
    FS_END_REMOVED,    /* also of an inode that is not gone */
    FS_END_UNKNOWN,    /* the mount lost track of it: it may still exist */
    FS_END_WRITTEN,    /* removed, and written since: no revision has its value,
                          and mod_revision counts on by itself */
    FS_END_NOT_CREATED /* its directory was gone at its first publication */
};

#define FS_SHOWN_ALWAYS INT64_MAX /* as fs_node.shown_until_ns */

struct fs_node {
    /* private to inode.c */
    struct hmap_node by_id;
    struct omap_node by_key;
    struct omap_node by_empty_key; /* while it is `empty` */
    struct buf name;               /* 'd' or 'f', and the key */
    uint64_t lookups;              /* what the kernel will forget */
    uint32_t holds;                /* ours: calls, handles */
    uint64_t alias, alias_in;      /* its last alias, and where that was */

    /* read-only elsewhere */
    enum fs_life life;
    enum fs_end end;
    bool directory;
    mode_t special;  /* S_IFLNK (the value is its target), S_IFIFO, S_IFSOCK,
                        S_IFCHR, S_IFBLK; 0: none of them */
    uint64_t id;     /* the kernel's number, and st_ino: final from the first
                        moment */
    uint64_t ino;    /* a file's identity in the store; 0: none */
    uint64_t number; /* a file's st_ino for all other mounts; 0: not known */
    bool numbered;   /* the key's record says so: it goes wherever that goes */

    /* What is known of the key. */
    int64_t create_revision, mod_revision;
    int64_t version;              /* 0: not known, as after a handover */
    int64_t mtime_ns, written_ns; /* as in kv_item */
    uint64_t size;
    uint32_t sum;  /* of the value; of a directory's own time */
    int64_t lease; /* 0: none */
    /* Beside its key, with times only while they hold (fs_times_resolve()).  A
     * directory's is that of its marker, so that a file which is the marker's
     * value has none.  Of what is not published, or gone: what it was given
     * here. */
    struct fs_record record;
    struct buf record_bytes; /* what it borrows */
    bool timed; /* the key's has times that a program set, or a kind; perhaps
 of another value */

    bool seen;        /* somebody other than a replay has looked it up */
    int64_t moved_ns; /* when a directory was renamed elsewhere; 0 once the
                         kernel has the new name */
    /* When a file was renamed elsewhere, and in which revision. The time is 0
     * once a replay has given the kernel the new name. */
    int64_t renamed_ns, renamed_in;
    uint64_t named_by; /* fs_op.added of the last replay that gives it a name */
    bool stray;        /* the last lookup found it by a stray name (F46) */
    int64_t unmarked;  /* the revision that deleted a directory's marker */
    bool kept;         /* the kernel may have attributes that it kept, ... */
    bool kept_late;    /* ... which were old before it knew the file */
    uint32_t mutations_parked; /* that hold its lock in the kernel */
    uint64_t rewritten;  /* fs->uses when this mount last replaced its value */
    uint32_t closing;    /* publications after the last close */
    bool refresh_queued; /* a stat by a helper is under way */
    bool told_stale;  /* a call got ESTALE: the kernel has checked its name */
    bool stale_pages; /* the kernel has cached pages of another value */
    struct payload *last_value; /* fs/file/orphans.h; or NULL */
    bool fetching;              /* a READ of a noopen mount fetches that */
    bool events_lost;           /* a notice of that is queued in it */
    struct fs_op *resting; /* a modification to be replayed later, or NULL */
    struct list ops;       /* replays in this directory, in order */
    struct list busy;      /* in fs->replay->busy while there are any */
    struct list handles;   /* open ones, oldest first */
    struct fs_handle
        *latest;            /* that was given a value last; NULL: none known */
    struct list waiters;    /* calls, until `closing` is 0 */
    struct list state_link; /* in fs->pending, fs->joined, or among the empty */
    bool empty;             /* a directory without keys, shown to who holds it:
                             * fs/notify/empty_dirs.h
                             */
    int64_t shown_ns, shown_until_ns; /* then it is looked who does */
    struct fs_behind *behind; /* what a new file gets with its name; or NULL */
    struct fs_node *joined;   /* held: which it is by now; NULL: itself */
    struct fs_node *pair; /* the other of a file and its copy that look like one
                             with two links; NULL: none */
    bool copied;          /* it is that copy */
    uint64_t locked_as; /* on a plain store, once somebody has asked for a lock:
                           the number of its locks, from the name it had */

    /* Private to fs/cache; a handover resets it. */
    struct {
        struct fs_pin *pin; /* or NULL */
        int64_t first_ns;   /* since when `lookups` counts */
        int64_t quiet_ns;   /* no lease before then */
        int64_t ended_ns;   /* of the last lease; 0: it has had none */
        uint8_t lookups;
        bool contended; /* a stat is to send GETATTR: fs/cache/contention.c */
    } cache;
};

void fs_nodes_init(struct fs *fs);
void fs_nodes_fini(struct fs *fs);

/* NULL when there is none: an answer of ESTALE. */
struct fs_node *fs_node_of(struct fs *fs, fuse_ino_t id);
/* The one that has the number itself, whichever it is by now. */
struct fs_node *fs_node_numbered(const struct fs *fs, fuse_ino_t id);
/* The key's file, or the directory with that beginning; NULL when unknown. */
struct fs_node *fs_node_find(struct fs *fs, bool directory, struct bytes key);
/* Whether anything is known whose key begins like that. */
bool fs_nodes_any_below(const struct fs *fs, struct bytes beginning);
/* Whether files that were created here and not yet published are below. */
bool fs_has_pending_below(const struct fs *fs, struct bytes below);
/* %root, and the directories of continued names: no key stands for them. */
bool fs_directory_is_virtual(const struct fs *fs, const struct fs_node *n);
/* Whether any inode has state that the handover of 0.2.0 cannot hold. */
bool fs_nodes_outgrow_first_version(const struct fs *fs);

static inline bool fs_node_is_lost(const struct fs_node *n)
{
    return n->end == FS_END_UNKNOWN;
}

/* Whether it is known to have no name any more. */
static inline bool fs_node_is_removed(const struct fs_node *n)
{
    return n->life == FS_GONE && !fs_node_is_lost(n);
}

/* The value of a removed file, if the mount has it. Borrows from the node. */
bool fs_node_last_item(const struct fs_node *n, struct kv_item *ret);
/* Takes over the caller's reference; NULL is the empty value. */
void fs_node_set_last_value(struct fs *fs, struct fs_node *n,
                            struct payload *value);

/* Sets `empty` and `shown_until_ns`, and keeps fs->empty_dirs up to date. */
void fs_node_set_empty(struct fs *fs, struct fs_node *n, bool empty,
                       int64_t shown_until_ns);

static inline struct bytes fs_node_key(const struct fs_node *n)
{
    return bytes_after(buf_bytes(&n->name), 1);
}

/* The file that an answer shows under item->key, made when it was unknown. */
struct fs_node *fs_node_of_item(struct fs *fs, const struct kv_item *item);
/* The directory, which is there; item is its group, or NULL where the store
 * knows none. */
struct fs_node *fs_node_of_directory(struct fs *fs, struct bytes beginning,
                                     const struct kv_item *item);
/* A new file, whose name nothing has. */
struct fs_node *fs_node_create(struct fs *fs, struct bytes key);
/* Something that is not there any more: for replays. */
struct fs_node *fs_node_ghost(struct fs *fs, bool directory);
/* A second number for the directory, so that the kernel need not move it. `in`
 * is the kernel's number of the parent. The same name gets the same alias. */
struct fs_node *fs_node_alias(struct fs *fs, struct fs_node *directory,
                              uint64_t in);
/* The beginning of the directory in which the file or directory is shown. */
struct bytes fs_node_parent_key(const struct fs *fs, const struct fs_node *n);
/* The directory of this name in another, by applied state; NULL: none. */
struct fs_node *fs_directory_below(struct fs *fs, const struct fs_node *parent,
                                   const char *name);

/* What the feed does when it is told. */

/* What is said of the file's key; of a new one: it is that key's from now on,
 * for whoever made it meant the same file. */
void fs_node_update(struct fs *fs, struct fs_node *n,
                    const struct kv_item *item);
/* The same of a directory; the item is its group. */
void fs_node_update_directory(struct fs_node *n, const struct kv_item *item);
/* They are a file and its copy by LINK, until one of them changes or ends. */
void fs_node_pair(struct fs_node *n, struct fs_node *copy);
/* Of what is not published, or gone. */
void fs_node_give_xattrs(struct fs_node *n, struct bytes set);
/* Its life has ended: the name is free for another. */
void fs_node_end(struct fs *fs, struct fs_node *n);
/* Makes the kernel ask for its attributes again. NULL is fine. */
void fs_node_invalidate(struct fs *fs, const struct fs_node *n);
/* Ends it as lost, so that the kernel walks its path again at the next use. */
void fs_node_lose(struct fs *fs, struct fs_node *n);
/* On a noopen mount: whether the kernel knows the file with another value. */
bool fs_node_is_outdated(const struct fs *fs, const struct fs_node *n,
                         const struct kv_item *item);
/* The file has another name, which nothing has; and perhaps the identity of
 * what it replaced there. */
void fs_node_move(struct fs *fs, struct fs_node *n, const struct kv_item *item);
/* The new file is the other by now; its handles are the other's. */
void fs_node_join(struct fs *fs, struct fs_node *made, struct fs_node *to);
/* Of that, the table's part: fs_node_join() calls it. */
void fs_node_joins(struct fs *fs, struct fs_node *made, struct fs_node *to);
/* The file loses its name, and is to get another at once. */
void fs_node_unname(struct fs *fs, struct fs_node *n);
/* Nothing is known any more. */
void fs_nodes_end_all(struct fs *fs);
/* All that is known below a directory, and the directory itself, has moved to
 * where nothing is known. */
void fs_nodes_move_below(struct fs *fs, struct bytes from, struct bytes to);
void fs_nodes_swap_below(struct fs *fs, struct bytes a, struct bytes b);
/* The files or the directories whose keys begin so, in order; NULL: no more. */
struct fs_node *fs_node_first_below(const struct fs *fs, bool directory,
                                    struct bytes beginning);
struct fs_node *fs_node_next_below(struct fs_node *n, struct bytes beginning);

static inline struct fs_node *fs_node_hold(struct fs_node *n)
{
    n->holds++;
    return n;
}
void fs_node_drop(struct fs *fs, struct fs_node *n); /* NULL is fine */
void fs_node_forget(struct fs *fs, fuse_ino_t id, uint64_t lookups);

/* The identity of an item, also where the store has none. */
uint64_t fs_ino_of(const struct kv_item *item);
/* A number that nobody has. */
uint64_t fs_number_new(struct fs *fs);
/* What fs_node.special says of the key's file: as long as the value of a link
 * can be a target, and others have none. */
mode_t fs_item_special(const struct kv_item *item);
/* What the record beside it says and still holds: its times are those of one
 * value.  Borrows from the item. */
void fs_record_of_item(const struct kv_item *item, struct fs_record *ret);
/* Whether its record has the number of another file than that one. */
bool fs_item_has_other_number(const struct kv_item *item,
                              const struct fs_node *n);
/* The numbers that stat shows. */
uint64_t fs_number_of(const struct kv_item *item);
uint64_t fs_number_of_directory(struct bytes beginning,
                                const struct kv_item *item);

#endif
