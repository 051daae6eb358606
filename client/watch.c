/* Watches: all over one stream of the present connection.
 *
 *   NEW --asked for--> CREATING --created--> ACTIVE --cancelled--> ENDED
 *    ^                     |                   |
 *    '------ the stream ends, at the next revision wanted
 *
 * A watch that is to begin "now" begins behind the newest revision that this
 * client has heard of: nothing that happens after kv_watch() returned is
 * missed, though the server hears of the watch later, or on another member.
 *
 * Events of a revision that may be that of a write whose answer is still to
 * come wait for it (rule 4 of lib/kv/kv.h).  A write's revision is above every
 * revision seen before it was sent; so events wait while there is a write under
 * way that was sent when only lower revisions were known, and that may change
 * their keys. Other events pass, so a write that the leader holds back for a
 * range lease does not delay this client's other writes.
 */

#include "client/internal.h"
#include "client/message.h"
#include "lib/kv/links.h"
#include "lib/kv/locks.h"

#define HELD_SIZE_MAX ((size_t)32 << 20)
#define RETRY_MIN_NS  (100 * NS_PER_MS)
#define RETRY_MAX_NS  (800 * NS_PER_MS)
/* How long events wait for a write to a member that the client has left. */
#define ABANDONED_MS 500
/* The most pairs of a write and an event that must_wait() compares. They take
 * about a millisecond. */
#define COMPARISONS_MAX 32768

enum entry_state { ENTRY_NEW, ENTRY_CREATING, ENTRY_ACTIVE, ENTRY_ENDED };

struct watch_entry {
    struct list link;      /* NEW, CREATING, ENDED */
    struct hmap_node node; /* ACTIVE */
    enum entry_state state;
    struct kv_watch *watch; /* NULL: unwatched while it was CREATING */
    int64_t id;
    int64_t next;  /* the first revision not delivered; 0: what comes */
    bool from_now; /* and nothing has come */
    /* With kv_watch.splits: how many events of revision `next` were delivered,
     * and how many have come since the watch was last created. */
    size_t delivered, arrived;
    enum status why;
    int64_t compact_revision;
    /* Of the feed; otherwise NULL. */
    void (*on_progress)(struct kv_watch *watch, int64_t revision);
    struct client_stamp *stamp;
};

/* A message that waits. */
struct watch_held {
    struct list link;
    struct buf message;
};

static struct client *client_of(struct kv *kv)
{
    return container_of(kv, struct client, kv);
}

static void put_into(struct watch_entry *e, enum entry_state state,
                     struct list *list)
{
    e->state = state;
    list_remove(&e->link);
    list_push(list, &e->link);
}

static struct watch_entry *find(const struct client *c, int64_t id)
{
    const uint64_t hash = hash_u64((uint64_t)id);
    for (struct hmap_node *node = hmap_first(&c->watches, hash); node != NULL;
         node = hmap_next(node)) {
        struct watch_entry *e = container_of(node, struct watch_entry, node);
        if (e->id == id) {
            return e;
        }
    }
    return NULL;
}

static void end(struct client *c, struct watch_entry *e, enum status why,
                int64_t compact_revision)
{
    e->why = why;
    e->compact_revision = compact_revision;
    put_into(e, ENTRY_ENDED, &c->watches_ended);
    client_mark(c);
}

/* --- the stream --- */

static void clear_held(struct client *c)
{
    struct list *link;
    while ((link = list_pop(&c->held)) != NULL) {
        struct watch_held *h = container_of(link, struct watch_held, link);
        buf_fini(&h->message);
        free(h);
    }
    c->held_size = 0;
}

/* All are to be created anew. */
static void renew_all(struct client *c)
{
    struct hmap_node *node;
    clear_held(c);
    while ((node = hmap_any(&c->watches)) != NULL) {
        struct watch_entry *e = container_of(node, struct watch_entry, node);
        hmap_remove(&c->watches, node);
        put_into(e, ENTRY_NEW, &c->watches_new);
    }
    struct list *link;
    while ((link = list_pop(&c->watches_creating)) != NULL) {
        struct watch_entry *e = container_of(link, struct watch_entry, link);
        if (e->watch == NULL) {
            free(e);
        } else {
            put_into(e, ENTRY_NEW, &c->watches_new);
        }
    }
}

void watches_leave(struct client *c)
{
    if (c->watch_conn != NULL) {
        grpc_client_cancel(&c->watch_call);
        c->watch_conn = NULL;
    }
    renew_all(c);
}

static void reopen_later(struct client *c)
{
    const int64_t now_ns = loop_now_ns();
    const int64_t at_ns =
        backoff_next(&c->watch_backoff, now_ns, RETRY_MIN_NS, RETRY_MAX_NS);
    client_again(c, (at_ns - now_ns) / NS_PER_MS);
}

