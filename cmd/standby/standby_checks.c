#include "cmd/standby/standby_checks.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/random.h>

#include "cmd/standby/checkpoint.h"
#include "cmd/standby/leases.h"
#include "cmd/standby/replay.h"
#include "lib/base/clock.h"
#include "lib/kv/links.h"

#define HEARTBEAT_NS INT64_C(5000000000)
#define RETRY_MS     200
/* The exit status if a restart cannot help. */
#define EXIT_NO_STANDBY CTL_BAD_FEATURE

static struct {
    const struct args *args; /* NULL without --standby */
    /* The checkpoint as the last transaction wrote it, and its mod revision. */
    Keelfspb__StandbyCheckpoint saved;
    int64_t saved_at, saved_ns;
    /* The checkpoint once all changes that were noted are committed. */
    Keelfspb__StandbyCheckpoint next;
    struct buf saved_witness, next_witness;
    /* The source had no revision beyond probe_revision at probe_ns. */
    int64_t probe_revision, probe_ns;
    int64_t begun_ns; /* 0 once the standby has caught up with that time */
} standby;

bool standby_is_on(void)
{
    return standby.args != NULL;
}

int64_t standby_revision(void)
{
    return standby.next.revision;
}

bool standby_must_compare(void)
{
    return standby.next.must_compare;
}

void standby_set_must_compare(bool must_compare)
{
    standby.next.must_compare = must_compare;
    standby.saved.must_compare |= must_compare;
}

static void set_witness(Keelfspb__StandbyCheckpoint *c, struct buf *memory,
                        ProtobufCBinaryData name)
{
    buf_clear(memory);
    buf_append(memory, (struct bytes){name.data, name.len});
    c->witness_key = (ProtobufCBinaryData){memory->size, memory->data};
}

void standby_witness(const struct kv_item *item)
{
    if (item->mod_revision > standby.next.witness_revision) {
        set_witness(
            &standby.next, &standby.next_witness,
            (ProtobufCBinaryData){item->key.size, (uint8_t *)item->key.data});
        standby.next.witness_revision = item->mod_revision;
        standby.next.witness_ns = item->mtime_ns;
    }
}

void standby_start(int64_t revision)
{
    if (revision > standby.next.started_revision) {
        standby.next.started_revision = revision;
    }
}

void standby_reach(int64_t revision)
{
    standby.next.revision = revision;
    if (standby.probe_ns != 0 && revision >= standby.probe_revision) {
        standby.next.current_ns = standby.probe_ns;
        standby.probe_ns = 0;
    }
}

/* --- has anybody else written to the standby? --- */

[[noreturn]] static void stop_promoted(void)
{
    ctl_fail(EXIT_NO_STANDBY,
             "the standby was promoted, so make-mirror no longer changes it; "
             "to make it a standby again, delete all keys of its prefix");
}

[[noreturn]] static void stop_written(struct bytes name, int64_t revision)
{
    struct buf key = {0};
    const struct bytes prefix = sites.prefix[SITE_DESTINATION];
    checkpoint_promote(NULL);
    (void)site_key(SITE_DESTINATION, name, &key);
    ctl_fail(EXIT_NO_STANDBY,
             "the standby counts as promoted, because another client changed "
             "its key %.*s at revision %" PRId64 "; to make it a standby "
             "again, delete all keys with the prefix '%.*s'",
             (int)key.size, (const char *)key.data, revision, (int)prefix.size,
             (const char *)prefix.data);
}

/* Without the history, only puts can be found. A key that another client has
 * deleted is found by the comparison with the source. */
static void audit_keys(int64_t revision)
{
    struct listing l = {.site = SITE_DESTINATION};
    struct kv_item item;
    while (listing_next(&l, &item)) {
        if (item.mod_revision > standby.saved.audited_revision &&
            item.mod_revision <= revision &&
            item.mod_revision != standby.saved_at) {
            stop_written(item.key, item.mod_revision);
        }
    }
    listing_fini(&l);
    standby_set_must_compare(true);
}

