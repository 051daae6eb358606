/* The log of a stopped etcd member: DIR/member/wal, and the newest of
 * DIR/member/snap, as far as it says who the members were.
 *
 * The db file is behind the log by what was not committed to it yet, and those
 * entries were acknowledged.  So they are carried out on what was loaded.
 *
 * Blocks; nothing is changed.  Memory: some bytes for each entry that is to be
 * applied, and the largest one.
 */
#ifndef STORE_ETCD_LOG_H
#define STORE_ETCD_LOG_H

#include "store/etcd/member.h"
#include "store/store.h"

struct etcd_log;

struct etcd_log_info {
    uint64_t cluster_id, member_id;
    uint64_t term;                  /* the newest that the member has seen */
    uint64_t from_term;             /* of the entry up to which the db is */
    uint64_t last_index, last_term; /* of its last entry */
};

/* `member` is the directory of that name.  Entries up to `index` are in the db.
 *   ST_NOT_FOUND  there is no log
 *   ST_CORRUPT    it is damaged, or entries behind the index are missing
 *   ST_IO, ST_DENIED                                                         */
enum status etcd_log_open(const char *member, uint64_t index,
                          struct etcd_log **ret, struct fault *reterr) MUST_USE;
void etcd_log_info(const struct etcd_log *l, struct etcd_log_info *ret);
void etcd_log_free(struct etcd_log *l); /* NULL is fine */

/* Who the members are behind its last entry; borrowed. What is not in the log
 * of them (names, URLs) is in the db. */
const struct etcd_member *etcd_log_members(const struct etcd_log *l,
                                           size_t *ret_count);

/* Applies the entries behind that index to the store, up to the last. auth:
 * with authentication enabled, when nobody knows here whom etcd let do what.
 *   ST_INVALID  one cannot be carried out here: the fault says which, and what
 *               to do
 *   ST_CORRUPT, ST_IO, ST_NO_SPACE */
enum status etcd_log_apply(const struct etcd_log *l, struct store *s, bool auth,
                           struct fault *reterr) MUST_USE;

#endif
