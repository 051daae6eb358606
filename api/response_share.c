#include "api/response_share.h"

#include <stdio.h>
#include <stdlib.h>

#include "api/auth/internal.h"
#include "lib/base/hmap.h"

#define MIB (UINT64_C(1) << 20)
/* A response of at most this size is never delayed or refused. */
#define SMALL_BYTES 4096
/* What an item takes in a response besides its key, value and attributes. */
#define ITEM_BYTES 48
#define CHECK_NS   (5 * NS_PER_MS)
/* Waiting reads fail if their client's memory does not change for so long. */
#define STALL_NS (10000 * NS_PER_MS)

/* A client that has calls which hold memory or wait. */
struct account {
    struct hmap_node node; /* its hash is grpc_call_client() */
    struct list link;
    struct list claims;  /* oldest first */
    uint64_t bytes;      /* of the claims */
    uint64_t last_bytes; /* with its unsent bytes, at the last check */
    int64_t changed_ns;
};

struct api_claim {
    struct list link;
    struct account *account;
    struct api_call *call;
    uint64_t bytes;
    uint64_t wanted;   /* the size of the dropped result; 0 unless it waits */
    uint64_t reserved; /* the part of `bytes` that is for a repeated read */
    bool is_txn;
};

struct api_shares {
    struct hmap by_client;
    struct list accounts;
    uint64_t bytes; /* of all claims */
    struct loop_timer *timer;
    bool is_timed;
};

/* --- the limits --- */

