#include "cmd/ctl/top/prefixes.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/hmap.h"
#include "lib/proto/wire.h"

/* Limit for the tracked folders, and for writers; further ones are not counted.
 */
#define COUNT_MAX  10000
#define COLD       0.5
#define COMMON_MAX 256 /* bytes of a writer's prefix */

/* The changes in one folder, or by one writer. */
struct counter {
    struct hmap_node node;
    struct prefix seen;
    double heat; /* count of changes, halved at each sample */
    struct bytes name;
    uint8_t data[]; /* the name, and then a writer's prefix */
};

static struct ranking {
    struct hmap by_name;
    struct counter **all;
    size_t count;
} folders, writers;

static struct {
    struct grpc_client_call call;
    bool open, refused, has_user, has_token;
    char why[320];
} watched;

static struct bytes folder_of(struct bytes key)
{
    const uint8_t *slash =
        key.size > 0 ? memrchr(key.data, '/', key.size) : NULL;
    return (struct bytes){key.data,
                          slash == NULL ? 0 : (size_t)(slash - key.data) + 1};
}

/* Returns NULL if the ranking is full. */
static struct counter *count(struct ranking *r, struct bytes name, size_t extra)
{
    const uint64_t hash = hash_bytes(name, 0);
    struct hmap_node *node = hmap_first(&r->by_name, hash);
    while (node != NULL &&
           !bytes_equal(container_of(node, struct counter, node)->name, name)) {
        node = hmap_next(node);
    }
    if (node == NULL && r->count == COUNT_MAX) {
        return NULL;
    }
    if (node == NULL) {
        struct counter *f = xcalloc(1, sizeof *f + name.size + extra);
        if (name.size > 0) {
            memcpy(f->data, name.data, name.size);
        }
        f->name = f->seen.name = (struct bytes){f->data, name.size};
        r->all = (struct counter **)xrealloc((void *)r->all,
                                             (r->count + 1) * sizeof r->all[0]);
        r->all[r->count++] = f;
        hmap_insert(&r->by_name, &f->node, hash);
        node = &f->node;
    }
    struct counter *f = container_of(node, struct counter, node);
    f->seen.changes++;
    f->heat++;
    return f;
}

static void count_writer(struct bytes author, struct bytes key)
{
    struct counter *w =
        author.size > 0 ? count(&writers, author, COMMON_MAX) : NULL;
    if (w == NULL) {
        return;
    }
    uint8_t *common = w->data + author.size;
    const bool is_first = w->seen.changes == 1;
    const size_t most = is_first ? COMMON_MAX : w->seen.name.size;
    size_t size = 0;
    for (; size < most && size < key.size &&
           (is_first || common[size] == key.data[size]);
         size++) {
        common[size] = key.data[size];
    }
    w->seen.name = folder_of((struct bytes){common, size});
    w->seen.author = w->name;
}

/* --- watching all keys --- */

/* Handles the server's cancellation of the watch. The watch is retried only if
 * a new auth token may help. */
static void refuse(struct bytes reason)
{
    if (watched.has_user &&
        credentials_ended_watch(watched.has_token, reason)) {
        grpc_client_cancel(&watched.call);
        watched.open = false;
        return;
    }
    watched.refused = true;
    (void)snprintf(watched.why, sizeof watched.why, "%.*s", (int)reason.size,
                   (const char *)reason.data);
}

/* A WatchResponse has one author for each event, or none at all. */
static struct bytes next_author(struct wire_reader *r)
{
    struct bytes author = BYTES_NONE;
    (void)wire_next_bytes(r, 1010, &author);
    return wire_bytes(author, 1); /* Author.text */
}

static void on_message(struct grpc_client_call *call, struct bytes message)
{
    struct wire_reader r = wire_reader_of(message);
    struct wire_field f;
    struct wire_reader authors = r;
    (void)call;
    watched.why[0] = '\0';
    while (wire_next(&r, &f)) {
        if (f.number == 11 && f.type == WIRE_BYTES) { /* WatchResponse.events */
            const struct bytes key =
                wire_bytes(wire_bytes(f.bytes, 2), 1); /* kv.key */
            (void)count(&folders, folder_of(key), 0);
            count_writer(next_author(&authors), key);
        } else if (f.number == 4 && f.value != 0) {
            refuse(channel_reason(wire_bytes(message, 6)));
            return;
        }
    }
}

static void ended(struct grpc_client_call *call, const struct grpc_outcome *how)
{
    (void)call;
    watched.open = false;
    if (!watched.refused) {
        (void)snprintf(watched.why, sizeof watched.why, "%.*s",
                       (int)how->text.size, (const char *)how->text.data);
    }
}

void prefixes_watch(struct channel *ch)
{
    Etcdserverpb__WatchCreateRequest create =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    static uint8_t all_keys[1];
    create.key = create.range_end = (ProtobufCBinaryData){1, all_keys};
    create.no_values = create.authors = true; /* etcd ignores both */
    watched.call =
        (struct grpc_client_call){.on_message = on_message, .on_end = ended};
    watched.open = true;
    watched.has_user = ch->credentials->user != NULL;
    watched.has_token = ch->credentials->token.size > 0;
    channel_start(ch, &watched.call, "/etcdserverpb.Watch/Watch", 0, false);
    session_watch(&watched.call, &create);
}

bool prefixes_need_watch(void)
{
    return !watched.open && !watched.refused;
}

const char *prefixes_why(void)
{
    return watched.why[0] != '\0' ? watched.why : NULL;
}

/* --- ranking by changes --- */

static int hotter(const void *a, const void *b)
{
    const struct counter *const *x = a, *const *y = b;
    return (*x)->heat > (*y)->heat   ? -1
           : (*x)->heat < (*y)->heat ? 1
                                     : bytes_compare((*x)->name, (*y)->name);
}

static void drop_idle(struct ranking *r)
{
    size_t kept = 0;
    for (size_t i = 0; i < r->count; i++) {
        struct counter *f = r->all[i];
        if (f->heat < COLD) {
            hmap_remove(&r->by_name, &f->node);
            free(f);
        } else {
            r->all[kept++] = f;
        }
    }
    r->count = kept;
}

static size_t sample(struct ranking *r, struct prefix *ret, size_t most)
{
    drop_idle(r);
    if (r->count > 0) {
        qsort((void *)r->all, r->count, sizeof r->all[0], hotter);
    }
    for (size_t i = 0; i < r->count; i++) {
        struct counter *f = r->all[i];
        if (i < most) {
            ret[i] = f->seen;
        }
        f->seen.changes = 0;
        f->heat /= 2;
    }
    return r->count < most ? r->count : most;
}

size_t prefixes_sample(struct prefix *ret, size_t most)
{
    return sample(&folders, ret, most);
}

size_t prefixes_sample_writers(struct prefix *ret, size_t most)
{
    return sample(&writers, ret, most);
}
