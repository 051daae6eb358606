#include "admin/status/deployment_view.h"

#include "lib/base/json_writer.h"
#include "lib/base/text.h"
#include "lib/kv/author.h"
#include "lib/proto/wire.h"

static void add_author(struct json_writer *w, struct bytes author)
{
    scoped_buf text = {0};
    kv_author_text(author, &text);
    json_add_text(w, "author", buf_bytes(&text));
}

static enum status read_keys(void *arg, struct kv_range_spec spec,
                             struct arena *arena, struct inventory_keys *ret,
                             struct fault *reterr)
{
    const struct view_reader *from = arg;
    struct kv_range_result r;
    int64_t revision = 0;
    (void)reterr;
    spec.value_max = spec.keys.end.size == 0 ? VIEW_VALUE_MAX : 0;
    const enum status st = from->range(from->arg, spec, &r, &revision);
    struct kv_item *items = arena_new(arena, r.items_count + 1, sizeof *items);
    for (size_t i = 0; i < r.items_count; i++) {
        items[i] = r.items[i];
        items[i].key = arena_copy(arena, items[i].key);
        items[i].value = arena_copy(arena, items[i].value);
        items[i].author = arena_copy(arena, items[i].author);
        items[i].attrs = BYTES_NONE;
    }
    *ret = (struct inventory_keys){items, r.items_count, r.more, revision};
    return st;
}

static void open_release(struct json_writer *w, const char *name,
                         const char *id, const struct kv_item *item)
{
    json_open_object(w, name);
    json_add_optional(w, "id", id);
    json_add_int(w, "time", item->mtime_ns);
    add_author(w, item->author);
}

static void add_pointer(struct json_writer *w, const char *name,
                        const struct deployment_pointer *p)
{
    if (p->item != NULL) {
        open_release(w, name, p->id, p->item);
        json_close(w);
    }
}

static void add_machine(struct json_writer *w, const struct deployment *d,
                        size_t index)
{
    const struct fleet_machine *m = &d->fleet.machines[index];
    json_open_object(w, NULL);
    json_add_optional(w, "name", m->name);
    json_add_optional(w, "release", m->report.release);
    json_add_optional(w, "condition", deployment_condition(d, index));
    scoped_buf text = {0};
    buf_printf(&text, "%s%s", deployment_condition(d, index),
               deployment_may_be_outdated(d, index) ? ", as last reported"
                                                    : "");
    json_add_optional(w, "text", buf_text(&text));
    json_add_int(w, "time", m->time_ns);
    json_add_optional(w, "error", m->report.error);
    json_add_optional(w, "unhealthy", m->report.unhealthy);
    json_add_optional(w, "drift", m->report.drift);
    json_close(w);
}

static void add_deployment(struct json_writer *w, const struct deployment *d)
{
    add_pointer(w, "stable", &d->stable);
    add_pointer(w, "trial", &d->trial);
    add_pointer(w, "failed", &d->failed);
    json_add_optional(w, "failure", d->failure);
    json_add_optional(w, "failed_message", d->failed_message);
    json_open_array(w, "earlier_failures");
    for (size_t i = 0; i < d->earlier_count; i++) {
        const struct deployment_failure *f = &d->earlier[i];
        open_release(w, NULL, f->release.id, f->release.item);
        json_add_optional(w, "message", f->message);
        json_add_optional(w, "error", f->error);
        json_close(w);
    }
    json_close(w);
    json_add_uint(w, "machines_on_trial", d->machines_on_trial);
    json_open_array(w, "releases");
    for (size_t i = 0; i < d->releases_count; i++) {
        const struct stored_release *r = &d->releases[i];
        open_release(w, NULL, r->id, r->item);
        json_add_uint(w, "bytes", r->item->value_size);
        json_add_bool(w, "deployed", r->item->version > 1);
        json_add_optional(w, "message", d->messages[i]);
        json_close(w);
    }
    json_close(w);
    json_open_array(w, "machines");
    for (size_t i = 0; i < d->fleet.count; i++) {
        add_machine(w, d, i);
    }
}

enum status deployment_view_read(struct view_reader from, const char *service,
                                 struct deployment *ret)
{
    return deployment_read((struct inventory){service, read_keys, &from}, ret,
                           NULL);
}

void deployment_view_write(const struct deployment *d, struct buf *to)
{
    scoped_buf json = {0};
    struct json_writer w = {.to = &json};
    add_deployment(&w, d);
    json_finish(&w);
    wire_add_bytes(to, 1, buf_bytes(&json));
}