static uint64_t lower(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* Above this, a client's other responses make its reads wait. */
static uint64_t window_of(const struct api *a)
{
    return lower(128 * MIB, a->options.memory_bytes / 16);
}

/* A transaction can read one key many times, so its response is also limited to
 * a multiple of what is stored. */
static uint64_t response_max(struct api *a, bool is_txn)
{
    const uint64_t value = a->options.value_bytes_max + MIB;
    const uint64_t share = a->options.memory_bytes / 4;
    return lower(share > value ? share : value,
                 is_txn ? 64 * MIB + 4 * api_status(a)->used_bytes
                        : UINT64_MAX);
}

static bool is_root(const struct api_call *c)
{
    struct auth_facts facts = {.is_root = false};
    if (c->api->auth != NULL && c->identity.caller.user.size > 0) {
        auth_facts(c->api->auth->auth, c->identity.caller.user, &facts);
    }
    return facts.is_root;
}

/* Once all clients together hold half of the memory, only root and clients that
 * hold little get more. */
static bool is_exhausted_for(const struct api_claim *claim)
{
    const struct api *a = claim->call->api;
    return a->shares->bytes > a->options.memory_bytes / 2 &&
           claim->account->bytes > window_of(a) / 8 && !is_root(claim->call);
}

/* `account` is NULL if the client has no claims. */
static bool has_window(const struct api_call *c, const struct account *account,
                       uint64_t unsent)
{
    uint64_t others = 0;
    if (account != NULL) {
        const struct api_claim *oldest =
            container_of(account->claims.next, struct api_claim, link);
        others = oldest == c->claim ? 0 : account->bytes - oldest->bytes;
    }
    return unsent + others <= window_of(c->api);
}

static uint64_t unsent_of(const struct api_call *c)
{
    return c->grpc != NULL
               ? grpc_call_client_unsent(c->grpc, window_of(c->api) / 2)
               : 0;
}

static void refuse(struct api_call *c)
{
    const struct api_options *o = &c->api->options;
    const struct bytes who = c->identity.caller.user.size > 0
                                 ? c->identity.caller.user
                                 : grpc_call_address(c->grpc);
    char text[256];
    if (o->limited != NULL) {
        (void)snprintf(text, sizeof text,
                       "refused a response that exceeds its client's share of "
                       "this member's memory: the client is %.*s",
                       (int)lower(who.size, 100), (const char *)who.data);
        o->limited(o->slow_arg, text);
    }
    api_fail_status(c, ST_RESPONSE_LIMIT);
}

/* --- claims --- */

static void check_waiting(void *arg);

static struct account *find_account(const struct api *a, uint64_t client)
{
    struct hmap_node *node =
        a->shares != NULL ? hmap_first(&a->shares->by_client, client) : NULL;
    return node != NULL ? container_of(node, struct account, node) : NULL;
}

static struct api_claim *claim_of(struct api_call *c)
{
    struct api *a = c->api;
    if (c->claim != NULL) {
        return c->claim;
    }
    if (a->shares == NULL) {
        a->shares = xcalloc(1, sizeof *a->shares);
        a->shares->timer = loop_timer_new(a->loop, check_waiting, a->shares);
        list_init(&a->shares->accounts);
    }
    const uint64_t client = grpc_call_client(c->grpc, c->identity.caller.user);
    struct account *account = find_account(a, client);
    if (account == NULL) {
        account = xcalloc(1, sizeof *account);
        account->changed_ns = loop_now_ns();
        list_init(&account->claims);
        list_push(&a->shares->accounts, &account->link);
        hmap_insert(&a->shares->by_client, &account->node, client);
    }
    c->claim = xcalloc(1, sizeof *c->claim);
    c->claim->account = account;
    c->claim->call = c;
    list_push(&account->claims, &c->claim->link);
    return c->claim;
}

static void set_bytes(struct api_claim *claim, uint64_t bytes)
{
    claim->account->bytes += bytes - claim->bytes;
    claim->call->api->shares->bytes += bytes - claim->bytes;
    claim->bytes = bytes;
}

static void release(struct api_claim *claim)
{
    struct account *account = claim->account;
    set_bytes(claim, 0);
    list_remove(&claim->link);
    if (list_is_empty(&account->claims)) {
        hmap_remove(&claim->call->api->shares->by_client, &account->node);
        list_remove(&account->link);
        free(account);
    }
    claim->call->claim = NULL;
    free(claim);
}

bool api_share_hold(struct api_call *c, size_t bytes, bool is_txn)
{
    if (bytes == 0) {
        if (c->claim != NULL) {
            release(c->claim);
        }
        return true;
    }
    set_bytes(claim_of(c), bytes);
    if (bytes > response_max(c->api, is_txn) || is_exhausted_for(c->claim)) {
        refuse(c);
        return false;
    }
    return true;
}

void api_shares_free(struct api *a)
{
    if (a->shares != NULL) {
        must(list_is_empty(&a->shares->accounts));
        loop_timer_free(a->shares->timer);
        hmap_fini(&a->shares->by_client);
        free(a->shares);
    }
}

/* --- waiting --- */

static void check_later(struct api_shares *s)
{
    if (!s->is_timed) {
        s->is_timed = true;
        loop_timer_at(s->timer, loop_now_ns() + CHECK_NS);
    }
}

/* The space is set aside, so that no more reads are repeated than fit. */
static void resubmit(struct api_claim *claim)
{
    struct api_call *c = claim->call;
    set_bytes(claim, claim->bytes + claim->wanted);
    claim->reserved = claim->wanted;
    claim->wanted = 0;
    claim->account->changed_ns = loop_now_ns();
    if (claim->is_txn) {
        api_submit_txn(c, c->txn.call.done);
    } else {
        api_submit_range(c, c->range.call.done);
    }
}

/* This may free the account. */
static void check_account(struct api_shares *s, struct account *account)
{
    const struct api_claim *first =
        container_of(account->claims.next, struct api_claim, link);
    const uint64_t unsent = unsent_of(first->call);
    if (unsent + account->bytes != account->last_bytes) {
        account->last_bytes = unsent + account->bytes;
        account->changed_ns = loop_now_ns();
    }
    const bool is_stalled = loop_now_ns() - account->changed_ns > STALL_NS;
    for (struct list *at = account->claims.next, *next; at != NULL; at = next) {
        struct api_claim *claim = container_of(at, struct api_claim, link);
        next = at->next != &account->claims ? at->next : NULL;
        if (claim->wanted == 0) {
            continue;
        }
        if (has_window(claim->call, account, unsent)) {
            resubmit(claim);
        } else if (is_stalled) {
            refuse(claim->call);
        } else {
            check_later(s);
            return;
        }
    }
}

static void check_waiting(void *arg)
{
    struct api_shares *s = arg;
    s->is_timed = false;
    list_each_safe (link, &s->accounts) {
        check_account(s, container_of(link, struct account, link));
    }
}

/* --- results --- */

static uint64_t items_bytes(const struct kv_item *items, size_t count)
{
    uint64_t bytes = 0;
    for (size_t i = 0; items != NULL && i < count; i++) {
        bytes += ITEM_BYTES + items[i].key.size + items[i].value.size +
                 items[i].attrs.size;
    }
    return bytes;
}

/* Clears *is_read if the transaction has an operation that is not a read. */
/* NOLINTNEXTLINE(misc-no-recursion): KV_TXN_DEPTH_MAX limits the depth */
static uint64_t txn_bytes(const struct kv_txn_result *t, bool *is_read)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < t->results_count; i++) {
        const struct kv_op_result *r = &t->results[i];
        *is_read &= r->type == KV_OP_RANGE || r->type == KV_OP_TXN;
        if (r->type == KV_OP_RANGE) {
            bytes += items_bytes(r->range.items, r->range.items_count);
        } else if (r->type == KV_OP_PUT) {
            bytes += items_bytes(r->put.prev, 1);
        } else if (r->type == KV_OP_DELETE_RANGE) {
            bytes += items_bytes(r->delete_range.prevs,
                                 (size_t)r->delete_range.deleted);
        } else if (r->type == KV_OP_TXN) {
            bytes += txn_bytes(r->txn, is_read);
        }
    }
    return bytes;
}

/* A write is never repeated, so its response is refused only if the client's
 * others exceed the largest response that it may have. */
static bool takes(struct api_call *c, uint64_t bytes, bool is_txn, bool is_read)
{
    if (c->claim != NULL) {
        set_bytes(c->claim, c->claim->bytes - c->claim->reserved);
        c->claim->reserved = 0;
    }
    if (bytes <= SMALL_BYTES) {
        return true;
    }
    const uint64_t client = grpc_call_client(c->grpc, c->identity.caller.user);
    const uint64_t unsent = unsent_of(c);
    const uint64_t max = response_max(c->api, is_txn);
    if (bytes > max || (!is_read && unsent > max)) {
        refuse(c);
        return false;
    }
    if (!is_read || has_window(c, find_account(c->api, client), unsent)) {
        return true;
    }
    claim_of(c)->wanted = bytes;
    c->claim->is_txn = is_txn;
    check_later(c->api->shares);
    return false;
}

bool api_share_takes_range(struct api_call *c)
{
    const struct kv_range_result *r = &c->range.result;
    return takes(c, items_bytes(r->items, r->items_count), false, true);
}

bool api_share_takes_txn(struct api_call *c)
{
    bool is_read = true;
    const uint64_t bytes = txn_bytes(&c->txn.result, &is_read);
    return takes(c, bytes, true, is_read);
}