/* Returns true if the response completes the audit up to `revision`. */
static bool audit_response(const Etcdserverpb__WatchResponse *r, void *until)
{
    const int64_t revision = *(const int64_t *)until;
    struct kv_item item;
    if (r->canceled) {
        audit_keys(revision);
        return true;
    }
    for (size_t i = 0; i < r->n_events; i++) {
        const Mvccpb__KeyValue *kv = r->events[i]->kv;
        if (kv->mod_revision != standby.saved_at &&
            kv->mod_revision <= revision &&
            site_item(SITE_DESTINATION, kv, NULL, &item)) {
            stop_written(item.key, item.mod_revision);
        }
    }
    return r->n_events == 0 && !r->created && r->header->revision >= revision;
}

/* Checks that, up to this revision of the destination, only the mirror has
 * changed the keys. Usually all new revisions are its own. */
static void audit(int64_t revision)
{
    const int64_t audited = standby.saved.audited_revision;
    if (revision - audited > (standby.saved_at > audited ? 1 : 0)) {
        while (!site_replay(SITE_DESTINATION, audited, audit_response,
                            &revision)) {
            session_wait(NULL, RETRY_MS);
        }
    }
    standby.saved.audited_revision = revision;
}

static void expect_own(const struct checkpoint *found)
{
    if (found->value != NULL && found->value->promoted) {
        stop_promoted();
    }
    if (found->value == NULL || found->value->writer != standby.saved.writer ||
        found->value->sequence != standby.saved.sequence) {
        ctl_fail(CTL_ERROR,
                 "the standby's checkpoint has changed, because another "
                 "make-mirror has taken over or the standby was restored");
    }
}

/* --- writing --- */

void standby_guard(struct buf *txn, struct bytes key)
{
    if (standby_is_on()) {
        checkpoint_compare(txn, key,
                           ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS,
                           standby.saved.audited_revision + 1);
    }
}

static Etcdserverpb__TxnResponse *send_txn(const struct buf *txn,
                                           const char **ret_why)
{
    return site_try(
        SITE_DESTINATION,
        sites.has_records ? "/keelfspb.Mount/Txn" : "/etcdserverpb.KV/Txn",
        buf_bytes(txn), &etcdserverpb__txn_response__descriptor, ret_why);
}

static void set_saved(const Keelfspb__StandbyCheckpoint *c)
{
    const bool has_new_witness =
        c->witness_key.data != standby.saved_witness.data;
    standby.saved = *c;
    if (has_new_witness) {
        set_witness(&standby.saved, &standby.saved_witness, c->witness_key);
    }
}

/* A transaction's comparisons have failed. Either it is a retry and the first
 * attempt was committed, or this process must stop. Returns its revision. */
static int64_t find_commit(const Keelfspb__StandbyCheckpoint *sent)
{
    const struct checkpoint found = checkpoint_read();
    if (found.value == NULL || found.value->promoted ||
        found.value->writer != sent->writer ||
        found.value->sequence != sent->sequence) {
        expect_own(&found);
        audit(found.revision);
        ctl_fail(CTL_ERROR, "another client has changed the standby's keys");
    }
    site_free(found.value);
    return found.mod_revision;
}

const char *standby_commit(struct buf *txn, bool is_final)
{
    Keelfspb__StandbyCheckpoint c = is_final ? standby.next : standby.saved;
    const char *why;
    c.started_revision = standby.next.started_revision;
    c.audited_revision = standby.saved.audited_revision;
    c.sequence = standby.saved.sequence + 1;
    if (standby_is_on()) {
        checkpoint_write(txn, &c, standby.saved_at);
    }
    Etcdserverpb__TxnResponse *r = send_txn(txn, &why);
    if (r != NULL && standby_is_on()) {
        standby.saved_at =
            r->succeeded ? session_revision(r->header) : find_commit(&c);
        standby.saved_ns = loop_now_ns();
        set_saved(&c);
        audit(standby.saved_at);
    }
    site_free(r);
    return r != NULL ? NULL : why;
}