static void stream_ended(struct grpc_client_call *call,
                         const struct grpc_outcome *how)
{
    struct client *c = container_of(call, struct client, watch_call);
    c->watch_conn = NULL;
    renew_all(c);
    client_mark(c);
    if (how->answered && c->credentials.user != NULL &&
        credentials_are_old(how->code, how->text)) {
        member_renew(c);
        return;
    }
    if (how->answered && (how->code == GRPC_PERMISSION_DENIED ||
                          how->code == 16 || how->code == GRPC_UNIMPLEMENTED)) {
        struct list *link;
        while ((link = list_pop(&c->watches_new)) != NULL) {
            end(c, container_of(link, struct watch_entry, link),
                status_of_outcome(how), 0);
        }
        return;
    }
    if (how->answered && how->code == GRPC_UNAVAILABLE) {
        member_suspect(c);
    }
    /* A member that has lost its leader is still the same member.  Without a
     * connection, the next one reports the gap. */
    if (channel_is_ready(&c->channel) &&
        (how->code == GRPC_OK || status_of_outcome(how) != ST_NO_LEADER)) {
        client_gap(c);
    }
    reopen_later(c);
}

static void message_came(struct grpc_client_call *call, struct bytes message);

static void open_stream(struct client *c)
{
    c->watch_conn = c->channel.conn;
    c->watch_call.on_message = message_came;
    c->watch_call.on_end = stream_ended;
    /* A member without a leader says so, instead of nothing. */
    channel_start(&c->channel, &c->watch_call, "/etcdserverpb.Watch/Watch", 0,
                  true);
}

void watches_resume(struct client *c)
{
    struct list *link;
    if (!channel_is_ready(&c->channel) || c->watches_suspended ||
        list_is_empty(&c->watches_new)) {
        return;
    }
    if (c->watch_conn == NULL) {
        open_stream(c);
    }
    while ((link = list_pop(&c->watches_new)) != NULL) {
        struct watch_entry *e = container_of(link, struct watch_entry, link);
        message_write_watch(grpc_client_begin_message(&c->watch_call), e->watch,
                            e->next, e->on_progress != NULL);
        grpc_client_end_message(&c->watch_call);
        put_into(e, ENTRY_CREATING, &c->watches_creating);
    }
}

/* The stream says what it should not; another one will not. */
static void break_stream(struct client *c)
{
    watches_leave(c);
    reopen_later(c);
}

/* --- what it says --- */

static void send_cancel(struct client *c, int64_t id)
{
    if (c->watch_conn != NULL) {
        message_write_unwatch(grpc_client_begin_message(&c->watch_call), id);
        grpc_client_end_message(&c->watch_call);
    }
}

static enum status status_of_reason(struct bytes reason)
{
    const struct grpc_outcome how = {
        .code = GRPC_UNKNOWN, .text = channel_reason(reason), .answered = true};
    const enum status st = status_of_outcome(&how);
    return st == ST_IO ? ST_STOPPED : st;
}

/* Then the watch is created again after a new login. */
static bool token_is_old(const struct client *c, const struct message_watch *m)
{
    return c->credentials.user != NULL &&
           credentials_ended_watch(c->credentials.token.size > 0,
                                   channel_reason(m->reason));
}

static void take_stamp(struct watch_entry *e, const struct message_watch *m)
{
    if (e->stamp != NULL && m->stamp_ns > 0) {
        *e->stamp = (struct client_stamp){m->stamp_revision, m->stamp_ns};
    }
}

static void created(struct client *c, const struct message_watch *m)
{
    struct list *link = list_pop(&c->watches_creating);
    if (link == NULL) {
        break_stream(c);
        return;
    }
    struct watch_entry *e = container_of(link, struct watch_entry, link);
    if (e->watch == NULL) {
        free(e);
        if (!m->canceled) {
            send_cancel(c, m->id);
        }
    } else if (m->canceled && token_is_old(c, m)) {
        put_into(e, ENTRY_NEW, &c->watches_new);
        member_renew(c);
    } else if (m->canceled) {
        end(c, e, status_of_reason(m->reason), 0);
    } else {
        e->id = m->id;
        e->state = ENTRY_ACTIVE;
        e->arrived = 0;
        take_stamp(e, m);
        hmap_insert(&c->watches, &e->node, hash_u64((uint64_t)e->id));
        if (e->next == 0) {
            e->next = m->header.revision + 1;
        }
    }
}

static void canceled(struct client *c, struct watch_entry *e,
                     const struct message_watch *m)
{
    hmap_remove(&c->watches, &e->node);
    if (token_is_old(c, m)) {
        put_into(e, ENTRY_NEW, &c->watches_new);
        member_renew(c);
    } else if (m->compact_revision == 0) {
        end(c, e, status_of_reason(m->reason), 0);
    } else if (e->from_now) {
        /* It began behind what we knew: of the past there is nothing to miss
         * for who asked for what comes. */
        e->next = m->compact_revision;
        put_into(e, ENTRY_NEW, &c->watches_new);
        watches_resume(c);
    } else {
        end(c, e, ST_COMPACTED, m->compact_revision);
    }
}

