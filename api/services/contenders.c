#include "api/services/contenders.h"

#include <stdlib.h>

#define KEYS_MIN  8 /* fewer keys are cheaper to read */
#define KEYS_MAX  100000
#define BYTES_MAX ((size_t)32 << 20) /* for all queues of a member */

struct entry {
    struct hmap_node by_key;
    struct list link;
    struct list waiters; /* for the deletion of this key */
    int64_t create_revision;
    struct bytes key; /* its bytes follow this struct */
};

struct contenders {
    struct hmap_node by_prefix;
    struct api *api;
    enum { LOADING, FOLLOWING, ENDED } state;
    size_t references;
    int64_t revision;
    struct hmap by_key;
    struct list entries; /* by create revision, then by key */
    struct list early;   /* waiters whose keys are newer than `revision` */
    struct buf prefix, end;
    struct kv_range load;
    struct kv_watch watch;
};

static struct entry *entry_at(struct list *at)
{
    return container_of(at, struct entry, link);
}

/* Users choose the keys, so the hash is seeded with an address. */
static uint64_t hash_of(const struct api *a, struct bytes key)
{
    return hash_bytes(key, (uintptr_t)a);
}

static struct entry *find(const struct contenders *q, struct bytes key)
{
    struct hmap_node *at = hmap_first(&q->by_key, hash_of(q->api, key));
    while (at != NULL &&
           !bytes_equal(container_of(at, struct entry, by_key)->key, key)) {
        at = hmap_next(at);
    }
    return at == NULL ? NULL : container_of(at, struct entry, by_key);
}

/* Returns false if the queues have no memory left. */
static bool add(struct contenders *q, const struct kv_item *item)
{
    struct entry *e = xmalloc(sizeof *e + item->key.size);
    memcpy(e + 1, item->key.data, item->key.size);
    e->key = (struct bytes){(const uint8_t *)(e + 1), item->key.size};
    e->create_revision = item->create_revision;
    list_init(&e->waiters);
    struct list *at = q->entries.prev;
    while (at != &q->entries &&
           entry_at(at)->create_revision == e->create_revision &&
           bytes_compare(entry_at(at)->key, e->key) > 0) {
        at = at->prev;
    }
    list_insert_before(at->next, &e->link);
    hmap_insert(&q->by_key, &e->by_key, hash_of(q->api, e->key));
    q->api->contenders_bytes += sizeof *e + e->key.size;
    return q->api->contenders_bytes <= BYTES_MAX;
}

static void drop(struct contenders *q, struct entry *e, struct list *woken)
{
    list_splice(woken, &e->waiters);
    list_remove(&e->link);
    hmap_remove(&q->by_key, &e->by_key);
    q->api->contenders_bytes -= sizeof *e + e->key.size;
    free(e);
}

/* This may free the queue. */
static void wake_all(struct list *woken)
{
    for (struct list *at; (at = list_pop(woken)) != NULL;) {
        struct contender *who = container_of(at, struct contender, link);
        who->wake(who);
    }
}

/* Ends the queue, and moves its waiters to `woken`. */
static void end(struct contenders *q, struct list *woken)
{
    if (q->state == FOLLOWING) {
        kv_unwatch(q->api->kv, &q->watch);
    }
    q->state = ENDED;
    hmap_remove(&q->api->contenders, &q->by_prefix);
    list_each_safe (at, &q->entries) {
        drop(q, entry_at(at), woken);
    }
    hmap_fini(&q->by_key);
    list_splice(woken, &q->early);
}

static void release(struct contenders *q)
{
    struct list none = {&none, &none};
    if (--q->references > 0) {
        return;
    }
    if (q->state != ENDED) {
        end(q, &none);
    }
    buf_fini(&q->prefix);
    buf_fini(&q->end);
    free(q);
}

static void on_events(struct kv_watch *watch, const struct kv_event *events,
                      size_t count, struct kv_header header)
{
    struct contenders *q = container_of(watch, struct contenders, watch);
    struct list woken = {&woken, &woken}, early = {&early, &early};
    (void)header;
    for (size_t i = 0; i < count && q->state == FOLLOWING; i++) {
        const struct kv_item *item = &events[i].item;
        const bool is_put = events[i].type == KV_EVENT_PUT;
        struct entry *e = find(q, item->key);
        q->revision = item->mod_revision;
        if (e != NULL &&
            (!is_put || e->create_revision != item->create_revision)) {
            drop(q, e, &woken);
            e = NULL;
        }
        if (e == NULL && is_put && !add(q, item)) {
            end(q, &woken);
        }
    }
    list_splice(&early, &q->early);
    for (struct list *at; (at = list_pop(&early)) != NULL;) {
        if (contenders_wait(container_of(at, struct contender, link)) !=
            CONTENDER_WAITING) {
            list_push(&woken, at);
        }
    }
    wake_all(&woken);
}

