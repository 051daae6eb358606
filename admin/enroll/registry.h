/* The registry holds the replicated records of machines, tokens and CAs. The
 * enrollment thread calls these functions; each does its work on the event
 * loop, and blocks until that is done.
 *
 * A record is stored as an auth user whose password hash is replaced by fields
 * (lib/pki/fields.h). As a result, only root can change a record, it has no
 * history, every kind of snapshot includes it, and creating it is atomic. */
#ifndef ADMIN_ENROLL_REGISTRY_H
#define ADMIN_ENROLL_REGISTRY_H

#include "lib/base/arena.h"
#include "lib/pki/certificates.h"
#include "lib/pki/fields.h"
#include "lib/pki/records.h"
#include "node/node.h"
#include "node/peer/hints.h"
#include "node/replica/members/membership.h"

struct registry;

/* Call these three on the loop's thread. After registry_stop(), every call
 * returns ST_STOPPED. Call registry_free() after node_stop(). */
struct registry *registry_new(struct loop *loop, struct node *node);
void registry_stop(struct registry *r);
void registry_free(struct registry *r);

/* --- reads of this member's local state, which may lag the leader's --- */

struct registry_status {
    /* Changes whenever users, roles, members, the witness or the leader change.
     */
    uint64_t version;
    uint64_t applied;
    /* This member has applied its own removal. has_leader is then false. */
    bool is_unlisted;
    bool has_leader; /* this member knows a leader, and can send to it */
    bool has_peer;   /* it is connected to another member */
    bool is_leader, is_learner, is_enabled;
    bool leads_alone; /* with the witness's vote */
    struct membership_witness witness;
};
enum status registry_status(struct registry *r,
                            struct registry_status *ret) MUST_USE;

/* Reads a record's fields, or returns ST_NOT_FOUND. *ret_is_root is whether the
 * record's user has the root role; the pointer may be NULL. */
enum status registry_get(struct registry *r, const char *prefix, const char *id,
                         struct buf *ret, bool *ret_is_root) MUST_USE;

/* Runs `inspect` on the loop, and copies its output to *ret, which is empty
 * after an error. */
struct auth_state;
typedef void registry_inspector(const struct auth_state *all, int64_t arg,
                                struct buf *to);
enum status registry_inspect(struct registry *r, registry_inspector *inspect,
                             int64_t arg, struct buf *ret) MUST_USE;

/* Passes the state of the CA to the backup scheduler, through
 * node_note_ca(). */
enum status registry_note_ca(struct registry *r, enum admin_backup_ca state,
                             bool is_changed) MUST_USE;

/* Runs `read` on the loop, and copies its output to *ret. `arg` must outlive
 * the registry. */
typedef void registry_reader(void *arg, struct buf *to);
enum status registry_read(struct registry *r, registry_reader *read, void *arg,
                          struct buf *ret) MUST_USE;

struct registry_member {
    uint64_t id;
    char name[256], peer_url[300], client_url[300];
    /* A peer URL that is not in the member list yet (node/peer/hints.h), or
     * "". */
    char hint[NODE_HINT_SIZE];
    bool is_self, is_learner, is_connected;
};
/* Lists the members. The list is valid until the next call of this function. */
enum status registry_members(struct registry *r,
                             const struct registry_member **ret,
                             size_t *ret_count) MUST_USE;

enum status registry_set_hint(struct registry *r, uint64_t id,
                              const char *peer_url) MUST_USE;

/* Calls node_set_witness_members(). */
enum status
registry_set_witness_members(struct registry *r,
                             const struct witness_members *members) MUST_USE;

/* --- calls that need a quorum --- */

/* Waits until this member has applied all earlier changes. */
enum status registry_barrier(struct registry *r) MUST_USE;
/* Lists the IDs of the records with that prefix, each terminated by a NUL. Like
 * registry_barrier(), it waits for all earlier changes. */
enum status registry_list(struct registry *r, const char *prefix,
                          struct buf *ret) MUST_USE;
/* Like registry_list(), but lists only the records for which `is_wanted`
 * returns true. That is far cheaper than a registry_get() for each. */
typedef bool registry_filter(const struct buf *record, const void *arg);
enum status registry_select(struct registry *r, const char *prefix,
                            registry_filter *is_wanted, const void *arg,
                            struct buf *ret) MUST_USE;
/* Like registry_list(), but passes each record to `visit`, which must not use
 * the registry. */
typedef void registry_visitor(void *arg, const char *id,
                              const struct buf *record);
enum status registry_visit(struct registry *r, const char *prefix,
                           registry_visitor *visit, void *arg) MUST_USE;
/* Like registry_select() for machines, but reads only those whose field `name`
 * has that value, or any value if it is NULL. It appends their IDs, sorted by
 * value first. The field must be indexed (store/auth_index.c). */
enum status registry_find(struct registry *r, const char *name,
                          const char *value, registry_filter *is_wanted,
                          const void *arg, struct buf *to) MUST_USE;
/* Lists the machines that are members. */
enum status registry_list_members(struct registry *r, struct buf *ret) MUST_USE;

/* Lists the user's roles, each terminated by a NUL, or returns
 * ST_USER_NOT_FOUND. */
enum status registry_roles(struct registry *r, const char *user,
                           struct buf *ret) MUST_USE;
/* Copies the role's permissions into the arena, or returns
 * ST_ROLE_NOT_FOUND. */
enum status registry_permissions(struct registry *r, const char *role,
                                 struct arena *arena,
                                 struct auth_permission **ret,
                                 size_t *ret_count) MUST_USE;

/* Keeps a join from running out of room after its first step. The next record
 * is created only if another `size_bytes` fit below the limit on users and
 * roles; 0 skips that check. Later changes may use the reserve, until
 * registry_end_join(). */
void registry_begin_join(struct registry *r, size_t size_bytes);
void registry_end_join(struct registry *r);

/* Creates a record. Returns ST_USER_EXISTS if it exists already. */
enum status registry_create(struct registry *r, const char *prefix,
                            const char *id, const struct buf *fields) MUST_USE;
enum status registry_update(struct registry *r, const char *prefix,
                            const char *id, const struct buf *fields) MUST_USE;
/* Deletes a record. A missing record is not an error. */
enum status registry_delete(struct registry *r, const char *prefix,
                            const char *id) MUST_USE;

/* Finds the first key in the range; *ret is empty if there is none. */
enum status registry_first_key(struct registry *r, struct kv_keys keys,
                               struct buf *ret) MUST_USE;
enum status registry_delete_key(struct registry *r, struct bytes key) MUST_USE;

/* Changes users or roles. Adding one that exists, or deleting one that does
 * not, succeeds. */
enum status registry_ensure(struct registry *r,
                            const struct auth_spec *spec) MUST_USE;
/* `op` is ADD (which adds a learner with that URL), UPDATE, REMOVE or PROMOTE.
 */
enum status registry_change_member(struct registry *r, enum admin_member_op op,
                                   uint64_t id, const char *peer_url) MUST_USE;
/* `op` is SET_WITNESS or REMOVE_WITNESS. */
enum status registry_change_witness(struct registry *r, enum admin_member_op op,
                                    uint64_t id, const char *address,
                                    const char *key) MUST_USE;

#endif
