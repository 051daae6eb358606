/* The inode table: what the kernel's node numbers stand for.
 *
 * The store tells a mount of each revision before any answer shows it
 * (fs/notify/revision.c), so what the table says of a file or directory that it
 * knows is what there is: no answer is ever ahead of it.
 *
 * A file is known by the identity of its key's life (kv_item.ino) and follows
 * it through renames; a directory by the beginning of its keys.
 *
 * An inode is in exactly one state (enum fs_node_state). It has a name in the
 * first four, and no other inode of its kind has that name. In the others it
 * is gone, and stays only while the kernel, a handle, a call or a replay holds
 * it.
 *
 *   NEW -> STORED                 its first publication, or a put of its key
 *   STORED <-> EMPTY              a directory loses its last key, or gets one
 *   NEW, STORED -> LOCAL          it has a temporary name (keys=plain)
 *   LOCAL -> STORED               a put gives its value to a key
 *   the first four -> REMOVED     it is deleted, or replaced by a rename
 *   NEW -> NOT_CREATED            its directory is removed first
 *   NEW -> ALIAS                  another mount renames a file to its name
 *   REMOVED -> REWRITTEN          a write through an open handle is published
 *   UNNAMED <-> LINKING           an O_TMPFILE file's link begins, or fails
 *   LINKING -> STORED, LOCAL      that link succeeds
 *   any but ALIAS -> LOST         the mount cannot tell what became of it
 */
#ifndef FS_CORE_INODE_H
#define FS_CORE_INODE_H

#include "fs/core/internal.h"
#include "fs/core/journal.h"
#include "lib/kv/attr_record.h"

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

/* If a file's number is in use, its inode gets an ID that differs from it in
 * these bits. So an ID still identifies the file when the inode is freed. */
#define FS_ID_VARIANT_SHIFT 44
#define FS_ID_VARIANTS      (UINT64_C(0xff) << FS_ID_VARIANT_SHIFT)

#define FS_LINK_MAX 4095 /* bytes of a target: PATH_MAX, less the NUL */

struct fs_cache_part;
struct fs_file_part;
struct fs_link;
struct fs_local;
struct fs_notify_part;
struct payload;

enum fs_node_state {
    FS_NODE_NEW,    /* a file that was created here and is not published */
    FS_NODE_STORED, /* the store has its key, or keys below it */
    FS_NODE_EMPTY,  /* a directory without keys: fs/notify/empty_dirs.h */
    FS_NODE_LOCAL,  /* a file whose value is in `local`, not in the store */

    FS_NODE_REMOVED,
    FS_NODE_REWRITTEN, /* a removed file whose value no revision has; its
                          mod_revision counts the writes since */
    FS_NODE_UNNAMED,   /* like REWRITTEN, but created by O_TMPFILE */
    FS_NODE_LINKING,   /* the same, while the put that names it is in flight */
    FS_NODE_NOT_CREATED, /* a new file that lost its directory */
    FS_NODE_LOST,        /* it may still exist, under any name */
    FS_NODE_ALIAS,       /* a second number for the inode `alias_of` */
    FS_NODE_GHOST        /* it never had a key; replays need it as an operand */
};

/* Whether the kernel may cache a file's attributes (fs/core/attr_cache.h), or
 * those of a directory on a linearizable noopen mount (fs-O8). */
enum fs_attr_cached {
    FS_ATTR_UNCACHED,
    FS_ATTR_CACHED,
    FS_ATTR_OUTDATED /* they changed before the kernel had the inode */
};

#define FS_SHOWN_ALWAYS INT64_MAX /* as fs_node.empty.until_ns */

struct fs_node {
    /* Only inode.c changes these. */
    enum fs_node_state state;
    bool directory;
    mode_t special;  /* S_IFLNK (the value is its target), S_IFIFO, S_IFSOCK,
                        S_IFCHR, S_IFBLK; 0: none of them */
    uint64_t id;     /* the kernel's number, and st_ino; it never changes */
    uint64_t ino;    /* a file's identity in the store; 0: none */
    uint64_t number; /* a file's st_ino for all other mounts; 0: not known */
    struct fs_node *alias_of; /* held; NULL unless FS_NODE_ALIAS */
    /* At most one is set: a file and its copy by LINK look like two links. */
    struct fs_node *copy, *original;
    /* Of a LOCAL file, or a directory that has its attributes on this mount
     * (fs/core/local.h); else NULL. */
    struct fs_local *local;

