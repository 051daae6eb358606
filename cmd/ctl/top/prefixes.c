#include "cmd/ctl/top/prefixes.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/hmap.h"
#include "lib/proto/wire.h"

/* Limit for the tracked folders; further ones are not counted. */
#define COUNT_MAX 10000
#define COLD      0.5

struct folder {
    struct hmap_node node;
    struct prefix seen;
    double heat; /* count of changes, halved at each sample */
    uint8_t name[];
};

static struct {
    struct grpc_client_call call;
    bool open, refused, has_user, has_token;
    char why[320];
    struct hmap folders;
    struct folder **all;
    size_t count;
} watched;

static void count(struct bytes key)
{
    const uint8_t *slash =
        key.size > 0 ? memrchr(key.data, '/', key.size) : NULL;
    struct bytes name = {key.data,
                         slash == NULL ? 0 : (size_t)(slash - key.data) + 1};
    const uint64_t hash = hash_bytes(name, 0);
    struct hmap_node *node = hmap_first(&watched.folders, hash);
    while (node != NULL &&
           !bytes_equal(container_of(node, struct folder, node)->seen.name,
                        name)) {
        node = hmap_next(node);
    }
    if (node == NULL && watched.count == COUNT_MAX) {
        return;
    }
    if (node == NULL) {
        struct folder *f = xcalloc(1, sizeof *f + name.size);
        if (name.size > 0) {
            memcpy(f->name, name.data, name.size);
        }
        f->seen.name = (struct bytes){f->name, name.size};
        watched.all = (struct folder **)xrealloc(
            (void *)watched.all, (watched.count + 1) * sizeof watched.all[0]);
        watched.all[watched.count++] = f;
        hmap_insert(&watched.folders, &f->node, hash);
        node = &f->node;
    }
    struct folder *f = container_of(node, struct folder, node);
    f->seen.changes++;
    f->heat++;
}

/* --- watching all keys --- */

static struct bytes field(struct bytes message, uint32_t number)
{
    struct wire_reader r = wire_reader_of(message);
    struct wire_field f;
    while (wire_next(&r, &f)) {
        if (f.number == number && f.type == WIRE_BYTES) {
            return f.bytes;
        }
    }
    return BYTES_NONE;
}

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

static void on_message(struct grpc_client_call *call, struct bytes message)
{
    struct wire_reader r = wire_reader_of(message);
    struct wire_field f;
    (void)call;
    watched.why[0] = '\0';
    while (wire_next(&r, &f)) {
        if (f.number == 11 && f.type == WIRE_BYTES) { /* WatchResponse.events */
            count(field(field(f.bytes, 2), 1));       /* Event.kv.key */
        } else if (f.number == 4 && f.value != 0) {
            refuse(channel_reason(field(message, 6)));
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

/* --- ranking the folders by their changes --- */

static int hotter(const void *a, const void *b)
{
    const struct folder *const *x = a, *const *y = b;
    return (*x)->heat > (*y)->heat ? -1
           : (*x)->heat < (*y)->heat
               ? 1
               : bytes_compare((*x)->seen.name, (*y)->seen.name);
}

static void drop_idle_folders(void)
{
    size_t kept = 0;
    for (size_t i = 0; i < watched.count; i++) {
        struct folder *f = watched.all[i];
        if (f->heat < COLD) {
            hmap_remove(&watched.folders, &f->node);
            free(f);
        } else {
            watched.all[kept++] = f;
        }
    }
    watched.count = kept;
}

size_t prefixes_sample(struct prefix *ret, size_t most)
{
    drop_idle_folders();
    if (watched.count > 0) {
        qsort((void *)watched.all, watched.count, sizeof watched.all[0],
              hotter);
    }
    for (size_t i = 0; i < watched.count; i++) {
        struct folder *f = watched.all[i];
        if (i < most) {
            ret[i] = f->seen;
        }
        f->seen.changes = 0;
        f->heat /= 2;
    }
    return watched.count < most ? watched.count : most;
}
