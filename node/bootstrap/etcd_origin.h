/* What a migrated member remembers of etcd's files, so that neither program
 * hides the other's newer data. README.md has the rules, and node/FORMAT.md the
 * files. */
#ifndef NODE_BOOTSTRAP_ETCD_ORIGIN_H
#define NODE_BOOTSTRAP_ETCD_ORIGIN_H

#include <stdatomic.h>

#include "node/data_dir.h"
#include "raft/message.h"
#include "raft/wal/wal.h"
#include "store/etcd/log.h"

/* These numbers are stored, and sent to other members. */
enum etcd_origin_state {
    ETCD_ORIGIN_NONE = 0,      /* the member was not migrated */
    ETCD_ORIGIN_UNWRITTEN = 1, /* no client has written to keelfs */
    ETCD_ORIGIN_WRITTEN = 2,
    ETCD_ORIGIN_UNKNOWN = 3, /* either: an earlier release has run here */
    ETCD_ORIGIN_OUTDATED = 4 /* unwritten, and another member's etcd has more */
};

struct etcd_origin {
    const struct data_dir *dir;
    _Atomic enum etcd_origin_state state; /* the WAL thread sets WRITTEN */
    struct etcd_position converted; /* the end of the log that was migrated */
    /* This member's own etcd files, when they were last read. */
    uint64_t stamp, cluster_id;
    struct etcd_position last, change;
    uint32_t change_crc;
    /* If UNWRITTEN: none of keelfs's entries up to this index is a write. */
    uint64_t checked_index;
    /* Not stored: the leader has reported no write up to this log index. */
    _Atomic uint64_t unwritten_index;
};

void etcd_position_write(struct buf *to, struct etcd_position p);
struct reader;
struct etcd_position etcd_position_read(struct reader *r);

/* The state is NONE if there is no intact record. `dir` is borrowed. */
void etcd_origin_load(const struct data_dir *dir, struct etcd_origin *ret);
/* Returns false, and changes nothing, if the record is damaged. */
bool etcd_origin_read(struct bytes record, struct etcd_origin *to);
/* Releases before 0.6.0 write without updating the record. So a state without
 * writes stays only if the WAL proves it. Call this before the WAL is open. */
enum status etcd_origin_verify(struct etcd_origin *o,
                               const struct wal_options *options,
                               struct fault *reterr) MUST_USE;
/* Call this before the WAL drops its entries up to `index`. */
void etcd_origin_note_trim(struct etcd_origin *o, uint64_t index);
enum status etcd_origin_save(const struct etcd_origin *o,
                             const struct data_dir *to,
                             struct fault *reterr) MUST_USE;

/* The marker is the file that makes etcd exit. */
bool etcd_origin_has_marker(const struct data_dir *dir);
/* Adds the marker, and records the state WRITTEN. */
enum status etcd_origin_set_written(struct etcd_origin *o,
                                    struct fault *reterr) MUST_USE;
/* Does that if the save has the first write. Call it before the WAL gets it. */
enum status etcd_origin_check_save(struct etcd_origin *o,
                                   const struct raft_message *save,
                                   struct fault *reterr) MUST_USE;

#endif
