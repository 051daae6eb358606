/* A member's gRPC services, on nghttp2's server and the model of the store. */

#include <stdio.h>

#include "lib/base/hmap.h"
#include "lib/proto/extension.h"
#include "lib/proto/kv_request.h"
#include "lib/proto/kv_response.h"
#include "lib/proto/wire.h"
#include "sim.h"

#define PREFIX_SIZE 5 /* of a gRPC message: a flag and the length */

static const char *const paths[] = {
    [SIM_RANGE] = "/etcdserverpb.KV/Range",
    [SIM_TXN] = "/etcdserverpb.KV/Txn",
    [SIM_WATCH] = "/etcdserverpb.Watch/Watch",
    [SIM_KEEPALIVE] = "/etcdserverpb.Lease/LeaseKeepAlive",
    [SIM_STATUS] = "/etcdserverpb.Maintenance/Status",
    [SIM_MEMBERS] = "/etcdserverpb.Cluster/MemberList",
    [SIM_AUTHENTICATE] = "/etcdserverpb.Auth/Authenticate",
    [SIM_MOUNT_RANGE] = "/keelfspb.Mount/Range",
    [SIM_BEATS] = "/keelfspb.Mount/Beats"};

/* Returns true if the server should send a well-formed but wrong response. */
static bool lies(void)
{
    return sim.has_garbage && sim.has_faults && sim_one_in(40);
}

static struct kv_header header_now(void)
{
    return (struct kv_header){.cluster_id = sim.cluster_id,
                              .member_id = 1,
                              .revision = lies() ? INT64_MAX : sim.revision,
                              .raft_term = 2};
}

static bool has_leader(const struct sim_stream *s)
{
    return s->conn->endpoint->leaderless_ns <= sim.now_ns;
}

static bool is_native(const struct sim_stream *s)
{
    return (size_t)(s->conn->endpoint - sim.endpoints) < sim.native_count;
}

/* Returns 0 if the endpoint has no beats. */
static uint64_t members_hash(const struct sim_stream *s)
{
    const size_t index = (size_t)(s->conn->endpoint - sim.endpoints);
    return is_native(s) && index < sim.beats_count ? 1 + sim.member_changes : 0;
}

/* --- responses --- */

