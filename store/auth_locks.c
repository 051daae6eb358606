/* Authorizes access to leases and lock records. A user who may read a file may
 * lock it, under a short lease that the user owns. */

#include "lib/kv/author.h"
#include "lib/kv/locks.h"
#include "store/auth_check.h"
#include "store/backend/authors.h"
#include "store/large/chunks.h"
#include "store/lease.h"
#include "store/mvcc/file_numbers.h"

#define FORMAT_USER_LOCKS 3

/* --- the owners of leases --- */

enum owner {
    /* The lease does not exist, or was granted in an earlier data format or
     * without authentication. */
    OWNER_UNKNOWN,
    OWNER_CALLER,
    OWNER_OTHER
};

static enum owner owner_of(const struct auth_context *c,
                           const struct lease_row *row)
{
    if (!row->live || !lease_owner_is_known(&row->owner)) {
        return OWNER_UNKNOWN;
    }
    const struct lease_owner caller = lease_owner_of(c->user->name);
    return lease_owner_is(&row->owner, &caller) ? OWNER_CALLER : OWNER_OTHER;
}

/* Whether another user has the same name after truncation to the size of an
 * author field. Users are sorted, so such names are adjacent. */
static bool is_ambiguous(const struct auth_context *c)
{
    const struct auth_user *users = c->state->users;
    const size_t at = (size_t)(c->user - users);
    const struct bytes stem = {c->user->name.data, KV_AUTHOR_FIELD_MAX - 3};
    return c->rules == AUTH_RULES_GUARDED &&
           c->user->name.size >= KV_AUTHOR_FIELD_MAX &&
           ((at > 0 && bytes_starts_with(users[at - 1].name, stem)) ||
            (at + 1 < c->state->users_count &&
             bytes_starts_with(users[at + 1].name, stem)));
}

/* Whether the author of a version is unknown, or is a client that wrote before
 * authentication was enabled. */
static bool is_anonymous(struct bytes author)
{
    return author.size == 0 || (kv_author_has(author, KV_AUTHOR_ADDRESS) &&
                                !kv_author_has(author, KV_AUTHOR_USER));
}

/* --- lock records --- */

/* A lock record: the inode number and lease ID in its key, the lease itself,
 * and the record's current version. */
struct lock {
    uint64_t file;
    int64_t lease;
    struct lease_row session;
    bool exists;
    struct version version; /* a large value's chunks are not loaded */
};

/* Looks up the lock record at `key`, and its lease. Returns ST_DENIED if `key`
 * is not a lock record's key, or the data format predates FORMAT_USER_LOCKS. */
static enum status find_lock(const struct store *s, struct bytes key,
                             struct lock *ret)
{
    if (store_format(s) < FORMAT_USER_LOCKS ||
        !kv_lock_key_read(key, &ret->file, &ret->lease)) {
        return ST_DENIED;
    }
    const enum status st = lease_find(s, ret->lease, &ret->session, NULL);
    return st == ST_OK ? find_live(s, key, s->state.numbers.revision,
                                   &ret->exists, &ret->version, NULL)
                       : st;
}

static enum status allows_name(const struct auth_context *c, struct bytes name)
{
    return name.size == 0 ? ST_DENIED : auth_allows_key(c, AUTH_READ, name);
}

/* Returns ST_DENIED unless the key `name` had the inode number `file` at
 * `revision`. */
static enum status is_file(const struct store *s, struct bytes name,
                           int64_t revision, uint64_t file)
{
    struct version v;
    bool found;
    const enum status st = find_live(s, name, revision, &found, &v, NULL);
    return st != ST_OK || (found && kv_lock_file_number(v.ino, v.attrs) == file)
               ? st
               : ST_DENIED;
}

/* Returns ST_DENIED unless the file name in the lock record refers to inode
 * number `file`. An open file can be locked after it was renamed or removed, so
 * the record may also state an earlier revision at which the file had that
 * name. */
static enum status names_file(const struct store *s, struct bytes record,
                              uint64_t file)
{
    const struct state_numbers *n = &s->state.numbers;
    const struct bytes name = kv_lock_name(record);
    const int64_t seen = kv_lock_revision(record);
    const enum status st = is_file(s, name, n->revision, file);
    if (st != ST_DENIED || seen == 0 || seen >= n->revision) {
        return st;
    }
    return is_file(
        s, name, seen > n->compact_revision ? seen : n->compact_revision, file);
}

/* Returns ST_DENIED unless the lock record belongs to the user. It normally
 * belongs to the owner of its lease. If that owner is unknown, it belongs to
 * the user who wrote it. If the writer is unknown too, it belongs to every user
 * who can still read the file under the name in the record. */