static bool txn_may_change(const struct kv_txn_spec *txn, struct bytes key);

static bool op_may_change(const struct kv_op *op, struct bytes key)
{
    switch (op->type) {
    case KV_OP_PUT:
        return bytes_equal(op->put.key, key);
    case KV_OP_DELETE_RANGE:
        return keys_contain(&op->delete_range.keys, key);
    case KV_OP_MOVE:
        return bytes_starts_with(key, op->move.from) ||
               bytes_starts_with(key, op->move.to);
    case KV_OP_TXN:
        return txn_may_change(op->txn, key);
    case KV_OP_RANGE:
        break;
    }
    return false;
}

static bool txn_may_change(const struct kv_txn_spec *txn, struct bytes key)
{
    bool may = false;
    for (size_t i = 0; i < txn->success_count && !may; i++) {
        may = op_may_change(&txn->success[i], key);
    }
    for (size_t i = 0; i < txn->failure_count && !may; i++) {
        may = op_may_change(&txn->failure[i], key);
    }
    return may;
}

/* A write also changes keys that it does not name: those of a revoked lease,
 * the other hard links of a file, and the lock records that a mount sees. */
static bool may_have_made(const struct client_request *write,
                          const struct kv_item *item)
{
    return write->seen < item->mod_revision &&
           (write->is_revoke || kv_is_lock(item->key) ||
            kv_item_link(item).count > 0 ||
            txn_may_change(&container_of(write->kv, struct kv_txn, call)->spec,
                           item->key));
}

/* Reads wait for the events that `write` holds back. If the client has left its
 * member, the response may never come, so the write is given up soon. */
static bool wait_for(struct client_request *write)
{
    if (write->conn != write->client->channel.conn &&
        write->call.client != NULL) {
        request_limit(write, ABANDONED_MS);
    }
    return true;
}

/* Does this hold what may be a write's of ours that is not answered? */
static bool must_wait(const struct client *c, const struct message_watch *m)
{
    if (c->holds > 0) {
        return m->events_count > 0;
    }
    size_t comparisons = 0;
    list_each (link, &c->writes) {
        struct client_request *write =
            container_of(link, struct client_request, write_link);
        if (m->events_count == 0 ||
            write->seen >= m->events[m->events_count - 1].item.mod_revision) {
            continue;
        }
        comparisons += m->events_count;
        if (comparisons > COMPARISONS_MAX) {
            return wait_for(write); /* waiting is always correct */
        }
        for (size_t i = 0; i < m->events_count; i++) {
            if (may_have_made(write, &m->events[i].item)) {
                return wait_for(write);
            }
        }
    }
    return false;
}

static void take_events(struct watch_entry *e, const struct message_watch *m)
{
    size_t skip = 0;
    while (skip < m->events_count &&
           m->events[skip].item.mod_revision < e->next) {
        skip++;
    }
    while (skip < m->events_count && e->arrived < e->delivered &&
           m->events[skip].item.mod_revision == e->next) {
        e->arrived++;
        skip++;
    }
    if (skip == m->events_count) {
        return;
    }
    for (size_t i = skip; i < m->events_count; i++) {
        const int64_t revision = m->events[i].item.mod_revision;
        e->delivered = revision == e->next ? e->delivered + 1 : 1;
        e->next = revision;
    }
    if (!kv_watch_is_midway(e->watch, m->events, m->events_count, m->header)) {
        e->next++;
        e->delivered = 0;
    }
    e->arrived = e->delivered;
    e->from_now = false;
    /* May free it. */
    e->watch->on_events(e->watch, m->events + skip, m->events_count - skip,
                        m->header);
}

static void take(struct client *c, const struct message_watch *m)
{
    client_saw(c, &m->header);
    if (m->created) {
        created(c, m);
        return;
    }
    struct watch_entry *e = find(c, m->id);
    if (e == NULL) {
        return; /* unwatched meanwhile */
    }
    take_stamp(e, m);
    if (m->events_count > 0) {
        take_events(e, m);
    } else if (m->canceled) {
        canceled(c, e, m);
    } else if (m->header.revision >= e->next) {
        e->next = m->header.revision + 1; /* progress */
        if (e->on_progress != NULL) {
            e->on_progress(e->watch, m->header.revision);
        }
    }
}

static void hold(struct client *c, struct bytes message)
{
    struct watch_held *h = xcalloc(1, sizeof *h);
    buf_append(&h->message, message);
    c->held_size += message.size;
    list_push(&c->held, &h->link);
    if (c->held_size > HELD_SIZE_MAX) {
        break_stream(c); /* to be asked for again, when there is room */
    }
}