    /* `link` is NULL unless the file has several names (fs/core/links.h).
     * `name_id` identifies the node's name among them, and survives a rename.
     */
    struct fs_link *link;
    uint64_t name_id;

    /* Private to inode.c. */
    struct fs_journal_entry journal;
    struct hmap_node by_id, by_hash;
    struct omap_node by_key;
    struct buf name;          /* 'd' or 'f', and the key */
    uint32_t holds;           /* by calls, handles and replays */
    uint64_t alias, alias_in; /* its last alias, and that one's directory */

    /* What is known of the key. */
    int64_t create_revision, mod_revision;
    int64_t ended_in;   /* the revision that removed it; 0: not known */
    int64_t emptied_in; /* the last revision that was seen without bytes */
    int64_t version;    /* 0: not known, as after a handover */
    int64_t mtime_ns, written_ns; /* as in kv_item */
    uint64_t size;
    uint32_t sum;  /* of the value; of a directory's own time */
    int64_t lease; /* 0: none */
    /* The attribute record, with times only while they are valid
     * (fs_times_resolve()). A directory has that of its marker, so a file that
     * is the marker's value has none. A new or gone inode has the attributes
     * that it was given on this mount. */
    struct fs_record record;
    struct buf record_bytes; /* which `record` borrows */
    bool timed; /* the stored record has times that a program set, or a kind,
                   even if they belong to another value */
    /* On stock etcd, the number of the file's locks, from the name that it had
     * at its first lock; or 0. */
    uint64_t locked_as;
    struct payload *last_value; /* fs/file/orphans.h; or NULL */
    uint32_t last_value_uid;    /* whose share it counts against */
    bool fetching; /* a READ of a noopen mount is fetching that value */

    /* What the kernel knows. */
    uint64_t lookups; /* that it has yet to forget */
    bool seen;        /* a program, not only a replay, has looked it up */
    bool stray;       /* the last lookup found it by a stray name (fs-F46) */
    bool told_stale;  /* a call got ESTALE, so its name was checked */
    bool chmodded;    /* the kernel has known another mode or owner (fs-O10) */
    bool contended;   /* a stat must send GETATTR: fs/cache/contention.c */
    enum fs_attr_cached attr_cached;
    /* Who last listed its user.keelfs.* attributes, and when; 0 means never
     * (fs_xattrs_were_listed()). */
    uint32_t listed_by;
    int64_t listed_ns;
    /* When it was renamed without the kernel, and for a file in which revision.
     * The time is 0 once the kernel has the new name. */
    int64_t renamed_ns, renamed_in;
    /* The last revision that changed a directory's names, and whose events
     * depended on a reply that was still due (fs/notify/watch.c). */
    int64_t unanswered_in;
    uint32_t mutations_parked; /* calls that hold its lock in the kernel */

    struct list handles;    /* open ones, oldest first */
    uint32_t closing;       /* publications after the last close */
    struct list waiters;    /* calls, until `closing` is 0 */
    struct list state_link; /* in the list of NEW, EMPTY or ALIAS inodes */

    /* Of an EMPTY directory. One that gets keys keeps `until_ns`. */
    struct {
        struct omap_node by_key;
        int64_t until_ns;  /* then the mount checks whether it is held */
        int64_t period_ns; /* between the last two checks */
    } empty;

    /* The inode_private.h of each subfolder defines its part. */
    struct fs_notify_part *notify;
    struct fs_file_part *file;
    struct fs_cache_part *cache;
    struct fs_size_part *kernel; /* fs/file/size/size_private.h */
};

void fs_nodes_init(struct fs *fs);
void fs_nodes_fini(struct fs *fs);

/* NULL when there is none: an answer of ESTALE. */
struct fs_node *fs_node_of(struct fs *fs, fuse_ino_t id);
/* The one that has the number itself, whichever it is by now. */
struct fs_node *fs_node_numbered(const struct fs *fs, fuse_ino_t id);
/* The key's file, or the directory with that beginning; NULL when unknown.
 * The result may be a name entry (fs/core/links.h). */
