/* Declarations shared by the cache's files. */
#ifndef CLIENT_CACHE_INTERNAL_H
#define CLIENT_CACHE_INTERNAL_H

#include "client/cache/cache.h"
#include "client/cache/writer.h"
#include "client/mirror/internal.h"

/* The last version of one key in a batch. */
struct cache_change {
    struct omap_node node;
    struct kv_item *item; /* NULL if the key was deleted */
    /* The mirror already has this version of the key, but has evicted its
     * value. The batch only fetches that value again. */
    bool is_refill;
};

/* Changes that the mirror has received and not applied yet. */
struct cache_batch {
    struct arena arena;
    struct kv_event *events;
    size_t events_count, events_capacity;
    struct kv_header header;
    /* The revision of the watch's progress notification after these events, or
     * 0 if there was none. */
    int64_t progress;
    /* The batch comes from reading all keys again, not from the watch. Its
     * changes are then in mirror.difference, and it has no events. */
    bool is_load;

    struct omap changes;
    int64_t revision; /* the mirror's revision after this batch */
    uint64_t size;    /* the state's size after this batch */
    struct omap_node *next_fetch;
    bool is_sent; /* the batch was passed to the writer */
};

struct cache {
    struct mirror_gate gate;
    struct mirror *mirror;
    struct cache_options options;
    struct loop_hook hook;
    struct loop_timer *timer;

    /* Fields of batch.c. The batch `open` collects new changes, while `busy` is
     * being fetched and saved. */
    struct cache_batch *open, *busy;
    struct list fetches;
    size_t fetches_count;
    bool holds_events;
    /* The size of the mirror's state: the sum of cache_size_of(). */
    uint64_t size;
    bool is_complete; /* the mirror has every value */

    /* The following fields are maintained by cache.c. */
    struct cache_writer writer;
    bool is_erasing; /* the writer's last request was to erase */
    bool may_exist;  /* the cache file may exist */
    bool is_saved;   /* the cache file holds the mirror's state */
    /* After a failed write: the time of the retry, and the next back-off. */
    int64_t retry_ns, retry_pause_ns;
    struct fault error; /* why writing fails; "": no failure */

    /* The following fields are maintained by contact.c. */
    struct kv_range probe;
    bool is_probing;
    int64_t probed_ns, ticked_ns;
    /* When the first probe since the last successful read was sent, or 0. */
    int64_t unanswered_ns;
    /* Unix time of the last successful read, or of startup. */
    int64_t contact_ns;
};

#define CACHE_TOO_LARGE_TEXT                                                   \
    "the prefix has %llu bytes, more than cache_max=%llu, so it is not "       \
    "cached; raise cache_max, or mount a smaller prefix"

/* Returns how many bytes the item counts towards cache_options.size_max.
 * Attributes are not counted, because with stock etcd they change without an
 * event. */
static inline uint64_t cache_size_of(const struct kv_item *item)
{
    return 128 + item->key.size + item->value_size;
}

/* Returns the entry as the cluster sent it, with its value if that is
 * cached. */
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
/* Returns true if the cache file is missing or outdated and may be written now,
 * so that a write is due even without new changes. */
bool cache_file_is_due(const struct cache *c);
/* Starts writing the state that results from batch `b` to the cache file.
 * Erases the file instead if `b` is NULL or the state may not be written.
 * Returns true if the caller must wait for c->writer to finish a request. */
bool cache_save(struct cache *c, const struct cache_batch *b);

/* --- contact.c --- */
void cache_on_response(struct mirror_gate *gate, enum status st);
void cache_check_contact(void *cache); /* timer callback */

#endif