/* --- was the source restored? --- */

[[noreturn]] static void stop_restored(const char *evidence)
{
    ctl_fail(EXIT_NO_STANDBY,
             "the source was restored or is another cluster (%s), and the "
             "standby may have newer data; promote the standby, or delete all "
             "keys of its prefix to copy the source again",
             evidence);
}

/* Returns false if the source is unreachable. */
static bool read_revision(Etcdserverpb__ResponseHeader *ret)
{
    Etcdserverpb__RangeRequest q = ETCDSERVERPB__RANGE_REQUEST__INIT;
    ProtobufCBinaryData end;
    site_range(SITE_SOURCE, &q.key, &end);
    q.count_only = true;
    Etcdserverpb__RangeResponse *r = site_read(SITE_SOURCE, SITE_RANGE, &q);
    if (r != NULL) {
        *ret = *r->header;
    }
    site_free(r);
    return r != NULL;
}

/* The witness must have the commit time that it had. If its revision is
 * compacted, only a version that is not newer can be checked. */
static bool verify_witness(void)
{
    const Keelfspb__StandbyCheckpoint *c = &standby.next;
    const struct bytes name = {c->witness_key.data, c->witness_key.len};
    struct kv_item item;
    if (c->witness_revision == 0) {
        return true;
    }
    Etcdserverpb__RangeResponse *r =
        site_get(SITE_SOURCE, name, c->witness_revision, false);
    const bool is_exact = r != NULL;
    if (!is_exact && session_error().code == GRPC_OUT_OF_RANGE) {
        r = site_get(SITE_SOURCE, name, 0, false);
    }
    if (r == NULL) {
        return false;
    }
    if (!site_item_at(SITE_SOURCE, r, 0, &item)
            ? is_exact
            : item.mod_revision <= c->witness_revision &&
                  (item.mod_revision != c->witness_revision ||
                   item.mtime_ns != c->witness_ns)) {
        stop_restored("its history differs from the one that was copied");
    }
    site_free(r);
    return true;
}

static bool note_resumption(const Etcdserverpb__WatchResponse *r, void *ret)
{
    *(bool *)ret = !r->canceled;
    return r->canceled || !r->created;
}

/* Stops unless the source has skipped revisions, as `keelfs recover` does, and
 * all of them follow what was copied. A watch cannot resume after a skipped
 * revision; after a compaction, it could not resume earlier either. The
 * source's log accounts for the revisions up to `logged`. Returns false if the
 * source is unreachable. */
static bool verify_gap(int64_t logged, int64_t revision)
{
    const Keelfspb__StandbyCheckpoint *c = &standby.next;
    const int64_t copied =
        c->revision > c->started_revision ? c->revision : c->started_revision;
    const int64_t unlogged = (logged > copied ? logged : copied) + 1;
    bool has_copied = false, has_unlogged = false;
    if (unlogged < revision &&
        (!site_replay(SITE_SOURCE, unlogged, note_resumption, &has_unlogged) ||
         !site_replay(SITE_SOURCE, copied, note_resumption, &has_copied))) {
        return false;
    }
    if (has_unlogged || !has_copied) {
        stop_restored("its revision has grown more than its log");
    }
    return true;
}

