/* Declarations shared by the cache's files. */
#ifndef CLIENT_CACHE_INTERNAL_H
#define CLIENT_CACHE_INTERNAL_H

#include "client/cache/cache.h"
#include "client/cache/writer.h"
#include "client/mirror/internal.h"

/* The last version of one key in a batch. */
struct cache_change {
    struct omap_node node;
    struct kv_item *item; /* NULL: deleted */
    bool is_refill;       /* the mirror has this version, but not its value */
};

/* Changes that the mirror has received and not applied yet. */
struct cache_batch {
    struct arena arena;
    struct kv_event *events;
    size_t events_count, events_capacity;
    struct kv_header header;
    int64_t progress; /* of the feed, after the events; 0: none */
    bool is_load;     /* it stands for mirror.difference, and has no events */

    struct omap changes;
    int64_t revision; /* of the state after the batch */
    uint64_t size;    /* of that state */
    struct omap_node *next_fetch;
    bool is_sent; /* to the writer */
};

struct cache {
    struct mirror_gate gate;
    struct mirror *mirror;
    struct cache_options options;
    struct loop_hook hook;
    struct loop_timer *timer;

    /* batch.c */
    struct cache_batch *open, *busy; /* `open` collects new changes; `busy` is
                                        being fetched and saved */
    struct list fetches;
    size_t fetches_count;
    bool holds_events;
    uint64_t size;    /* of the mirror's state, as cache_size_of() counts */
    bool is_complete; /* the mirror has every value */

    /* cache.c */
    struct cache_writer writer;
    bool is_erasing; /* the writer's last request was to erase */
    bool may_exist;  /* the file may exist */
    bool is_saved;   /* the file has the mirror's state */
    int64_t retry_ns, retry_pause_ns; /* after a failure of the disk */
    struct fault error;               /* that failure; "": none */

    /* contact.c */
    struct kv_range probe;
    bool is_probing;
    int64_t probed_ns, ticked_ns;
    int64_t
        unanswered_ns;  /* when the first unanswered probe was sent; 0: none */
    int64_t contact_ns; /* Unix time */
};

#define CACHE_TOO_LARGE_TEXT                                                   \
    "the prefix has %llu bytes, more than cache_max=%llu, so it is not "       \
    "cached; raise cache_max, or mount a smaller prefix"

/* An item's share of cache_options.size_max.  Attributes do not count: on a
 * plain store they change without an event. */
static inline uint64_t cache_size_of(const struct kv_item *item)
{
    return 128 + item->key.size + item->value_size;
}

/* The item as the cluster sent it, with the value if the mirror has that. */
static inline struct kv_item cache_item_of(const struct mirror_entry *e)
{
    struct kv_item item = mirror_item(e);
    item.ino = e->ino;
    item.value = mirror_has_value(e) ? payload_bytes(e->value) : BYTES_NONE;
    return item;
}

/* --- batch.c --- */
void cache_batches_init(struct cache *c);
/* A loop hook that advances the current batch, if possible. */
bool cache_advance(void *cache);

/* --- cache.c --- */
void cache_log(const struct cache *c, bool is_warning, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Whether the file must be written even if nothing changes. */
bool cache_file_is_due(const struct cache *c);
/* Starts writing the state after the batch to the file, or erasing the file.
 * Returns false if there is nothing to wait for. */
bool cache_save(struct cache *c, const struct cache_batch *b);

/* --- contact.c --- */
void cache_on_response(struct mirror_gate *gate, enum status st);
void cache_check_contact(void *cache); /* a timer */

#endif