static void on_end(struct kv_watch *watch, enum status why,
                   int64_t compact_revision)
{
    struct contenders *q = container_of(watch, struct contenders, watch);
    struct list woken = {&woken, &woken};
    (void)why;
    (void)compact_revision;
    q->state = ENDED; /* there is no watch to cancel */
    end(q, &woken);
    wake_all(&woken);
}

static void loaded(struct kv_call *call)
{
    struct contenders *q = container_of(call, struct contenders, load.call);
    struct list none = {&none, &none};
    bool is_whole = call->status == ST_OK;
    q->api->held--;
    for (size_t i = 0; is_whole && i < q->load.result.items_count; i++) {
        is_whole = add(q, &q->load.result.items[i]);
    }
    if (is_whole) {
        q->state = FOLLOWING;
        q->revision = call->header.revision;
        q->watch = (struct kv_watch){.keys = q->load.spec.keys,
                                     .start_revision = q->revision + 1,
                                     .no_values = true,
                                     .on_events = on_events,
                                     .on_end = on_end};
        kv_watch(q->api->kv, &q->watch);
    } else {
        end(q, &none);
    }
    release(q);
}

static struct contenders *queue_of(struct api *a, struct kv_keys keys,
                                   int64_t count)
{
    const uint64_t hash = hash_of(a, keys.key);
    for (struct hmap_node *at = hmap_first(&a->contenders, hash); at != NULL;
         at = hmap_next(at)) {
        struct contenders *q = container_of(at, struct contenders, by_prefix);
        if (bytes_equal(buf_bytes(&q->prefix), keys.key)) {
            return q;
        }
    }
    if (count < KEYS_MIN || count > KEYS_MAX) {
        return NULL;
    }
    struct contenders *q = xcalloc(1, sizeof *q);
    q->api = a;
    q->references = 1; /* the load's */
    list_init(&q->entries);
    list_init(&q->early);
    buf_append(&q->prefix, keys.key);
    buf_append(&q->end, keys.end);
    hmap_insert(&a->contenders, &q->by_prefix, hash);
    q->load = (struct kv_range){
        .call.done = loaded,
        .spec = {.keys = {buf_bytes(&q->prefix), buf_bytes(&q->end)},
                 .keys_only = true,
                 .serializable = true,
                 .sort_order = KV_SORT_ASCEND,
                 .sort_target = KV_SORT_CREATE}};
    a->held++;
    kv_range(a->kv, &q->load);
    return q;
}

bool contenders_join(struct contender *who, struct api *a, struct kv_keys keys,
                     int64_t count)
{
    if (who->queue == NULL || who->queue->state == ENDED) {
        contenders_leave(who);
        who->queue = queue_of(a, keys, count);
        if (who->queue == NULL) {
            return false;
        }
        who->queue->references++;
        list_init(&who->link);
    }
    return !list_is_empty(&who->queue->entries);
}

void contenders_leave(struct contender *who)
{
    if (who->queue != NULL) {
        list_remove(&who->link);
        release(who->queue);
        who->queue = NULL;
    }
}

enum contender_place contenders_wait(struct contender *who)
{
    struct contenders *q = who->queue;
    if (q == NULL || q->state != FOLLOWING) {
        return CONTENDER_UNKNOWN;
    }
    if (who->create_revision > q->revision) {
        list_push(&q->early, &who->link);
        return CONTENDER_WAITING;
    }
    const struct entry *own = find(q, who->key);
    if (own == NULL || own->create_revision != who->create_revision) {
        return CONTENDER_UNKNOWN;
    }
    for (struct list *at = own->link.prev; at != &q->entries; at = at->prev) {
        if (entry_at(at)->create_revision < who->create_revision) {
            list_push(&entry_at(at)->waiters, &who->link);
            return CONTENDER_WAITING;
        }
    }
    return CONTENDER_FIRST;
}

int64_t contenders_oldest(const struct contender *who, struct buf *key)
{
    if (who->queue == NULL || list_is_empty(&who->queue->entries)) {
        return 0;
    }
    const struct entry *e = entry_at(who->queue->entries.next);
    buf_append(key, e->key);
    return e->create_revision;
}
