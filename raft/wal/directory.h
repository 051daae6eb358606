/* What an opening finds in the log's directory, before it believes any of it.
 *
 * Threads: none; one user.
 */
#ifndef RAFT_WAL_DIRECTORY_H
#define RAFT_WAL_DIRECTORY_H

#include "raft/wal/internal.h"

enum found_kind {
    FOUND_LIVE,    /* begun: it has a record that can be read */
    FOUND_SPARE,   /* never begun under this name */
    FOUND_DAMAGED, /* it may have been begun: why says what is wrong */
};
struct found {
    uint32_t id;
    uint32_t sectors;
    enum found_kind kind;
    struct record_head head; /* when live */
    /* When damaged; or when live without its first record, in which case `head`
     * has only the last_index before the first record that is left. */
    const char *why;
    /* When damaged: if not 0, nothing was written after so many sectors. */
    uint32_t written_max;
    bool unclean; /* when spare: clean its first sector first */
};

struct directory {
    struct found *found; /* in order of ids */
    size_t count;
    bool making;        /* MAKING_NAME is there */
    char foreign[64];   /* "", or the beginning of a name that is not ours */
    uint32_t copied_id; /* the segment whose name `foreign` extends; 0: none */
};

/*   ST_INVALID  only other files are there, or segments of a later format
 *   ST_IO                                                                    */
enum status directory_read(struct disk *disk, struct directory *ret,
                           struct fault *reterr) MUST_USE;
void directory_fini(struct directory *d);
/* NULL when there is no such segment. */
const struct found *directory_find(const struct directory *d, uint32_t id);

#endif
