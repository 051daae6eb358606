/* Reads the WAL of a stopped etcd member (DIR/member/wal), and its member list
 * from the newest snapshot in DIR/member/snap.
 *
 * The last entries of the WAL may have been acknowledged to clients but not yet
 * written to etcd's database. They are therefore applied after the database is
 * loaded.
 *
 * The functions block, and never modify etcd's files. They keep in memory the
 * location of each entry to apply, but the contents of only one entry at a
 * time. */
#ifndef STORE_ETCD_LOG_H
#define STORE_ETCD_LOG_H

#include "store/etcd/entry.h"
#include "store/etcd/member.h"
#include "store/store.h"

/* The term of the entries with which etcd begins a new or restored cluster. */
#define ETCD_TERM_BEFORE_ELECTION 1u

struct etcd_log;

struct etcd_position {
    uint64_t term, index;
};

static inline bool etcd_position_is_after(struct etcd_position a,
                                          struct etcd_position b)
{
    return a.term != b.term ? a.term > b.term : a.index > b.index;
}

struct etcd_log_info {
    uint64_t cluster_id, member_id;
    uint64_t term;                  /* the member's current term */
    uint64_t from_term;             /* term of the database's last entry */
    uint64_t last_index, last_term; /* of the WAL's last entry */
    /* The last entry with any effect (entry.h), and a client's last write.
     * Entries that the WAL no longer has count as writes. */
    struct etcd_position change, write;
    uint32_t change_crc;
};

/* `member` is the path DIR/member. The database has the entries up to `index`.
 *   ST_NOT_FOUND  there is no WAL
 *   ST_CORRUPT    the WAL is damaged, or entries after `index` are missing
 *   ST_IO, ST_DENIED */
enum status etcd_log_open(const char *member, uint64_t index,
                          struct etcd_log **ret, struct fault *reterr) MUST_USE;
void etcd_log_info(const struct etcd_log *l, struct etcd_log_info *ret);
void etcd_log_free(struct etcd_log *l); /* accepts NULL */

/* Hashes the names, sizes and times of the WAL's files, without reading them.
 * Returns 0 if they cannot be opened. */
uint64_t etcd_log_stamp(const char *member);

/* A membership change in the WAL. etcd may have refused it. */
struct etcd_logged_change {
    struct etcd_position at;
    struct etcd_conf_change conf;
};

/* The members of etcd's last Raft snapshot, which has only their IDs and roles,
 * and the changes that follow it. The arrays are borrowed. */
struct etcd_log_members {
    const struct etcd_member *first;
    size_t first_count;
    const struct etcd_logged_change *changes;
    size_t changes_count;
};
struct etcd_log_members etcd_log_members(const struct etcd_log *l);

/* Applies all entries after `index` to the store. Set `auth` if authentication
 * is enabled: an entry that writes is then an error, because keelfs cannot
 * determine which writes etcd would have authorized.
 *   ST_INVALID  an entry cannot be replayed; *reterr has the remedy
 *   ST_CORRUPT, ST_IO, ST_NO_SPACE */
enum status etcd_log_apply(const struct etcd_log *l, struct store *s, bool auth,
                           struct fault *reterr) MUST_USE;

#endif
