/* `make-mirror` copies the keys under a prefix to another cluster, and then
 * copies every change to them. Each revision becomes one transaction in the
 * destination, unless it exceeds the limits of a transaction there. */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/common/progress.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/commands/keys.h"
#include "cmd/ctl/session.h"
#include "lib/net/loop.h"
#include "lib/proto/wire.h"

const struct ctl_flag ctl_make_mirror_flags[] = {
    {"prefix", 0, CTL_TEXT, "",
     "Copy only the keys that start with this prefix"},
    {"rev", 0, CTL_INT, "0",
     "Copy only the changes made from this revision onward"},
    {"max-txn-ops", 0, CTL_COUNT, "128",
     "Send at most this many operations in each transaction to the destination "
     "cluster"},
    {"dest-prefix", 0, CTL_TEXT, "",
     "Write the keys to the destination cluster under this prefix, in place of "
     "the prefix given with --prefix"},
    {"no-dest-prefix", 0, CTL_BOOL, "false",
     "Write the keys to the destination cluster without the prefix given with "
     "--prefix"},
    {"dest-user", 0, CTL_USER, "",
     "Authenticate to the destination cluster as this user, given as "
     "NAME[:PASSWORD]"},
    {"dest-password", 0, CTL_SECRET, "", "Set the password of --dest-user"},
    {"dest-cacert", 0, CTL_TEXT, "",
     "Verify the destination cluster's TLS certificates with the CA "
     "certificates in this file"},
    {"dest-cert", 0, CTL_TEXT, "",
     "Present the TLS client certificate in this file to the destination "
     "cluster"},
    {"dest-key", 0, CTL_TEXT, "",
     "Read the private key for the --dest-cert certificate from this file"},
    {"dest-insecure-transport", 0, CTL_BOOL, "true",
     "Connect to the destination cluster without TLS, unless its URL starts "
     "with https://"},
    {0},
};

#define PAGE 1000
/* The size at which the initial copy begins a new transaction. */
#define BYTES_MAX ((size_t)1 << 20)
#define REPORT_S  30

static struct {
    const char *prefix, *dest_prefix; /* in the source and in the destination */
    uint64_t total;
    struct loop_timer *timer;
    struct buf txn; /* a TxnRequest with ops_count operations */
    size_t ops_count, ops_max;
} mirror;

static void report(void *arg)
{
    (void)arg;
    progress_hide();
    (void)printf("%" PRIu64 "\n", mirror.total);
    (void)fflush(stdout);
    loop_timer_at(mirror.timer, loop_now_ns() + REPORT_S * INT64_C(1000000000));
}

/* --- writing to the destination cluster --- */

static bool is_too_large(const char *why)
{
    return strcmp(why, status_text(ST_TOO_LARGE)) == 0 ||
           strstr(why, "message larger than max") != NULL;
}

/* Commits a TxnRequest with `count` operations. The destination's size limit is
 * unknown here, so a request that is rejected as too large is split in
 * halves. */
static void send_txn(struct bytes txn, size_t count)
{
    const char *why;
    void *response =
        session_try_bytes("/etcdserverpb.KV/Txn", txn,
                          &etcdserverpb__txn_response__descriptor, &why);
    if (response != NULL) {
        protobuf_c_message_free_unpacked(response, NULL);
        return;
    }
    if (count == 1 || !is_too_large(why)) {
        ctl_fail(CTL_ERROR, "%s", why);
    }
    struct wire_reader rest = wire_reader_of(txn);
    struct wire_field op;
    for (size_t i = 0; i < count / 2; i++) {
        (void)wire_next(&rest, &op);
    }
    send_txn((struct bytes){txn.data, txn.size - rest.left.size}, count / 2);
    send_txn(rest.left, count - count / 2);
}

static void commit(void)
{
    if (mirror.ops_count == 0) {
        return;
    }
    session_select_cluster(1);
    send_txn(buf_bytes(&mirror.txn), mirror.ops_count);
    session_select_cluster(0);
    buf_clear(&mirror.txn);
    mirror.total += mirror.ops_count;
    mirror.ops_count = 0;
}

static void add(const Mvccpb__KeyValue *kv, bool put)
{
    enum { SUCCESS = 2, PUT = 2, DELETE_RANGE = 3, KEY = 1, VALUE = 2 };
    struct buf *txn = &mirror.txn;
    if (mirror.ops_count == mirror.ops_max) {
        commit();
    }
    const size_t op = wire_begin(txn, SUCCESS);
    const size_t request = wire_begin(txn, put ? PUT : DELETE_RANGE);
    const size_t key = wire_begin(txn, KEY);
    buf_append(txn, bytes_of(mirror.dest_prefix));
    buf_append(txn, bytes_after((struct bytes){kv->key.data, kv->key.len},
                                strlen(mirror.prefix)));
    wire_end(txn, key);
    if (put) {
        wire_add_bytes(txn, VALUE,
                       (struct bytes){kv->value.data, kv->value.len});
    }
    wire_end(txn, request);
    wire_end(txn, op);
    mirror.ops_count++;
}

