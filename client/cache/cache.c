/* Reads the cache file at startup, and keeps it equal to the mirror's state. If
 * the file cannot be updated, it is erased, because the mount would otherwise
 * serve an older state after a restart. */

#include <stdarg.h>
#include <stdio.h>

#include "client/cache/internal.h"
#include "client/cache/record.h"
#include "client/client.h"
#include "lib/base/clock.h"
#include "lib/base/codec.h"
#include "lib/kv/locks.h"

#define RETRY_NS_MIN (1000 * MS_NS)
#define RETRY_NS_MAX (60000 * MS_NS)
#define FAILED_TEXT                                                            \
    "cannot write to cache_dir: %s; the mount will retry; until a retry "      \
    "succeeds, the mount cannot start without the cluster"

void cache_log(const struct cache *c, bool is_warning, const char *format, ...)
{
    char text[1024];
    va_list list;
    va_start(list, format);
    (void)vsnprintf(text, sizeof text, format, list);
    va_end(list);
    c->options.log(is_warning, text);
}

/* --- writing and erasing the cache file --- */

static bool may_write(const struct cache *c, uint64_t size)
{
    return c->options.directory >= 0 && !c->gate.is_refused &&
           size <= c->options.size_max && loop_now_ns() >= c->retry_ns;
}

bool cache_file_is_due(const struct cache *c)
{
    return !c->is_saved && mirror_is_loaded(c->mirror) && may_write(c, c->size);
}

static void written(struct cache_writer *w, const char *error)
{
    struct cache *c = container_of(w, struct cache, writer);
    loop_hook_want(&c->hook);
    if (error == NULL) {
        c->may_exist &= !c->is_erasing;
        if (c->is_saved && c->error.text[0] != '\0') {
            cache_log(c, false,
                      "writing to cache_dir works again, and the mount's "
                      "on-disk cache is up to date");
            c->error.text[0] = '\0';
            c->retry_pause_ns = RETRY_NS_MIN;
        }
        return;
    }
    if (c->error.text[0] == '\0') {
        cache_log(c, true, FAILED_TEXT, error);
    }
    (void)snprintf(c->error.text, sizeof c->error.text, "%s", error);
    c->may_exist = c->is_saved = false;
    c->retry_ns = loop_now_ns() + c->retry_pause_ns;
    c->retry_pause_ns *= c->retry_pause_ns < RETRY_NS_MAX / 2 ? 2 : 1;
}

static void add_row(struct buf *to, struct buf *scratch, struct bytes key,
                    const struct kv_item *item)
{
    buf_clear(scratch);
    if (item != NULL) {
        cache_write_item(scratch, item);
    }
    write_sized(to, key);
    write_sized(to, buf_bytes(scratch));
}

static void write_request(struct cache *c, const struct cache_batch *b)
{
    const struct mirror *m = c->mirror;
    struct buf *to = cache_writer_begin(
        &c->writer, c->is_saved ? CACHE_UPDATE : CACHE_REPLACE);
    scoped_buf scratch = {0};
    cache_write_head(&scratch,
                     &(struct cache_head){.owner = c->options.owner,
                                          .endpoints = c->options.endpoints,
                                          .cluster_id = m->header.cluster_id,
                                          .revision = b->revision,
                                          .plain = m->plain});
    write_sized(to, buf_bytes(&scratch));
    for (struct omap_node *node = omap_first(&m->keys.entries);
         node != NULL && !c->is_saved; node = omap_next(node)) {
        if (!kv_is_lock(node->key) &&
            omap_find(&b->changes, node->key) == NULL) {
            const struct kv_item item =
                cache_item_of(container_of(node, struct mirror_entry, node));
            add_row(to, &scratch, node->key, &item);
        }
    }
    for (struct omap_node *node = omap_first(&b->changes); node != NULL;
         node = omap_next(node)) {
        add_row(to, &scratch, node->key,
                container_of(node, struct cache_change, node)->item);
    }
}

bool cache_save(struct cache *c, const struct cache_batch *b)
{
    c->is_erasing = b == NULL || !may_write(c, b->size);
    if (c->is_erasing) {
        c->is_saved = false;
        if (!c->may_exist) {
            return false;
        }
        (void)cache_writer_begin(&c->writer, CACHE_ERASE);
    } else if (c->is_saved && b->changes.count == 0 && !b->is_load) {
        return false;
    } else {
        write_request(c, b);
        c->may_exist = c->is_saved = true;
    }
    if (!cache_writer_submit(&c->writer)) {
        written(&c->writer, "cannot start a process");
    }
    return c->writer.is_busy;
}

void cache_refuse(struct cache *c)
{
    if (client_reach(c->mirror->options.client, NULL) ==
        CLIENT_UNTRUSTED_SERVER) {
        /* The client refused the server's certificate. Any host can present a
         * bad certificate, so this does not show that the user has lost access,
         * and the cache is kept. */
        return;
    }
    if (c->options.awaits_renewal != NULL &&
        c->options.awaits_renewal(c->options.arg)) {
        return;
    }
    if (cache_has_state(c)) {
        cache_log(c, true,
                  "the cluster has refused this mount's user, so the mount "
                  "discarded its cached files; check the user's password, "
                  "certificate and roles");
    }
    c->gate.is_refused = true;
    c->gate.unreachable_since_ns = 0;
    loop_hook_want(&c->hook);
}