static bool try_to_verify_source(void)
{
    Keelfspb__StandbyCheckpoint *c = &standby.next;
    Etcdserverpb__ResponseHeader before, after;
    const int64_t now_ns = clock_ns(CLOCK_REALTIME);
    if (!read_revision(&before)) {
        return false;
    }
    if (c->cluster_id != 0 && before.cluster_id != c->cluster_id) {
        stop_restored("it has another cluster ID");
    }
    if (before.revision < c->revision ||
        before.revision < c->started_revision) {
        stop_restored("its revision has decreased");
    }
    Etcdserverpb__StatusResponse *s = site_status(SITE_SOURCE);
    bool is_usable = s->header->revision >= before.revision &&
                     read_revision(&after) && verify_witness();
    /* The two reads bound the revision at the time of the status. */
    const int64_t logged = (int64_t)s->raftindex - c->index_lead;
    const bool has_jumped = c->cluster_id != 0 && before.revision > logged;
    if (is_usable && has_jumped) {
        is_usable = verify_gap(logged, before.revision);
    }
    if (is_usable) {
        const int64_t lead = (int64_t)s->raftappliedindex - after.revision;
        c->index_lead = c->cluster_id == 0 || has_jumped || lead > c->index_lead
                            ? lead
                            : c->index_lead;
        c->cluster_id = before.cluster_id;
        standby.saved.index_lead = c->index_lead;
        standby.saved.cluster_id = c->cluster_id;
    }
    if (is_usable && standby.probe_ns == 0) {
        standby.probe_revision = before.revision;
        standby.probe_ns = now_ns;
    }
    site_free(s);
    return is_usable;
}

void standby_verify_source(void)
{
    while (standby_is_on() && !try_to_verify_source()) {
        session_wait(NULL, RETRY_MS);
    }
}

/* Whether the standby lacks a version or a key that the source claims to have
 * had at the checkpoint. `old` is the standby's item, or NULL. */
static bool contradicts(const struct kv_item *item, const struct kv_item *old)
{
    const Keelfspb__StandbyCheckpoint *c = &standby.next;
    if (kv_item_link(item).count > 1) {
        return false; /* linking a name deletes it first */
    }
    if (item->mod_revision <= c->revision) {
        return old == NULL || old->value_size != item->value_size ||
               old->value_sum != item->value_sum;
    }
    return old == NULL && item->create_revision <= c->revision &&
           c->revision >= c->started_revision;
}

bool standby_verify_keys(void)
{
    struct listing source = {.site = SITE_SOURCE};
    struct listing destination = {.site = SITE_DESTINATION};
    struct kv_item item, old;
    if (!standby_is_on() || standby.next.revision == 0) {
        return true;
    }
    bool has_old = listing_next(&destination, &old);
    while (listing_next(&source, &item)) {
        while (has_old && bytes_compare(old.key, item.key) < 0) {
            has_old = listing_next(&destination, &old);
        }
        if (contradicts(&item, has_old && bytes_equal(old.key, item.key)
                                   ? &old
                                   : NULL)) {
            ctl_note(
                "the standby does not have the source's version of %.*s%.*s",
                (int)sites.prefix[SITE_SOURCE].size,
                (const char *)sites.prefix[SITE_SOURCE].data,
                (int)item.key.size, (const char *)item.key.data);
            stop_restored("its older keys differ from the standby's");
        }
    }
    listing_fini(&source);
    listing_fini(&destination);
    return !source.failed;
}

/* --- beginning, and keeping current --- */

/* The marker key of the prefix's own directory does not count. */
static bool is_empty(int64_t *ret_revision)
{
    struct listing l = {.site = SITE_DESTINATION};
    struct kv_item item;
    bool is_empty = true;
    while (is_empty && listing_next(&l, &item)) {
        is_empty = item.value_size == 0 &&
                   (item.key.size == 0 || bytes_equal(item.key, bytes_of("/")));
    }
    *ret_revision = l.revision;
    listing_fini(&l);
    return is_empty;
}