/* --- reading from the source cluster --- */

/* Copies all keys of the range as of one revision, and returns that
 * revision. */
static int64_t copy_all(ProtobufCBinaryData key, ProtobufCBinaryData end)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RangeResponse *r;
    uint8_t *next = NULL;
    bool more;
    uint64_t all = 0;
    progress_begin("copying", "keys");
    request.key = key;
    request.range_end = end;
    request.limit = PAGE;
    do {
        r = session_request("/etcdserverpb.KV/Range", &request.base,
                            &etcdserverpb__range_response__descriptor);
        all = all == 0 ? (uint64_t)r->count : all;
        if (request.revision == 0) {
            request.revision = session_revision(r->header);
        }
        for (size_t i = 0; i < r->n_kvs; i++) {
            if (mirror.txn.size + r->kvs[i]->value.len > BYTES_MAX) {
                commit();
            }
            add(r->kvs[i], true);
        }
        commit();
        progress_moved(NULL, mirror.total, all);
        more = r->more && r->n_kvs > 0;
        if (more) { /* continue after the last key */
            const ProtobufCBinaryData last = r->kvs[r->n_kvs - 1]->key;
            free(next);
            next = xcalloc(1, last.len + 1);
            memcpy(next, last.data, last.len);
            request.key = (ProtobufCBinaryData){last.len + 1, next};
        }
        protobuf_c_message_free_unpacked(&r->base, NULL);
    } while (more && !session_interrupted);
    free(next);
    progress_end();
    return request.revision;
}

/* Copies the changes from revision `from` on, until the stream ends. Returns
 * the revision at which to resume. */
static int64_t follow(struct stream *s, ProtobufCBinaryData key,
                      ProtobufCBinaryData end, int64_t from)
{
    Etcdserverpb__WatchCreateRequest create =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchResponse *r;
    create.key = key;
    create.range_end = end;
    create.start_revision = from;
    create.progress_notify = true;
    stream_watch(s, &create);
    while ((r = stream_next(s, &etcdserverpb__watch_response__descriptor,
                            NULL)) != NULL) {
        if (r->canceled) {
            ctl_fail(CTL_ERROR, r->compact_revision != 0
                                    ? "etcdserver: mvcc: required revision has "
                                      "been compacted"
                                    : "the watch was canceled");
        }
        for (size_t i = 0; i < r->n_events; i++) {
            const Mvccpb__KeyValue *kv = r->events[i]->kv;
            if (kv->mod_revision >= from) { /* a new revision begins */
                commit();
                from = kv->mod_revision + 1;
            }
            add(kv, r->events[i]->type == MVCCPB__EVENT__EVENT_TYPE__PUT);
        }
        commit();
        if (r->n_events == 0 && !r->created && r->header->revision >= from) {
            /* A progress notification: nothing changed up to its revision. */
            from = r->header->revision + 1;
        }
        protobuf_c_message_free_unpacked(&r->base, NULL);
    }
    if (!stream_is_lost(s) && !session_interrupted) {
        ctl_fail(CTL_ERROR, "%s", s->why);
    }
    return from;
}

int ctl_make_mirror(const struct args *a)
{
    if (a->words_count != 1) {
        ctl_fail(CTL_BAD_ARGS, "make-mirror takes one destination argument");
    }
    const bool none = args_bool(a, "no-dest-prefix");
    if (none && args_given(a, "dest-prefix")) {
        ctl_fail(CTL_BAD_ARGS, "`--dest-prefix` and `--no-dest-prefix` cannot "
                               "be set at the same time, choose one");
    }
    mirror.prefix = args_text(a, "prefix");
    mirror.dest_prefix = none ? ""
                         : args_given(a, "dest-prefix")
                             ? args_text(a, "dest-prefix")
                             : mirror.prefix;
    mirror.ops_max = (size_t)args_int(a, "max-txn-ops");
    mirror.ops_max = mirror.ops_max == 0 ? 1 : mirror.ops_max;
    ProtobufCBinaryData key = keys_bytes(mirror.prefix);
    const ProtobufCBinaryData end = keys_prefix_end(key);
    key = key.len == 0 ? keys_open_end() : key;
    session_begin(a);
    session_begin_other(
        a->words[0], args_text(a, "dest-user"),
        args_given(a, "dest-password") ? args_text(a, "dest-password") : NULL);
    session_select_cluster(0);
    session_catch_signals();
    mirror.timer = loop_timer_new(session_loop(), report, NULL);
    loop_timer_at(mirror.timer, loop_now_ns() + REPORT_S * INT64_C(1000000000));
    int64_t next = args_int(a, "rev");
    next = next > 0 ? next : copy_all(key, end) + 1;
    struct stream s;
    for (stream_open(&s, SESSION_WATCH); !session_interrupted;
         stream_reopen(&s, SESSION_WATCH)) {
        next = follow(&s, key, end, next);
    }
    return 0;
}
