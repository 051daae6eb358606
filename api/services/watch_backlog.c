#include "api/services/watch_backlog.h"

#include <stdlib.h>

#include "lib/base/must.h"
#include "lib/kv/links.h"

/* Events need a backlog if their hard links have more bytes than this. */
#define DIRECT_MAX ((size_t)4 << 20)
/* The JSON gateway converts each response as a whole, in memory. */
#define GATEWAY_MAX ((size_t)128 << 20)

/* Either one event of a response, or some of its other fields. */
struct part {
    struct list link;
    size_t message_size; /* 0 unless the part begins a response */
    const struct kv_event *event;
    struct bytes fields;
};

struct value {
    struct omap_node node;
    struct bytes original, copy;
};

static size_t linked_size(const struct kv_item *item)
{
    return item != NULL && kv_item_link(item).count > 1 ? item->value.size : 0;
}

bool watch_backlog_is_needed(const struct kv_event *events, size_t count)
{
    size_t size = 0;
    for (size_t i = 0; count > 1 && i < count; i++) {
        size += linked_size(&events[i].item) + linked_size(events[i].prev);
    }
    return size > DIRECT_MAX;
}

struct watch_backlog *watch_backlog_new(struct grpc_call *grpc)
{
    struct watch_backlog *b = xcalloc(1, sizeof *b);
    b->grpc = grpc;
    list_init(&b->parts);
    return b;
}

void watch_backlog_free(struct watch_backlog *b)
{
    if (b != NULL) {
        arena_fini(&b->arena);
        free(b);
    }
}

static struct bytes copy_bytes(struct watch_backlog *b, struct bytes original)
{
    b->size += original.size;
    return arena_copy(&b->arena, original);
}

/* The store gives the events of all names the same memory for their value. */
static struct bytes copy_value(struct watch_backlog *b, struct bytes original)
{
    struct value *v = arena_get_zeroed(&b->arena, sizeof *v);
    v->original = original;
    v->node.key = (struct bytes){(uint8_t *)&v->original, sizeof v->original};
    struct omap_node *known = omap_insert(&b->values, &v->node);
    v->copy = known != NULL ? container_of(known, struct value, node)->copy
                            : copy_bytes(b, original);
    return v->copy;
}

/* Copies the fields that etcd's KeyValue has. */
static struct kv_item copy_item(struct watch_backlog *b,
                                const struct kv_item *item)
{
    return (struct kv_item){.key = copy_bytes(b, item->key),
                            .value = copy_value(b, item->value),
                            .create_revision = item->create_revision,
                            .mod_revision = item->mod_revision,
                            .version = item->version,
                            .lease = item->lease};
}

static const struct kv_event *copy_event(struct watch_backlog *b,
                                         const struct kv_event *e)
{
    struct kv_event *copy = arena_get(&b->arena, sizeof *copy);
    *copy = (struct kv_event){.type = e->type, .item = copy_item(b, &e->item)};
    if (e->prev != NULL) {
        struct kv_item *prev = arena_get(&b->arena, sizeof *prev);
        *prev = copy_item(b, e->prev);
        copy->prev = prev;
    }
    return copy;
}

static struct part *add_part(struct watch_backlog *b, struct bytes fields)
{
    struct part *p = arena_get_zeroed(&b->arena, sizeof *p);
    p->fields = copy_bytes(b, fields);
    list_init(&p->link);
    list_push(&b->parts, &p->link);
    return p;
}

void watch_backlog_add(struct watch_backlog *b,
                       const struct kv_watch_response *r, struct bytes more)
{
    struct buf head = {.size = 0}, tail = {.size = 0};
    struct kv_watch_response without_events = *r;
    without_events.events_count = 0;
    without_events.extended = false;
    kv_response_watch(&head, &without_events);
    kv_response_watch_extras(&tail, r);
    buf_append(&tail, more);
    const size_t size = kv_response_watch_size(r) + tail.size;
    const bool is_limited = r->events_count > 1 && grpc_call_is_local(b->grpc);
    if (size > (is_limited ? GATEWAY_MAX : API_MESSAGE_MAX)) {
        watch_backlog_end(
            b, API_ERROR(GRPC_RESOURCE_EXHAUSTED,
                         "keelfs: the events of one revision are too "
                         "large for a response; watch with fragments"));
    }
    if (b->end.code == GRPC_OK) {
        add_part(b, buf_bytes(&head))->message_size = size;
        for (size_t i = 0; i < r->events_count; i++) {
            add_part(b, BYTES_NONE)->event = copy_event(b, &r->events[i]);
        }
        if (tail.size > 0) {
            (void)add_part(b, buf_bytes(&tail));
        }
    }
    buf_fini(&head);
    buf_fini(&tail);
}

void watch_backlog_end(struct watch_backlog *b, struct api_error why)
{
    if (b->end.code == GRPC_OK) {
        const size_t size = strlen(why.text) + 1;
        b->end = why;
        b->end.text = memcpy(arena_get(&b->arena, size), why.text, size);
    }
}

bool watch_backlog_send(struct watch_backlog *b)
{
    bool accepts_more = true;
    while (accepts_more && !list_is_empty(&b->parts)) {
        const struct part *p =
            container_of(list_pop(&b->parts), struct part, link);
        if (p->message_size > 0) {
            grpc_begin_pieces(b->grpc, p->message_size);
        }
        struct buf *piece = grpc_begin_message(b->grpc);
        if (p->event != NULL) {
            kv_response_event(piece, p->event);
        } else {
            buf_append(piece, p->fields);
        }
        grpc_call_set_held(b->grpc, list_is_empty(&b->parts) ? 0 : b->size);
        accepts_more = grpc_end_message(b->grpc);
    }
    return accepts_more;
}