static nghttp2_nv field(const char *name, const char *value)
{
    return (nghttp2_nv){(uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value,
                        strlen(name), strlen(value), NGHTTP2_NV_FLAG_NONE};
}

static void finish(struct sim_stream *s, enum status st)
{
    s->code = status_grpc(st);
    s->text = status_text(st);
}

/* Frees the message. */
static void respond(struct sim_stream *s, struct buf *message)
{
    if (message->size > 0) {
        sim_maybe_garble(message, 12);
    }
    buf_append_byte(&s->delayed, 0);
    for (int shift = 24; shift >= 0; shift -= 8) {
        buf_append_byte(&s->delayed, (uint8_t)(message->size >> shift));
    }
    buf_append(&s->delayed, buf_bytes(message));
    buf_fini(message);
}

static ssize_t read_out(nghttp2_session *session, int32_t id, uint8_t *to,
                        size_t room, uint32_t *flags,
                        nghttp2_data_source *source, void *arg)
{
    struct sim_stream *s = source->ptr;
    const size_t size = s->out.size < room ? s->out.size : room;
    (void)arg;
    if (size > 0) {
        memcpy(to, s->out.data, size);
        s->out.size -= size;
        memmove(s->out.data, s->out.data + size, s->out.size);
        return (ssize_t)size;
    }
    if (!s->has_end) {
        return NGHTTP2_ERR_DEFERRED;
    }
    char code[16];
    (void)snprintf(code, sizeof code, "%d", s->code);
    const nghttp2_nv trailers[] = {field("grpc-status", code),
                                   field("grpc-message", s->text)};
    *flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
    must(nghttp2_submit_trailer(session, id, trailers, 2) == 0);
    return 0;
}

static void release(struct sim_stream *s)
{
    if (s->is_closed || (s->delayed.size == 0 && s->code < 0)) {
        return;
    }
    buf_append(&s->out, buf_bytes(&s->delayed));
    buf_clear(&s->delayed);
    s->has_end = s->code >= 0;
    if (s->has_headers) { /* fails if it was not deferred */
        (void)nghttp2_session_resume_data(s->conn->session, s->id);
        return;
    }
    const nghttp2_nv headers[] = {field(":status", "200"),
                                  field("content-type", "application/grpc")};
    const nghttp2_data_provider data = {.source = {.ptr = s},
                                        .read_callback = read_out};
    s->has_headers = true;
    must(nghttp2_submit_response(s->conn->session, s->id, headers, 2, &data) ==
         0);
}

/* --- services --- */

/* Returns the field with that number, or an empty field. */
static struct wire_field field_of(struct bytes message, uint32_t number)
{
    struct wire_reader r = wire_reader_of(message);
    struct wire_field f;
    while (wire_next(&r, &f)) {
        if (f.number == number) {
            return f;
        }
    }
    return (struct wire_field){0};
}

static enum status serve_range(struct bytes request, bool in_parts,
                               struct buf *to)
{
    const struct kv_header header = header_now();
    struct kv_range_spec spec;
    struct kv_item items[SIM_KEYS];
    struct kv_range_result result;
    struct fault fault;
    must(kv_request_range(request, &spec, &fault) == ST_OK);
    const enum status st = sim_store_range(&spec, items, &result);
    if (st == ST_OK) {
        if (in_parts && result.items_count > 0) {
            extension_read_mount(request, &spec);
            items[0].value = bytes_after(items[0].value, spec.value_offset % 4);
            items[0].value.size -=
                (size_t)sim_below((int64_t)items[0].value.size);
            wire_add_number(to, EXTENSION_OFFSET, spec.value_offset);
        }
        if (result.items_count > 0 && lies()) {
            items[0].value.size /= 2; /* its extension has the true size */
        }
        kv_response_range(to, &header, &result);
        extension_add_items(to, items, sim.is_etcd ? 0 : result.items_count);
        struct kv_range_lease lease = extension_read_lease(request);
        if (lease.wanted_ns > 0) {
            sim_store_lease(&lease);
            extension_add_grant(to, &lease);
        }
    }
    return st;
}

static enum status serve_txn(const struct sim_stream *s, struct bytes request,
                             struct buf *to)
{
    struct kv_txn_spec spec;
    struct kv_request_memory memory;
    struct kv_txn_result result;
    struct fault fault;
    must(kv_request_txn(request, 128, &spec, &memory, &fault) == ST_OK);
    sim_store_txn(&spec, s->conn->restores == sim.restores, &result);
    const struct kv_header header = header_now();
    kv_response_txn(to, &header, &result);
    kv_request_memory_fini(&memory);
    return sim.has_faults && sim_one_in(40) ? ST_TIMEOUT : ST_OK;
}

static void respond_watch(struct sim_stream *s, struct kv_watch_response r)
{
    struct buf message = {0};
    r.header = header_now();
    r.extended = !sim.is_etcd;
    kv_response_watch(&message, &r);
    respond(s, &message);
}

/* The workload watches all keys, or the first SIM_KEYS_OF_PART. */
static void serve_watch(struct sim_stream *s, struct bytes request)
{
    const struct wire_field create = field_of(request, 1);
    if (field_of(request, 3).number != 0) {
        sim_check(is_native(s) || sim.has_garbage,
                  "an old server was asked for progress");
        s->wants_progress = true;
        return;
    }
    if (sim.denies_all && field_of(create.bytes, 1).bytes.size == 1) {
        respond_watch(s, (struct kv_watch_response){
                             .id = -1,
                             .created = true,
                             .canceled = true,
                             .cancel_reason = status_text(ST_DENIED)});
        return;
    }
    if (create.number == 0) {
        const int64_t id =
            (int64_t)field_of(field_of(request, 2).bytes, 1).value;
        for (size_t i = 0; i < SIM_WATCHERS_MAX; i++) {
            if (s->watchers[i].id == id) {
                s->watchers[i].next = 0;
            }
        }
        respond_watch(s,
                      (struct kv_watch_response){.id = id, .canceled = true});
        return;
    }
    size_t i = 0;
    while (i < SIM_WATCHERS_MAX && s->watchers[i].next != 0) {
        i++;
    }
    if (i == SIM_WATCHERS_MAX) {
        finish(s, ST_TOO_MANY);
        return;
    }
    const int64_t start = (int64_t)field_of(create.bytes, 3).value;
    s->watchers[i].id = s->watcher_ids++;
    s->watchers[i].is_part =
        bytes_equal(field_of(create.bytes, 2).bytes, sim_key(SIM_KEYS_OF_PART));
    s->watchers[i].is_feed =
        is_native(s) && field_of(create.bytes, EXTENSION_FEED).value != 0;
    s->watchers[i].no_values =
        is_native(s) && field_of(create.bytes, EXTENSION_NO_VALUES).value != 0;
    s->watchers[i].next = start > 0 ? start : sim.revision + 1;
    respond_watch(s, (struct kv_watch_response){.id = s->watchers[i].id,
                                                .created = true});
}

static void feed_watcher(struct sim_stream *s, size_t slot)
{
    const int64_t id = s->watchers[slot].id;
    int64_t *next = &s->watchers[slot].next;
    struct kv_event events[3 * SIM_KEYS];
    if (*next < sim.compact_revision) {
        *next = 0;
        respond_watch(s, (struct kv_watch_response){.id = id,
                                                    .canceled = true,
                                                    .compact_revision =
                                                        sim.compact_revision});
        return;
    }
    while (*next <= sim.revision) {
        struct kv_watch_response r = {.id = id, .events = events};
        for (int64_t n = 1 + sim_below(3); n > 0 && *next <= sim.revision;
             n--) {
            struct kv_event all[SIM_KEYS];
            const size_t count = sim_store_events((*next)++, all);
            for (size_t i = 0; i < count; i++) {
                if (s->watchers[slot].no_values) {
                    all[i].item.value = BYTES_NONE;
                }
                if (!s->watchers[slot].is_part ||
                    sim_key_index(all[i].item.key) < SIM_KEYS_OF_PART) {
                    events[r.events_count++] = all[i];
                }
            }
        }
        if (r.events_count > 0) {
            respond_watch(s, r);
        }
    }
    const bool is_asked = s->wants_progress && s->watchers[slot].is_feed;
    s->wants_progress &= !is_asked;
    if (is_asked || sim_one_in(10)) { /* a progress notification */
        respond_watch(s, (struct kv_watch_response){.id = id});
    }
}

static void serve_other(const struct sim_stream *s, struct bytes request,
                        struct buf *to)
{
    const struct kv_header header = header_now();
    kv_response_header(to, &header);
    if (s->method == SIM_KEEPALIVE) {
        wire_add_number(to, 2, field_of(request, 1).value);
        wire_add_number(to, 3, 10);
    } else if (s->method == SIM_STATUS || s->method == SIM_BEATS) {
        wire_add_number(to, EXTENSION_MEMBERS_HASH, members_hash(s));
        wire_add_number(to, EXTENSION_SLACK_MS, sim.slack_ms);
        wire_add_number(to, 4, has_leader(s));
        wire_add_number(to, EXTENSION, !sim.is_etcd);
        wire_add_number(to, EXTENSION_REQUEST_MAX, is_native(s) ? 1 << 20 : 0);
    } else if (s->method == SIM_MEMBERS) {
        const size_t member = wire_begin(to, 2);
        wire_add_number(to, 1, 1);
        wire_add_text(to, 2, "sim");
        wire_end(to, member);
        wire_add_number(to, EXTENSION_MEMBERS_HASH, members_hash(s));
    } else {
        char token[16];
        (void)snprintf(token, sizeof token, "%u", sim.token);
        wire_add_text(to, 2, token);
    }
}

static void begin_beats(struct sim_stream *s, struct bytes request)
{
    sim_check(members_hash(s) != 0 || sim.has_garbage,
              "an old server was asked for beats");
    list_each (at, &s->conn->streams) {
        const struct sim_stream *other =
            container_of(at, struct sim_stream, link);
        sim_check(other->beat_period_ns == 0 || other->code >= 0 ||
                      sim.has_garbage,
                  "a connection has two streams of beats");
    }
    s->beat_period_ns =
        (int64_t)wire_number(request, EXTENSION_BEAT_SECONDS) * 1000 * MS;
    s->beat_due_ns = sim.now_ns + sim_below(s->beat_period_ns);
}

static void send_beat(struct sim_stream *s)
{
    if (sim.beats_fault == SIM_BEATS_REFUSED) {
        finish(s, ST_UNSUPPORTED);
    } else if (sim.has_user && s->token != sim.token) {
        finish(s, ST_AUTH_TOKEN);
    } else if (sim.beats_fault == SIM_BEATS_SENT) {
        struct buf status = {0};
        serve_other(s, BYTES_NONE, &status);
        const uint64_t hash = hash_bytes(buf_bytes(&status), 0);
        if (hash == s->beat_hash) {
            buf_clear(&status);
        }
        s->beat_hash = hash;
        respond(s, &status);
    }
    s->beat_due_ns = sim.now_ns + s->beat_period_ns;
}

static void serve(struct sim_stream *s, struct bytes request)
{
    sim.calls[s->method]++;
    if (s->method == SIM_BEATS) {
        begin_beats(s, request);
        return;
    }
    struct buf response = {0};
    enum status st = ST_OK;
    const bool is_local = s->method == SIM_STATUS || s->method == SIM_MEMBERS;
    if (s->method == SIM_MOUNT_RANGE && !is_native(s)) {
        st = ST_UNSUPPORTED;
    } else if (!is_local && !has_leader(s)) {
        st = ST_NO_LEADER;
    } else if (sim.has_user && s->token != sim.token &&
               (s->method == SIM_RANGE || s->method == SIM_TXN)) {
        st = ST_AUTH_TOKEN;
    } else if (s->method == SIM_WATCH) {
        serve_watch(s, request);
        return;
    } else if (s->method == SIM_RANGE || s->method == SIM_MOUNT_RANGE) {
        st = serve_range(request, s->method == SIM_MOUNT_RANGE, &response);
        if (sim.is_thin && sim.calls[s->method] == 1) {
            static const uint8_t padding[4 * SIM_THIN_BYTES_S];
            wire_add_bytes(&response, 999,
                           (struct bytes){padding, sizeof padding});
        }
    } else if (s->method == SIM_TXN) {
        st = serve_txn(s, request, &response);
    } else {
        serve_other(s, request, &response);
    }
    if (st == ST_OK) {
        respond(s, &response);
    }
    if (st != ST_OK || s->method != SIM_KEEPALIVE) {
        finish(s, st);
    }
    buf_fini(&response);
}

/* --- a stream --- */

static void serve_input(struct sim_stream *s)
{
    while (s->code < 0 && s->in.size >= PREFIX_SIZE) {
        const size_t size = (size_t)s->in.data[3] << 8 | s->in.data[4];
        if (s->in.size < PREFIX_SIZE + size) {
            return;
        }
        serve(s, (struct bytes){s->in.data + PREFIX_SIZE, size});
        s->in.size -= PREFIX_SIZE + size;
        memmove(s->in.data, s->in.data + PREFIX_SIZE + size, s->in.size);
    }
}

/* Returns true if the stream has a write that must wait. Some writes are slow
 * to commit, so that they outlive a cancellation. */
static bool delays_write(struct sim_stream *s)
{
    if (!sim.has_leases || s->method != SIM_TXN || s->in.size <= PREFIX_SIZE) {
        return false;
    }
    const int64_t until_ns = sim_store_leased_ns(
        extension_read_holder(bytes_after(buf_bytes(&s->in), PREFIX_SIZE)));
    if (until_ns <= sim.now_ns && sim_one_in(2)) {
        return false;
    }
    sim_wake(s->timer, sim_below(10 * MS));
    return true;
}

/* A request is served even if the client has cancelled it meanwhile. */
static void step(void *arg)
{
    struct sim_stream *s = arg;
    const struct sim_endpoint *e = s->conn->endpoint;
    if (s->conn->is_dead || (s->conn->is_down && s->method != SIM_TXN)) {
        return;
    }
    if (e->stalls_ns > sim.now_ns || e->hangs_ns > sim.now_ns) {
        sim_wake(s->timer, 200 * MS);
        return;
    }
    if (delays_write(s)) {
        return;
    }
    serve_input(s);
    const bool has_beats = s->beat_period_ns > 0 && !s->is_closed;
    if (has_beats && s->code < 0 && s->beat_due_ns <= sim.now_ns) {
        send_beat(s);
    }
    if (s->method == SIM_WATCH && s->code < 0 && !has_leader(s)) {
        finish(s, ST_NO_LEADER);
    }
    for (size_t i = 0; i < SIM_WATCHERS_MAX && s->code < 0; i++) {
        if (s->watchers[i].next != 0) {
            feed_watcher(s, i);
        }
    }
    sim_maybe_fault(s->conn);
    s->is_late = !s->is_late && sim_one_in(8);
    if (s->is_late) {
        sim_wake(s->timer, sim.has_faults && sim_one_in(25)
                               ? sim_below(9000 * MS)
                               : sim_latency());
        return;
    }
    if (sim.has_faults && sim_one_in(300)) {
        static const uint32_t errors[] = {
            NGHTTP2_NO_ERROR, NGHTTP2_INTERNAL_ERROR, NGHTTP2_CANCEL};
        must(nghttp2_submit_rst_stream(s->conn->session, NGHTTP2_FLAG_NONE,
                                       s->id, errors[sim_below(3)]) == 0);
        finish(s, ST_IO);
    } else {
        release(s);
    }
    if (has_beats && s->code < 0) {
        const int64_t left_ns = s->beat_due_ns - sim.now_ns;
        sim_wake(s->timer, left_ns > 0 ? left_ns : 0);
    }
    sim_conn_send(s->conn);
}

void sim_server_notify(void)
{
    list_each (at, &sim.conns) {
        struct grpc_conn *c = container_of(at, struct grpc_conn, link);
        if (c->is_dead || c->is_down) {
            continue;
        }
        list_each (link, &c->streams) {
            struct sim_stream *s = container_of(link, struct sim_stream, link);
            if (s->method == SIM_WATCH) {
                sim_wake(s->timer, sim_latency());
            }
        }
    }
}

bool sim_server_fail_streams(struct grpc_conn *c)
{
    bool is_watching = false;
    list_each (at, &c->streams) {
        const struct sim_stream *s = container_of(at, struct sim_stream, link);
        is_watching |= s->method == SIM_WATCH && s->code < 0;
    }
    if (!is_watching) {
        return false;
    }
    list_each (at, &c->streams) {
        struct sim_stream *s = container_of(at, struct sim_stream, link);
        if (s->code < 0) {
            finish(s, ST_STOPPED);
        }
        release(s);
    }
    sim_conn_send(c);
    return true;
}

/* --- nghttp2's callbacks --- */

static int on_begin_headers(nghttp2_session *session,
                            const nghttp2_frame *frame, void *arg)
{
    struct grpc_conn *c = arg;
    struct sim_stream *s = arena_new(&sim.memory, 1, sizeof *s);
    s->conn = c;
    s->id = frame->hd.stream_id;
    s->code = -1;
    s->timer = loop_timer_new(sim_loop(), step, s);
    list_push(&c->streams, &s->link);
    list_push(&sim.streams, &s->all_link);
    return nghttp2_session_set_stream_user_data(session, s->id, s);
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame,
                     const uint8_t *name, size_t name_size,
                     const uint8_t *value, size_t value_size, uint8_t flags,
                     void *arg)
{
    struct sim_stream *s =
        nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    (void)flags;
    (void)arg;
    if (bytes_equal((struct bytes){name, name_size}, bytes_of("token"))) {
        s->token = (uint32_t)strtoul((const char *)value, NULL, 10);
    }
    for (size_t i = 0; i < count_of(paths); i++) {
        if (bytes_equal((struct bytes){value, value_size},
                        bytes_of(paths[i]))) {
            s->method = (enum sim_method)i;
        }
    }
    return 0;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t id,
                   const uint8_t *data, size_t size, void *arg)
{
    struct sim_stream *s = nghttp2_session_get_stream_user_data(session, id);
    (void)flags;
    (void)arg;
    buf_append(&s->in, (struct bytes){data, size});
    sim_wake(s->timer, sim_latency());
    return 0;
}

static int on_close(nghttp2_session *session, int32_t id, uint32_t error,
                    void *arg)
{
    struct sim_stream *s = nghttp2_session_get_stream_user_data(session, id);
    (void)error;
    (void)arg;
    if (s != NULL) {
        s->is_closed = true;
        list_remove(&s->link);
    }
    return 0;
}

void sim_server_accept(struct grpc_conn *c)
{
    nghttp2_session_callbacks *callbacks;
    const nghttp2_settings_entry streams = {
        NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 1000};
    must(nghttp2_session_callbacks_new(&callbacks) == 0);
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks,
                                                            on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks,
                                                              on_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);
    must(nghttp2_session_server_new(&c->session, callbacks, c) == 0);
    nghttp2_session_callbacks_del(callbacks);
    must(nghttp2_submit_settings(c->session, NGHTTP2_FLAG_NONE, &streams, 1) ==
         0);
}

void sim_server_end(void)
{
    list_each (at, &sim.streams) {
        struct sim_stream *s = container_of(at, struct sim_stream, all_link);
        loop_timer_free(s->timer);
        buf_fini(&s->in);
        buf_fini(&s->delayed);
        buf_fini(&s->out);
    }
}