/* --- reading the cache file --- */

/* Removes the first element from a comma-separated list, and returns it. */
static struct bytes next_endpoint(struct bytes *list)
{
    const uint8_t *comma = memchr(list->data, ',', list->size);
    const struct bytes first = {
        list->data, comma != NULL ? (size_t)(comma - list->data) : list->size};
    *list = bytes_after(*list, first.size + (comma != NULL));
    return first;
}

static bool share_endpoint(struct bytes one, struct bytes other)
{
    while (one.size > 0) {
        const struct bytes endpoint = next_endpoint(&one);
        for (struct bytes rest = other; rest.size > 0;) {
            if (bytes_equal(next_endpoint(&rest), endpoint) &&
                endpoint.size > 0) {
                return true;
            }
        }
    }
    return false;
}

/* Loads the saved state into the mirror. Returns NULL, or the reason why it
 * cannot be used. */
static const char *restore(struct cache *c, struct bytes state)
{
    struct mirror *m = c->mirror;
    struct reader r = reader_of(state);
    struct cache_head head;
    struct kv_item item;
    uint64_t size = 0;
    if (!cache_read_head(read_sized(&r), &head)) {
        return "it has an unknown format";
    }
    if (!bytes_equal(head.owner, c->options.owner)) {
        return "the cache was saved by a mount with a different user or key "
               "prefix";
    }
    if (!c->options.is_owner_unique &&
        !share_endpoint(head.endpoints, c->options.endpoints)) {
        return "the cache was saved by a mount that connected to different "
               "endpoints";
    }
    m->plain = head.plain;
    for (struct reader check = r; check.left.size > 0;) {
        if (!cache_read_item(read_sized(&check), &item) ||
            kv_is_lock(item.key) ||
            !keys_contain(&m->options.keys[0], item.key)) {
            return "the file is damaged";
        }
        size += cache_size_of(&item);
    }
    if (size > c->options.size_max) {
        return "it is larger than cache_max";
    }
    const int64_t now_ns = clock_ns(CLOCK_REALTIME);
    while (r.left.size > 0 && cache_read_item(read_sized(&r), &item)) {
        (void)mirror_put(m, &item, NULL, now_ns);
    }
    c->size = size;
    c->is_saved = true;
    m->header.cluster_id = head.cluster_id;
    mirror_resume_from(m, head.revision);
    return NULL;
}

static void read_file(struct cache *c)
{
    scoped_buf state = {0};
    struct fault fault;
    const char *why = NULL;
    if (cache_writer_read(&c->writer, &state, &fault) != ST_OK) {
        why = fault.text;
    } else if (state.size > 0) {
        why = restore(c, buf_bytes(&state));
    }
    if (why != NULL) {
        cache_writer_end(&c->writer, true);
        cache_log(c, true,
                  "discarded the cache in cache_dir: %s; the mount will "
                  "rebuild the cache once it reaches the cluster",
                  why);
    }
    c->may_exist = c->is_saved;
}

/* --- creation and shutdown --- */

struct cache *cache_new(struct mirror *m, const struct cache_options *options)
{
    struct cache *c = xcalloc(1, sizeof *c);
    c->mirror = m;
    c->options = *options;
    c->writer = (struct cache_writer){.loop = m->loop,
                                      .directory = options->directory,
                                      .size_max = options->size_max,
                                      .done = written};
    c->retry_pause_ns = RETRY_NS_MIN;
    c->contact_ns = clock_ns(CLOCK_REALTIME);
    m->keys.keeps_all = c->is_complete = true;
    cache_batches_init(c);
    c->gate.on_response = cache_on_response;
    m->gate = &c->gate;
    c->hook = (struct loop_hook){.run = cache_advance, .arg = c};
    loop_hook_add(m->loop, &c->hook);
    if (options->directory >= 0) {
        read_file(c);
    }
    c->timer = loop_timer_new(m->loop, cache_check_contact, c);
    cache_check_contact(c);
    return c;
}

void cache_free(struct cache *c)
{
    if (c == NULL) {
        return;
    }
    c->mirror->gate = NULL;
    cache_writer_end(&c->writer, c->gate.is_refused && c->may_exist);
    loop_hook_remove(&c->hook);
    loop_timer_free(c->timer);
    free(c);
}

bool cache_has_state(const struct cache *c)
{
    return mirror_has_last_known(c->mirror);
}

bool cache_is_stale(const struct cache *c)
{
    return mirror_is_stale(c->mirror);
}

void cache_warnings(const struct cache *c, struct buf *to)
{
    char line[1024] = "";
    if (c->size > c->options.size_max) {
        (void)snprintf(line, sizeof line, "warning: " CACHE_TOO_LARGE_TEXT "\n",
                       (unsigned long long)c->size,
                       (unsigned long long)c->options.size_max);
    } else if (c->error.text[0] != '\0') {
        (void)snprintf(line, sizeof line, "warning: " FAILED_TEXT "\n",
                       c->error.text);
    }
    buf_append(to, bytes_of(line));
}
