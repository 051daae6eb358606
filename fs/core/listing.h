/* An open directory: the names of one pass over it.
 *
 * They are those of one moment, and are kept until the pass is over, so that
 * neither a change nor a compaction reaches them; the place of a name among
 * them is its offset.  The store is asked in pages, ahead of who reads.  Where
 * a page is compacted before it was asked for, the pass goes on with the
 * present behind the last name.
 */
#ifndef FS_CORE_LISTING_H
#define FS_CORE_LISTING_H

#include "fs/core/call.h"
#include "fs/core/journal.h"
#include "fs/core/path.h"

/* What all open directories of a mount keep; beyond, listings are ENOMEM. */
#define FS_LISTINGS_BYTES_MAX (1ULL << 30)

/* As fs_listing.revision: a crash has lost the pass, and its offsets. */
#define FS_LISTING_LOST (-1)

struct fs_listing_entry {
    uint64_t number;  /* st_ino */
    uint64_t name_at; /* in the listing's text, ended by a NUL */
    mode_t special;   /* as fs_node has it */
    bool directory;
    bool doubtful; /* a file, and perhaps a directory too behind this page */
};

/* Fills in st_ino of an entry, or of "." if e is NULL.  With an item it fills
 * in all of *ret, and counts a lookup. */
typedef void fs_listing_describe(struct fs_call *c, const struct fs_listing *l,
                                 const struct fs_listing_entry *e,
                                 const struct kv_item *item,
                                 struct fuse_entry_param *ret);

struct fs_listing {
    struct fs *fs;
    struct fs_node *node; /* held; NULL in the past */
    uint64_t number;      /* of fs/core/fh_table.h */
    struct list link;     /* in fs->listings */
    struct fs_journal_entry journal;
    bool untouched;                /* nobody has read what opening it found */
    fs_listing_describe *describe; /* set by each READDIR */

    /* The pass. */
    int64_t revision; /* its moment */
    bool there;       /* the directory was, then */
    struct buf below; /* the directory's beginning then, ... */
    struct buf next;  /* ... and what follows it in the next page's first key */
    struct buf continued; /* the continued name listed last, as a beginning */
    bool ended;           /* there is no further page */
    bool reads_ahead;
    struct fs_listing_entry *entries;
    size_t entries_count, entries_capacity;
    size_t extras_count; /* of them, the first: all but those of the pages */
    size_t decided;      /* the first doubtful entry */
    struct buf text;
    uint64_t counted; /* bytes, in fs->listings_bytes */
    uint32_t uid;     /* whose share they count against */
};

struct fs_listing *fs_listing_new(struct fs *fs, struct fs_node *n);
/* Of what begins so, as it was at that revision: no node, and one pass. */
struct fs_listing *fs_listing_past(struct fs *fs, struct bytes beginning,
                                   int64_t revision);
void fs_listing_free(struct fs_listing *l); /* NULL is fine */

/* A new pass, over the directory as it is called now. */
void fs_listing_begin(struct fs_listing *l);
/* What is left of the pass is to be asked of the present. */
void fs_listing_move_on(struct fs_listing *l);

/* What is beside the names of its keys: the directory's own value, or %root in
 * the mount's root.  The questions, whose number is returned (at most
 * FS_LISTING_BESIDE; `key` gets bytes that they need), and what the answers
 * say. */
#define FS_LISTING_BESIDE 3
size_t fs_listing_ask_beside(const struct fs_listing *l, struct buf *key,
                             struct kv_op *ops);
void fs_listing_take_beside(struct fs_listing *l,
                            const struct kv_op_result *results, size_t count);

/* The question for the next page; ret_key and ret_end get its bytes. */
void fs_listing_question(const struct fs_listing *l, struct buf *ret_key,
                         struct buf *ret_end, struct kv_range_spec *ret);
/* Takes in the answer.  Afterwards the doubtful entries have to be resolved: a
 * file that is a directory too is listed as the directory. */
void fs_listing_take(struct fs_listing *l,
                     const struct kv_range_result *answer);
/* The first doubtful entry; NULL when there is none. */
const struct fs_listing_entry *fs_listing_doubt(const struct fs_listing *l);
void fs_listing_resolve(struct fs_listing *l, bool is_directory);

/* Adds an empty directory if it is a direct child of the listed one. */
void fs_listing_add_empty(struct fs_listing *l, const struct fs_node *n);
/* The entries so far come before the pages, and hide their items. */
void fs_listing_end_extras(struct fs_listing *l);
void fs_listing_add(struct fs_listing *l, struct bytes name, uint64_t number,
                    bool directory);

static inline const char *fs_listing_name(const struct fs_listing *l,
                                          const struct fs_listing_entry *e)
{
    return (const char *)l->text.data + e->name_at;
}

/* Whether the file at `at` of an answer has a directory of the same name
 * further on.  False: the answer does not tell. */
bool fs_listing_decides(const struct kv_range_result *answer, size_t at,
                        bool *ret_directory);

#endif