struct fs_node *fs_node_find(const struct fs *fs, bool directory,
                             struct bytes key);
/* Whether anything is known whose key begins like that. */
bool fs_nodes_any_below(const struct fs *fs, struct bytes beginning);
/* Whether files that were created here and not yet published are below. */
bool fs_has_pending_below(const struct fs *fs, struct bytes below);
/* %root, and the directories of continued names: no key stands for them. */
bool fs_directory_is_virtual(const struct fs *fs, const struct fs_node *n);

/* Whether it has no name on this mount. */
static inline bool fs_node_is_gone(const struct fs_node *n)
{
    return n->state >= FS_NODE_REMOVED;
}

/* Whether it has a name, and is not a file that awaits its publication. */
static inline bool fs_node_exists(const struct fs_node *n)
{
    return n->state != FS_NODE_NEW && !fs_node_is_gone(n);
}

static inline bool fs_node_is_lost(const struct fs_node *n)
{
    return n->state == FS_NODE_LOST;
}

/* Whether it is known to have no name on any mount. */
static inline bool fs_node_is_removed(const struct fs_node *n)
{
    return fs_node_is_gone(n) && !fs_node_is_lost(n);
}

/* Whether O_TMPFILE created it, and it has never had a name. */
static inline bool fs_node_is_unnamed(const struct fs_node *n)
{
    return n->state == FS_NODE_UNNAMED || n->state == FS_NODE_LINKING;
}

/* The value of a removed file, if the mount has it. Borrows from the node. */
bool fs_node_last_item(const struct fs_node *n, struct kv_item *ret);
/* Returns the revision at which to read the inode's value. For a removed file
 * it is the one before the removal, which is compacted last. */
int64_t fs_node_value_revision(const struct fs_node *n);
/* Takes over the caller's reference; NULL is the empty value. */
void fs_node_set_last_value(struct fs *fs, struct fs_node *n,
                            struct payload *value);

/* Makes a directory EMPTY or STORED, and keeps fs->empty_dirs up to date. */
void fs_node_set_empty(struct fs *fs, struct fs_node *n, bool empty,
                       int64_t until_ns);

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
/* An UNNAMED file. `key` is not its name, and serves only to check roles. */
struct fs_node *fs_node_create_unnamed(struct fs *fs, struct bytes key);
/* Switches between UNNAMED and LINKING. fs_node_of_item() gives a LINKING inode
 * to the key whose record has its number. */
void fs_node_set_linking(struct fs_node *n, bool linking);
/* Gives a LINKING inode a free name. The caller then gives it its contents. */
struct fs_node *fs_node_give_name(struct fs *fs, struct fs_node *n,
                                  struct bytes key);
/* Something that is not there any more: for replays. */
struct fs_node *fs_node_ghost(struct fs *fs, bool directory);
/* A second number for the directory, so that the kernel need not move it. `in`
 * is the kernel's number of the parent. The same name gets the same alias. */
struct fs_node *fs_node_alias(struct fs *fs, struct fs_node *directory,
                              uint64_t in);
/* Makes an unused ID a second number for the inode. */
struct fs_node *fs_node_alias_as(struct fs *fs, struct fs_node *n,
                                 fuse_ino_t id);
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
/* Frees its name. `state` is REMOVED, NOT_CREATED or LOST; an inode that is
 * already gone keeps its state. */
void fs_node_end(struct fs *fs, struct fs_node *n, enum fs_node_state state);
/* A publication has replaced the value of a removed file. */
void fs_node_rewrite(struct fs_node *n, uint64_t size);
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
/* Two names of one file exchange their keys and what is known of them. */
void fs_nodes_swap_keys(struct fs *fs, struct fs_node *a, struct fs_node *b);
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

/* Its record in the journal is outdated. */
static inline void fs_node_touch(struct fs *fs, struct fs_node *n)
{
    fs_journal_touch(fs, FS_JOURNAL_NODE, &n->journal);
}

/* Counts a reference that a reply is about to give the kernel. */
static inline void fs_node_add_lookup(struct fs *fs, struct fs_node *n)
{
    n->lookups++;
    fs_node_touch(fs, n);
}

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