static void message_came(struct grpc_client_call *call, struct bytes message)
{
    struct client *c = container_of(call, struct client, watch_call);
    struct arena arena = {0};
    struct message_watch m;
    if (message_read_watch(&arena, message, &m) != ST_OK) {
        break_stream(c);
    } else if (!list_is_empty(&c->held) || must_wait(c, &m)) {
        hold(c, message);
    } else {
        take(c, &m);
    }
    arena_fini(&arena);
}

bool watches_deliver(struct client *c)
{
    bool any = false;
    while (!list_is_empty(&c->held)) {
        struct watch_held *h =
            container_of(c->held.next, struct watch_held, link);
        struct arena arena = {0};
        struct message_watch m;
        must(message_read_watch(&arena, buf_bytes(&h->message), &m) == ST_OK);
        const bool waits = must_wait(c, &m);
        if (!waits) {
            list_remove(&h->link);
            c->held_size -= h->message.size;
            take(c, &m); /* may clear the others */
            buf_fini(&h->message);
            free(h);
            any = true;
        }
        arena_fini(&arena);
        if (waits) {
            break;
        }
    }
    struct list *link;
    while ((link = list_pop(&c->watches_ended)) != NULL) {
        struct watch_entry *e = container_of(link, struct watch_entry, link);
        e->watch->state = NULL;
        e->watch->on_end(e->watch, e->why, e->compact_revision);
        free(e);
        any = true;
    }
    return any;
}

/* --- for the owner --- */

static bool is_empty(const struct kv_keys *keys)
{
    const bool open = keys->end.size == 1 && keys->end.data[0] == 0;
    return keys->end.size > 0 && !open &&
           bytes_compare(keys->end, keys->key) <= 0;
}

void client_watch_feed(struct client *c, struct kv_watch *watch,
                       void (*on_progress)(struct kv_watch *watch,
                                           int64_t revision),
                       struct client_stamp *stamp)
{
    must(!c->stopping);
    struct watch_entry *e = xcalloc(1, sizeof *e);
    e->watch = watch;
    e->on_progress = on_progress;
    e->stamp = stamp;
    watch->state = e;
    list_init(&e->link);
    e->next = watch->start_revision;
    if (e->next == 0) {
        e->from_now = true;
        e->next = c->seen > 0 ? c->seen + 1 : 0;
    }
    if (is_empty(&watch->keys)) {
        list_push(&c->watches_idle, &e->link); /* nothing will ever happen */
        return;
    }
    list_push(&c->watches_new, &e->link);
    watches_resume(c);
}

void client_watch(struct kv *kv, struct kv_watch *watch)
{
    client_watch_feed(client_of(kv), watch, NULL, NULL);
}

void client_ask_progress(struct client *c)
{
    if (c->watch_conn != NULL) {
        message_write_progress(grpc_client_begin_message(&c->watch_call));
        grpc_client_end_message(&c->watch_call);
    }
}

void client_hold_events(struct client *c, bool hold)
{
    c->holds = hold ? c->holds + 1 : c->holds - 1;
    client_mark(c);
}

void client_unwatch(struct kv *kv, struct kv_watch *watch)
{
    struct client *c = client_of(kv);
    struct watch_entry *e = watch->state;
    if (e == NULL) {
        return;
    }
    watch->state = NULL;
    switch (e->state) {
    case ENTRY_CREATING:
        e->watch = NULL; /* until its id is known */
        return;
    case ENTRY_ACTIVE:
        hmap_remove(&c->watches, &e->node);
        send_cancel(c, e->id);
        break;
    case ENTRY_NEW:
    case ENTRY_ENDED:
        list_remove(&e->link);
        break;
    }
    free(e);
}

void client_suspend_watches(struct client *c)
{
    c->watches_suspended = true;
    watches_leave(c);
}

void client_release_watches(struct client *c, int64_t compact_revision)
{
    if (!c->watches_suspended) {
        return;
    }
    c->watches_suspended = false;
    if (compact_revision != 0) {
        struct list *link;
        while ((link = list_pop(&c->watches_new)) != NULL) {
            end(c, container_of(link, struct watch_entry, link), ST_COMPACTED,
                compact_revision);
        }
        (void)watches_deliver(c);
    }
    watches_resume(c);
}

void watches_stop(struct client *c)
{
    watches_leave(c);
    list_splice(&c->watches_new, &c->watches_idle);
    struct list *link;
    while ((link = list_pop(&c->watches_new)) != NULL) {
        end(c, container_of(link, struct watch_entry, link), ST_STOPPED, 0);
    }
    (void)watches_deliver(c);
    hmap_fini(&c->watches);
}
