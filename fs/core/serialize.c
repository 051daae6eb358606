/* Serializes numbers, byte strings and references for a handover. */

#include "fs/core/serialize.h"

#include <stdlib.h>

#include "fs/core/inode.h"

struct seen {
    struct hmap_node node;
    struct payload *payload; /* held, so that its address is not reused */
    uint64_t number;
};

void fs_carry_fini(struct fs_carry *c)
{
    struct hmap_node *at;
    while ((at = hmap_any(&c->payloads_seen)) != NULL) {
        hmap_remove(&c->payloads_seen, at);
        struct seen *s = container_of(at, struct seen, node);
        payload_drop(s->payload);
        free(s);
    }
    hmap_fini(&c->payloads_seen);
    for (size_t i = 0; i < c->payloads_count; i++) {
        payload_drop(c->payloads[i]);
    }
    free((void *)c->payloads);
}

void fs_carry_u64(struct fs_carry *c, uint64_t *v)
{
    if (c->loads) {
        *v = read_varint(&c->from);
    } else {
        write_varint(c->to, *v);
    }
}

void fs_carry_u32(struct fs_carry *c, uint32_t *v)
{
    uint64_t wide = *v;
    fs_carry_u64(c, &wide);
    *v = (uint32_t)wide;
}

void fs_carry_i64(struct fs_carry *c, int64_t *v)
{
    if (c->loads) {
        *v = read_svarint(&c->from);
    } else {
        write_svarint(c->to, *v);
    }
}

void fs_carry_int(struct fs_carry *c, int *v)
{
    int64_t wide = *v;
    fs_carry_i64(c, &wide);
    *v = (int)wide;
}

void fs_carry_bool(struct fs_carry *c, bool *v)
{
    uint64_t wide = *v ? 1 : 0;
    fs_carry_u64(c, &wide);
    *v = wide != 0;
}

void fs_carry_buf(struct fs_carry *c, struct buf *b)
{
    if (c->loads) {
        buf_clear(b);
        buf_append(b, read_sized(&c->from));
    } else {
        write_sized(c->to, buf_bytes(b));
    }
}

static uint64_t number_of(struct fs_carry *c, struct payload *p)
{
    const uint64_t hash = hash_u64((uint64_t)(uintptr_t)p);
    struct hmap_node *at = hmap_first(&c->payloads_seen, hash);
    for (; at != NULL; at = hmap_next(at)) {
        const struct seen *s = container_of(at, struct seen, node);
        if (s->payload == p) {
            return s->number;
        }
    }
    struct seen *s = xcalloc(1, sizeof *s);
    s->payload = payload_hold(p);
    hmap_insert(&c->payloads_seen, &s->node, hash);
    s->number = c->payloads_seen.count;
    return 0;
}

/* A payload is written only once. The varint is 0 for NULL, 1 if the bytes
 * follow, and otherwise 2 plus the index of an earlier payload. */
void fs_carry_payload(struct fs_carry *c, struct payload **p)
{
    if (!c->loads) {
        const uint64_t number = *p == NULL      ? 0
                                : c->is_journal ? 1
                                                : number_of(c, *p) + 1;
        write_varint(c->to, number);
        if (number == 1) {
            write_sized(c->to, payload_bytes(*p));
        }
        return;
    }
    const uint64_t number = read_varint(&c->from);
    *p = NULL;
    if (number == 1) {
        if (c->payloads_count == c->payloads_capacity) {
            c->payloads_capacity = 2 * c->payloads_capacity + 16;
            c->payloads = (struct payload **)xrealloc(
                (void *)c->payloads,
                c->payloads_capacity * sizeof c->payloads[0]);
        }
        *p = payload_copy_of(read_sized(&c->from));
        c->payloads[c->payloads_count++] = payload_hold(*p);
    } else if (number > 1 && number - 2 < c->payloads_count) {
        *p = payload_hold(c->payloads[number - 2]);
    } else if (number != 0) {
        c->from.failed = true;
    }
}

void fs_carry_timer(struct fs_carry *c, struct fs_timer *timer)
{
    int64_t at = heap_has(&timer->node) ? timer->node.at : INT64_MAX;
    fs_carry_i64(c, &at);
    if (c->loads && at != INT64_MAX) {
        fs_timer_set(c->fs, timer, at);
    }
}

void fs_carry_record(struct fs_carry *c, struct fs_record *r)
{
    CARRY(c, r->number);
    CARRY(c, r->given);
    CARRY(c, r->mode);
    CARRY(c, r->uid);
    CARRY(c, r->gid);
    CARRY(c, r->kind);
    CARRY(c, r->kind_sum);
    CARRY(c, r->device);
    CARRY(c, r->mtime_ns);
    CARRY(c, r->atime_ns);
    CARRY(c, r->sum);
    CARRY(c, r->changed_ns);
}

size_t fs_carry_count(struct fs_carry *c, size_t count)
{
    CARRY(c, count);
    if (c->loads &&
        count > c->from.left.size) { /* an item needs 1 byte or more */
        c->from.failed = true;
        return 0;
    }
    return count;
}

size_t fs_carry_list(struct fs_carry *c, const struct list *l)
{
    size_t count = 0;
    for (const struct list *at = l->next; !c->loads && at != l; at = at->next) {
        count++;
    }
    return fs_carry_count(c, count);
}

void fs_carry_node(struct fs_carry *c, struct fs_node **n)
{
    uint64_t id = c->loads || *n == NULL ? 0 : (*n)->id;
    CARRY(c, id);
    if (c->loads) {
        *n = id == 0 ? NULL : fs_node_numbered(c->fs, id);
        c->from.failed |= id != 0 && *n == NULL;
    }
}

void fs_carry_held(struct fs_carry *c, struct fs_node **n)
{
    fs_carry_node(c, n);
    if (c->loads && *n != NULL) {
        (void)fs_node_hold(*n);
    }
}
