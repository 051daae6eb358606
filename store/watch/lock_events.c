/* A watcher receives either all lock records of a file or none
 * (lib/kv/locks.h). */

#include "store/watch/lock_events.h"

#include "lib/kv/locks.h"

/* `revision` and the one before it may already be compacted. They can still be
 * read, because their rows are kept until their events are delivered
 * (store-S9). */
enum status lock_change_read(const struct store *s, struct arena *a,
                             struct bytes key, int64_t revision,
                             struct lock_change *ret)
{
    uint8_t end[KV_LOCK_FILE_SIZE];
    const int64_t newest = s->state.numbers.revision;
    struct kv_range_spec spec = {.keys = kv_lock_file_keys(key, end),
                                 .revision = revision - 1};
    *ret = (struct lock_change){.is_read = true};
    const enum status st =
        range_run(s, &spec, newest, a, true, &ret->before, NULL);
    spec.revision = revision;
    return st == ST_OK ? range_run(s, &spec, newest, a, true, &ret->after, NULL)
                       : st;
}

bool lock_records_are_in(const struct kv_range_result *records,
                         const struct kv_keys *scope)
{
    for (size_t i = 0; i < records->items_count; i++) {
        if (kv_lock_is_in(records->items[i].value, scope)) {
            return true;
        }
    }
    return false;
}

struct kv_event lock_event_of(const struct kv_item *record, int64_t revision,
                              bool is_visible)
{
    struct kv_event e = {.type = is_visible ? KV_EVENT_PUT : KV_EVENT_DELETE};
    e.item = is_visible ? *record : (struct kv_item){.key = record->key};
    e.item.mod_revision = revision;
    return e;
}
