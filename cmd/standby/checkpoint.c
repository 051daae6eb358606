#include "cmd/standby/checkpoint.h"

#include <inttypes.h>
#include <stdio.h>

#include "cmd/ctl/print.h"
#include "cmd/standby/leases.h"
#include "lib/base/clock.h"
#include "lib/kv/checkpoints.h"
#include "lib/proto/wire.h"

static struct bytes checkpoint_key(void)
{
    static struct buf key;
    buf_clear(&key);
    buf_append(&key, KV_CHECKPOINTS_PREFIX);
    buf_append(&key, sites.prefix[SITE_DESTINATION]);
    return buf_bytes(&key);
}

struct checkpoint checkpoint_read(void)
{
    Etcdserverpb__RangeRequest q = ETCDSERVERPB__RANGE_REQUEST__INIT;
    const struct bytes key = checkpoint_key();
    q.key = (ProtobufCBinaryData){key.size, (uint8_t *)key.data};
    Etcdserverpb__RangeResponse *r =
        site_read(SITE_DESTINATION, SITE_RANGE, &q);
    if (r == NULL) {
        ctl_fail(CTL_ERROR, "cannot read the standby's checkpoint");
    }
    struct checkpoint found = {.revision = session_revision(r->header)};
    if (r->n_kvs > 0) {
        found.mod_revision = r->kvs[0]->mod_revision;
        found.value = keelfspb__standby_checkpoint__unpack(
            NULL, r->kvs[0]->value.len, r->kvs[0]->value.data);
    }
    const Keelfspb__StandbyCheckpoint *c = found.value;
    if (c != NULL &&
        (c->revision < 0 || c->revision == INT64_MAX || c->current_ns < 0 ||
         c->audited_revision < 0 || c->audited_revision > found.revision)) {
        site_free(found.value); /* a damaged checkpoint counts as none */
        found.value = NULL;
    }
    site_free(r);
    return found;
}

void checkpoint_compare(struct buf *txn, struct bytes key,
                        Etcdserverpb__Compare__CompareResult result,
                        int64_t mod_revision)
{
    enum { COMPARE = 1, RESULT = 1, TARGET = 2, KEY = 3, MOD_REVISION = 6 };
    const size_t compare = wire_begin(txn, COMPARE);
    wire_add_number(txn, RESULT, result);
    wire_add_number(txn, TARGET, ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD);
    wire_add_bytes(txn, KEY, key);
    wire_add_number(txn, MOD_REVISION, (uint64_t)mod_revision);
    wire_end(txn, compare);
}

void checkpoint_write(struct buf *txn, const Keelfspb__StandbyCheckpoint *c,
                      int64_t mod_revision)
{
    enum { SUCCESS = 2, PUT = 2, KEY = 1, VALUE = 2 };
    checkpoint_compare(txn, checkpoint_key(),
                       ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL,
                       mod_revision);
    const size_t op = wire_begin(txn, SUCCESS);
    const size_t put = wire_begin(txn, PUT);
    wire_add_bytes(txn, KEY, checkpoint_key());
    const size_t value = wire_begin(txn, VALUE);
    (void)protobuf_c_message_pack(
        &c->base,
        buf_extend(txn, protobuf_c_message_get_packed_size(&c->base)));
    wire_end(txn, value);
    wire_end(txn, put);
    wire_end(txn, op);
}

void checkpoint_print(const struct args *a,
                      const Keelfspb__StandbyCheckpoint *c)
{
    const bool is_whole =
        !c->must_compare && c->revision >= c->started_revision;
    const char *state = c->promoted       ? "promoted"
                        : c->must_compare ? "copying"
                                          : "standby";
    const int64_t lag_ns = clock_ns(CLOCK_REALTIME) - c->current_ns;
    const int64_t lag_s = lag_ns > 0 ? lag_ns / 1000000000 : 0;
    const bool has_lag = c->current_ns != 0 && !c->promoted;
    if (print_form(a) == FORM_JSON) {
        struct json_writer w = {.to = &(struct buf){0}};
        json_add_text(&w, "state", bytes_of(state));
        json_add_int(&w, "revision", c->revision);
        json_add_bool(&w, "consistent", is_whole);
        has_lag ? json_add_int(&w, "lag_seconds", lag_s)
                : json_add_null(&w, "lag_seconds");
        print_document(&w);
    } else {
        (void)printf(
            "%s: has all changes up to revision %" PRId64 " of the source%s",
            state, c->revision, is_whole ? "" : ", and a part of later ones");
        (void)printf(has_lag ? "; lag %" PRId64 " s\n" : "\n", lag_s);
    }
    (void)fflush(stdout);
}

struct checkpoint checkpoint_read_existing(void)
{
    const struct checkpoint found = checkpoint_read();
    if (found.value == NULL) {
        ctl_fail(CTL_ERROR,
                 "this cluster has no standby with the prefix '%.*s': use "
                 "--prefix to give the prefix that make-mirror writes to",
                 (int)sites.prefix[SITE_DESTINATION].size,
                 (const char *)sites.prefix[SITE_DESTINATION].data);
    }
    return found;
}

/* Returns false if make-mirror has written the checkpoint first. */
static bool try_to_promote(const struct checkpoint *found)
{
    scoped_buf txn = {0};
    const char *why;
    found->value->promoted = true;
    checkpoint_write(&txn, found->value, found->mod_revision);
    Etcdserverpb__TxnResponse *r =
        site_try(SITE_DESTINATION, "/etcdserverpb.KV/Txn", buf_bytes(&txn),
                 &etcdserverpb__txn_response__descriptor, &why);
    if (r == NULL) {
        ctl_fail(CTL_ERROR, "cannot promote the standby: %s", why);
    }
    const bool is_done = r->succeeded;
    site_free(r);
    return is_done;
}

void checkpoint_promote(const struct args *a)
{
    for (bool is_done = false; !is_done;) {
        const struct checkpoint found = checkpoint_read_existing();
        is_done = found.value->promoted || try_to_promote(&found);
        if (is_done) {
            leases_start();
        }
        if (is_done && a != NULL) {
            checkpoint_print(a, found.value);
        }
        site_free(found.value);
    }
}