static enum status is_own(const struct store *s, const struct auth_context *c,
                          const struct lock *l)
{
    const struct version *v = &l->version;
    const enum owner owner = owner_of(c, &l->session);
    if (owner != OWNER_UNKNOWN) {
        return owner == OWNER_CALLER ? ST_OK : ST_DENIED;
    }
    if (kv_author_is_user(v->author, c->user->name)) {
        return is_ambiguous(c) ? ST_DENIED : ST_OK;
    }
    return is_anonymous(v->author) ? is_file(s, kv_lock_name(v->value),
                                             s->state.numbers.revision, l->file)
                                   : ST_DENIED;
}

/* Checks `record`, which is to replace the lock record `l`. If it contains a
 * different file name than `l`, the new name must refer to the locked file too.
 * Without this check, a user who has lost read access to the file could keep
 * the lock by naming another file. */
static enum status allows_successor(const struct store *s,
                                    const struct auth_context *c,
                                    const struct lock *l, struct bytes record)
{
    static const uint8_t zero[1];
    static const struct kv_keys all = {{zero, 1}, {zero, 1}};
    const bool is_plain =
        c->rules == AUTH_RULES_RELEASED ||
        bytes_equal(kv_lock_name(record), kv_lock_name(l->version.value)) ||
        auth_allows_keys(c, AUTH_READ, &all) == ST_OK;
    return is_plain ? ST_OK : names_file(s, record, l->file);
}

/* Whether the user may delete the lock record or, if `successor` is not empty,
 * replace it by `successor`. */
static enum status allows_record(const struct store *s,
                                 const struct auth_context *c, struct bytes key,
                                 struct lock l, struct bytes successor)
{
    scoped_arena scratch = {0};
    struct version *v = &l.version;
    enum status st = version_find_author(s, v, NULL);
    st = st == ST_OK ? value_whole(s, &scratch, key, v, NULL) : st;
    st = st == ST_OK ? allows_name(c, kv_lock_name(v->value)) : st;
    st = st == ST_OK ? is_own(s, c, &l) : st;
    if (st == ST_OK && successor.size > 0) {
        st = allows_successor(s, c, &l, successor);
    }
    return st;
}

/* Whether the user may create a lock record under this lease. */
static enum status allows_session(const struct store *s,
                                  const struct auth_context *c,
                                  const struct lease_row *row)
{
    if (c->rules == AUTH_RULES_RELEASED) {
        return ST_OK;
    }
    /* A put under a missing lease fails when it is applied, unless the lease is
     * granted in the meantime, perhaps with a long TTL. From
     * STORE_GUARDS_FORMAT on, this check is repeated at that point, so the put
     * can pass now. Earlier data formats must refuse it here. */
    if (!row->live) {
        return store_format(s) >= STORE_GUARDS_FORMAT ? ST_OK
                                                      : ST_LEASE_NOT_FOUND;
    }
    const enum owner owner = owner_of(c, row);
    const bool is_short =
        row->for_locks ||
        row->ttl_s <=
            (owner == OWNER_UNKNOWN ? KV_LOCK_TTL_MAX_S : KV_LOCK_TTL_S);
    return is_short && (owner == OWNER_CALLER ||
                        (owner == OWNER_UNKNOWN && !is_ambiguous(c)))
               ? ST_OK
               : ST_DENIED;
}

/* Whether the user may lock a file that has no key yet (O_TMPFILE). This gives
 * no new right: the user could create `name` with that inode number, and lock
 * it. The lease's owner must be known, or else the lock record would keep the
 * user from giving the number to a key later. */
static enum status allows_unnamed(const struct store *s,
                                  const struct auth_context *c,
                                  const struct lock *l, struct bytes name)
{
    if (store_format(s) < STORE_GUARDS_FORMAT ||
        (l->session.live && owner_of(c, &l->session) != OWNER_CALLER)) {
        return ST_DENIED;
    }
    const enum status st = auth_allows_key(c, AUTH_WRITE, name);
    return st == ST_OK ? file_numbers_check_unused(s, c->user->name, l->file)
                       : st;
}

enum status auth_allows_lock_put(const struct store *s,
                                 const struct auth_context *c,
                                 const struct kv_put *p)
{
    struct lock l;
    const bool is_plain =
        p->lease != 0 && !p->prev_kv && !p->set_attrs && !p->keep_lease &&
        p->behind == 0 && p->splice == NULL &&
        (c->rules == AUTH_RULES_RELEASED || kv_lock_is_well_formed(p->value));
    enum status st = is_plain ? find_lock(s, p->key, &l) : ST_DENIED;
    st = st == ST_OK ? allows_name(c, kv_lock_name(p->value)) : st;
    if (st != ST_OK || l.lease != p->lease) {
        return st != ST_OK ? st : ST_DENIED;
    }
    if (l.exists) {
        st = allows_record(s, c, p->key, l, p->value);
    } else {
        st = names_file(s, p->value, l.file);
        if (st == ST_DENIED) {
            st = allows_unnamed(s, c, &l, kv_lock_name(p->value));
        }
        st = st == ST_OK ? allows_session(s, c, &l.session) : st;
    }
    /* A lock session (a mount's lease) that the user owns has only this user's
     * lock records attached, so its keys need no check. */
    return st != ST_OK || (l.session.for_locks &&
                           owner_of(c, &l.session) == OWNER_CALLER)
               ? st
               : auth_allows_lease(s, c, AUTH_WRITE, p->lease);
}