/* Reads the checkpoint into standby.saved and standby.next. */
static void load(uint64_t writer)
{
    const struct bytes prefix = sites.prefix[SITE_SOURCE];
    const struct checkpoint found = checkpoint_read();
    Keelfspb__StandbyCheckpoint c = KEELFSPB__STANDBY_CHECKPOINT__INIT;
    if (is_empty(&c.audited_revision)) {
        c.must_compare = true;
    } else if (found.value == NULL) {
        ctl_fail(EXIT_NO_STANDBY,
                 "cannot begin a standby, because the destination already has "
                 "keys with its prefix: delete them, or choose another prefix "
                 "with --dest-prefix");
    } else if (found.value->promoted) {
        stop_promoted();
    } else if (!bytes_equal(prefix,
                            (struct bytes){found.value->source_prefix.data,
                                           found.value->source_prefix.len})) {
        ctl_fail(CTL_ERROR,
                 "the standby is a copy of the prefix '%.*s': give that prefix "
                 "with --prefix",
                 (int)found.value->source_prefix.len,
                 (const char *)found.value->source_prefix.data);
    } else {
        c = *found.value;
    }
    c.base = (ProtobufCMessage)PROTOBUF_C_MESSAGE_INIT(c.base.descriptor);
    c.source_prefix =
        (ProtobufCBinaryData){prefix.size, (uint8_t *)prefix.data};
    c.must_compare |= !c.has_leases;
    c.has_leases = true;
    c.is_guarded = true;
    c.writer = writer;
    c.sequence = 0;
    standby.saved = standby.next = c;
    standby.saved_at = found.mod_revision;
    set_witness(&standby.saved, &standby.saved_witness, c.witness_key);
    set_witness(&standby.next, &standby.next_witness, c.witness_key);
    site_free(found.value);
    if (found.revision > c.audited_revision) {
        audit(found.revision);
    }
}

/* Writes the checkpoint, so that no transaction of an earlier process can
 * succeed any more. Returns false if such a transaction came first. */
static bool claim(void)
{
    scoped_buf txn = {0};
    const char *why;
    checkpoint_write(&txn, &standby.saved, standby.saved_at);
    Etcdserverpb__TxnResponse *r = send_txn(&txn, &why);
    if (r == NULL) {
        ctl_fail(CTL_ERROR, "cannot write the standby's checkpoint: %s", why);
    }
    const bool is_claimed = r->succeeded;
    if (is_claimed) {
        standby.saved_at = session_revision(r->header);
        audit(standby.saved_at);
    }
    site_free(r);
    return is_claimed;
}

void standby_begin(const struct args *a)
{
    uint64_t writer = 0;
    if (getrandom(&writer, sizeof writer, 0) != (ssize_t)sizeof writer) {
        ctl_fail(CTL_ERROR, "cannot get a random number from the kernel");
    }
    standby.args = a;
    standby.begun_ns = clock_ns(CLOCK_REALTIME);
    sites.retries = true;
    do {
        load(writer);
        standby_verify_source();
    } while (!claim());
}

void standby_tick(void)
{
    Etcdserverpb__ResponseHeader header;
    const int64_t now_ns = clock_ns(CLOCK_REALTIME);
    standby_reach(standby.next.revision);
    if (standby.probe_ns == 0 && read_revision(&header)) {
        standby.probe_revision = header.revision;
        standby.probe_ns = now_ns;
        standby_reach(standby.next.revision);
    }
    if (loop_now_ns() - standby.saved_ns >= HEARTBEAT_NS) {
        scoped_buf txn = {0};
        const char *why = standby_commit(&txn, true);
        if (why != NULL) {
            ctl_fail(CTL_ERROR, "cannot write the standby's checkpoint: %s",
                     why);
        }
    } else {
        const struct checkpoint found = checkpoint_read();
        expect_own(&found);
        audit(found.revision);
        site_free(found.value);
        standby.saved.revision = standby.next.revision;
        standby.saved.current_ns = standby.next.current_ns;
    }
    if (standby.begun_ns != 0 && standby.saved.current_ns >= standby.begun_ns) {
        standby.begun_ns = 0;
        standby_report();
    }
    leases_collect();
}

void standby_report(void)
{
    checkpoint_print(standby.args, &standby.saved);
}