/* A lock record that does not exist is not simply allowed, because a refusal
 * would then reveal that a file is locked. Instead, the user needs write access
 * to the lease whose ID is in `key`. */
enum status auth_allows_lock(const struct store *s,
                             const struct auth_context *c, struct bytes key)
{
    struct lock l;
    const enum status st = find_lock(s, key, &l);
    if (st != ST_OK || l.exists) {
        return st == ST_OK ? allows_record(s, c, key, l, BYTES_NONE) : st;
    }
    return l.session.for_locks && owner_of(c, &l.session) == OWNER_CALLER
               ? ST_OK
               : auth_allows_lease(s, c, AUTH_WRITE, l.lease);
}

/* A compare may cover a single lock record, or all lock records of one file. In
 * the second case, the first operation of the success branch must put a lock
 * record for that file. */
enum status auth_allows_lock_compare(const struct store *s,
                                     const struct auth_context *c,
                                     const struct kv_txn_spec *txn,
                                     const struct kv_keys *keys)
{
    uint8_t end[KV_LOCK_FILE_SIZE];
    if (keys_single(keys)) {
        return auth_allows_lock(s, c, keys->key);
    }
    if (txn->success_count == 0 || txn->success[0].type != KV_OP_PUT) {
        return ST_DENIED;
    }
    const struct kv_put *p = &txn->success[0].put;
    const struct kv_keys file = kv_lock_file_keys(p->key, end);
    return bytes_equal(keys->key, file.key) && bytes_equal(keys->end, file.end)
               ? auth_allows_lock_put(s, c, p)
               : ST_DENIED;
}

/* --- leases --- */

/* Checks a key that is attached to a lease but not covered by the user's roles.
 * It must be a lock record that the user may delete. */
static enum status allows_leased_lock(const struct store *s,
                                      const struct auth_context *c,
                                      struct bytes key)
{
    struct lock l;
    const enum status st = find_lock(s, key, &l);
    return st == ST_OK && l.exists ? allows_record(s, c, key, l, BYTES_NONE)
                                   : st;
}

/* Checks whether the user may use lease `id` although another user owns it. A
 * read-only user may not. If a mount holds its locks under the lease, the user
 * needs write access to all lock records. For any other lease, any write
 * permission suffices, as in etcd. auth_allows_lease() checks the attached keys
 * separately. */
static enum status allows_sharing(const struct store *s,
                                  const struct auth_context *c, int64_t id)
{
    struct lease_row row;
    const enum status st = lease_find(s, id, &row, NULL);
    if (st != ST_OK || owner_of(c, &row) != OWNER_OTHER) {
        return st;
    }
    return auth_is_read_only(c) ? ST_DENIED
           : row.for_locks      ? auth_allows_keys(c, AUTH_WRITE, &KV_LOCKS)
                                : ST_OK;
}

static enum status allows_next_key(struct lease_scan *scan,
                                   const struct auth_context *c,
                                   enum auth_access access)
{
    struct lease_row row;
    struct bytes name;
    bool found;
    enum status st = lease_scan_next(scan, &found, &name, &row, NULL);
    if (st != ST_OK || !found) {
        return st;
    }
    const struct bytes key = bytes_after(name, LEASE_NAME_SIZE);
    st = auth_allows_key(c, access, key);
    return st == ST_DENIED && access == AUTH_WRITE
               ? allows_leased_lock(scan->store, c, key)
               : st;
}

enum status auth_allows_lease(const struct store *s,
                              const struct auth_context *c,
                              enum auth_access access, int64_t id)
{
    if (c->user == NULL || id == 0) {
        return ST_OK;
    }
    uint8_t prefix[LEASE_NAME_SIZE];
    lease_name_write(prefix, id);
    struct lease_scan scan = {0};
    struct bytes name;
    scoped_buf from = {0};
    buf_append(&from, (struct bytes){prefix, sizeof prefix});
    buf_append_byte(&from, 0); /* the smallest key */
    enum status st = access == AUTH_WRITE ? allows_sharing(s, c, id) : ST_OK;
    st = st == ST_OK ? lease_scan_open(&scan, s, buf_bytes(&from), NULL) : st;
    scan.prefix = (struct bytes){prefix, sizeof prefix};
    /* The rows are in key order, so one seek skips a whole permitted range. */
    while (st == ST_OK && lease_scan_peek(&scan, &name)) {
        const struct auth_span *span =
            auth_span_around(c, access, bytes_after(name, sizeof prefix));
        if (span == NULL) {
            st = allows_next_key(&scan, c, access);
        } else if (span->open) {
            break;
        } else {
            from.size = sizeof prefix;
            buf_append(&from, span->to);
            st = lease_scan_seek(&scan, buf_bytes(&from), NULL);
        }
    }
    lease_scan_close(&scan);
    return st;
}
