/* See log_lines.h. */

#include "fs/control/log_lines.h"

#include <errno.h>
#include <stdlib.h>

#include "fs/control/changelog_text.h"
#include "fs/control/line_filter.h"
#include "fs/control/past_values.h"
#include "fs/core/serialize.h"
#include "lib/base/json.h"
#include "lib/base/text.h"

#define RETRY_NS 20000000LL
/* A retry sends the whole part again, so a link that cannot deliver one within
 * the mount's timeout would never get past it. */
#define PART_TIMEOUT_MS 120000
/* A step takes this many bytes of a value, and may write six times as many. */
#define STEP_MAX          ((size_t)32 << 10)
#define IDLE_CAPACITY_MAX ((size_t)4 << 10) /* of an empty input */

struct record {
    struct bytes head, tail;
    bool has_value;
    /* The rest is set only with has_value. */
    struct bytes key;
    int64_t revision;
    uint64_t size;
    uint32_t sum;
    struct bytes value; /* all of it, or nothing */
};

/* A handover stores these numbers. */
enum phase { AT_HEAD, CHECKS_UTF8, WRITES_TEXT, WRITES_BASE64 };

struct fs_log_lines {
    struct fs *fs;
    const struct fs_reader *reader;
    /* NULL if this was freed while its request was in flight. */
    void (*progress)(void *arg);
    void *arg;
    struct buf records;
    uint64_t done; /* bytes of `records` whose lines are written */
    int error;
    bool has_watch_ended;

    /* The progress with the first record. */
    enum phase phase;
    uint64_t offset; /* in its value */

    struct fs_past_fetch fetch; /* of that value, if the record lacks it */
    struct buf key;             /* for the request, because `records` moves */
    struct fs_request request;
};

/* --- records --- */

void fs_log_record(const struct kv_event *e, enum fs_log_value value,
                   struct buf *to)
{
    scoped_buf text = {0};
    fs_log_line_head(e, &text);
    write_sized(to, buf_bytes(&text));
    buf_clear(&text);
    fs_log_line_tail(e, &text);
    write_sized(to, buf_bytes(&text));
    write_u8(to, value != FS_LOG_NO_VALUE);
    if (value != FS_LOG_NO_VALUE) {
        const bool is_copied = value == FS_LOG_HAS_VALUE;
        write_sized(to, is_copied ? BYTES_NONE : e->item.key);
        write_svarint(to, e->item.mod_revision);
        write_varint(to, is_copied ? e->item.value.size : e->item.value_size);
        write_u32(to, e->item.value_sum);
        write_sized(to, is_copied ? e->item.value : BYTES_NONE);
    }
}

/* Reads the first record that is not done, and returns its end in l->records.
 */
static size_t first_record(const struct fs_log_lines *l, struct record *ret)
{
    struct reader r =
        reader_of(fs_slice(buf_bytes(&l->records), l->done, SIZE_MAX));
    *ret = (struct record){.head = read_sized(&r)};
    ret->tail = read_sized(&r);
    ret->has_value = read_u8(&r) != 0;
    if (ret->has_value) {
        ret->key = read_sized(&r);
        ret->revision = read_svarint(&r);
        ret->size = read_varint(&r);
        ret->sum = read_u32(&r);
        ret->value = read_sized(&r);
    }
    return reader_ok(&r) ? l->records.size - r.left.size : l->records.size;
}

static void drop_records(struct fs_log_lines *l, size_t end)
{
    const size_t left = l->records.size - end;
    l->done = end;
    l->phase = AT_HEAD;
    fs_past_fetch_reset(l->fs, &l->fetch);
    if (left == 0 && l->records.capacity > IDLE_CAPACITY_MAX) {
        buf_fini(&l->records);
        l->done = 0;
    } else if (left <= end) { /* so each byte is moved about once */
        memmove(l->records.data, l->records.data + end, left);
        l->records.size = left;
        l->done = 0;
    }
}

/* --- reading a part of a value --- */

static void send_read(struct fs_log_lines *l, int64_t revision)
{
    fs_request_prepare(&l->request, FS_REQUEST_RANGE);
    l->request.range.spec =
        (struct kv_range_spec){.keys = {.key = buf_bytes(&l->key)},
                               .revision = revision,
                               .serializable = true,
                               .value_offset = l->fetch.offset,
                               .value_max = FS_VALUE_PART_MAX};
    /* A remote mount's copy of the keys has only whole values. */
    l->request.kv = l->fs->options.original;
    l->request.call.timeout_ms = PART_TIMEOUT_MS;
    fs_request_send(&l->request);
}

static void retry(struct fs_request *request)
{
    send_read(container_of(request, struct fs_log_lines, request),
              request->range.spec.revision);
}

/* Returns 0 or an errno. */
static int take_part(struct fs_log_lines *l,
                     const struct kv_range_result *result)
{
    struct record r;
    (void)first_record(l, &r);
    const struct kv_item *item = result->items;
    if (result->items_count == 0 || item->mod_revision != r.revision ||
        item->value_size != r.size || item->value_sum != r.sum) {
        return ESTALE; /* it is compacted, or the cluster was restored */
    }
    return fs_past_fetch_add(l->fs, &l->fetch, l->reader->credentials.uid,
                             result);
}

static void destroy(struct fs_log_lines *l)
{
    buf_fini(&l->records);
    buf_fini(&l->key);
    free(l);
}

static void abandoned(struct fs_request *request)
{
    struct fs_log_lines *l =
        container_of(request, struct fs_log_lines, request);
    if (l->progress == NULL) {
        destroy(l);
    }
}

static void on_response(struct fs_request *request, enum status st)
{
    struct fs_log_lines *l =
        container_of(request, struct fs_log_lines, request);
    if (l->progress == NULL) {
        destroy(l);
    } else if (st == ST_FUTURE_REVISION && l->has_watch_ended) {
        send_read(l, 0); /* take_part() notices a restored cluster */
    } else if (st == ST_FUTURE_REVISION || st == ST_NO_LEADER ||
               st == ST_TIMEOUT || st == ST_TOO_MANY) {
        fs_request_back_off(request, RETRY_NS);
    } else if (st == ST_COMPACTED && request->range.spec.revision != 0) {
        send_read(l, 0); /* the key may still have that version */
    } else {
        l->error = st == ST_OK ? take_part(l, &request->range.result)
                               : status_errno(st);
        if (l->error != 0) {
            fs_past_fetch_reset(l->fs, &l->fetch);
        }
        l->progress(l->arg);
    }
}

/* --- writing --- */

/* Shortens the bytes so that the next step can start where they end. */
static struct bytes whole_units(enum phase phase, struct bytes b)
{
    if (phase == WRITES_BASE64) {
        b.size -= b.size % 3;
        return b;
    }
    /* The last character may be incomplete. It has at most four bytes. */
    const size_t least = b.size - 4;
    do {
        b.size--;
    } while (b.size > least && (b.data[b.size] & 0xc0) == 0x80);
    return b;
}

/* Handles the next bytes of the value. Returns true if it is all written. */
static bool write_value(struct fs_log_lines *l, const struct record *r,
                        struct bytes b, struct buf *to)
{
    const bool is_last = l->offset + b.size >= r->size;
    b = is_last ? b : whole_units(l->phase, b);
    l->offset += b.size;
    if (l->phase == CHECKS_UTF8) {
        const bool is_text = utf8_is_valid(b);
        if (is_last || !is_text) {
            buf_puts(to, is_text ? ",\"value\":\"" : ",\"value_base64\":\"");
            l->phase = is_text ? WRITES_TEXT : WRITES_BASE64;
            l->offset = 0;
        }
        return false;
    }
    (l->phase == WRITES_TEXT ? json_put_characters : base64_put)(to, b);
    buf_puts(to, is_last ? "\"" : "");
    return is_last;
}

bool fs_log_lines_step(struct fs_log_lines *l, bool may_fetch, struct buf *to)
{
    if (fs_log_lines_is_empty(l) || l->error != 0 ||
        fs_request_is_busy(&l->request)) {
        return false;
    }
    struct record r;
    const size_t end = first_record(l, &r);
    if (fs_past_fetch_is_done(&l->fetch)) {
        r.value = payload_bytes(l->fetch.value->payload);
    } else if (r.value.size < r.size) {
        if (may_fetch || l->fetch.value != NULL) {
            buf_clear(&l->key);
            buf_append(&l->key, r.key);
            send_read(l, r.revision);
        }
        return false;
    }
    const size_t size_before = to->size;
    struct bytes b = BYTES_NONE;
    bool is_at_tail = !r.has_value;
    if (l->phase == AT_HEAD) {
        buf_append(to, r.head);
        l->phase = CHECKS_UTF8;
        l->offset = 0;
    } else {
        b = fs_slice(r.value, l->offset, STEP_MAX);
        is_at_tail = write_value(l, &r, b, to);
    }
    if (is_at_tail) {
        buf_append(to, r.tail);
        drop_records(l, end);
    }
    fs_work_charge(l->fs, b.size + to->size - size_before);
    return true;
}

/* --- the interface --- */

struct fs_log_lines *fs_log_lines_new(struct fs *fs,
                                      const struct fs_reader *reader,
                                      void (*progress)(void *arg), void *arg)
{
    static const struct fs_request_ops ops = {
        .done = on_response, .retry = retry, .abandoned = abandoned};
    struct fs_log_lines *l = xmalloc(sizeof *l);
    *l = (struct fs_log_lines){
        .fs = fs, .reader = reader, .progress = progress, .arg = arg};
    fs_request_init(&l->request, fs, &ops);
    return l;
}

void fs_log_lines_free(struct fs_log_lines *l)
{
    if (l == NULL) {
        return;
    }
    fs_request_abandon(&l->request);
    fs_past_fetch_reset(l->fs, &l->fetch);
    l->progress = NULL;
    if (!l->request.sent) {
        destroy(l);
    }
}

struct buf *fs_log_lines_input(struct fs_log_lines *l)
{
    return &l->records;
}

bool fs_log_lines_is_empty(const struct fs_log_lines *l)
{
    return l->done >= l->records.size;
}

bool fs_log_lines_is_fetching(const struct fs_log_lines *l)
{
    return fs_request_is_busy(&l->request);
}

size_t fs_log_lines_bytes(const struct fs_log_lines *l)
{
    return l->records.size;
}

void fs_log_lines_note_end(struct fs_log_lines *l)
{
    l->has_watch_ended = true;
}

int fs_log_lines_take_error(struct fs_log_lines *l)
{
    const int error = l->error;
    l->error = 0;
    return error;
}

/* If a value has not fully arrived, the new process fetches it again. */
void fs_log_lines_carry(struct fs_carry *c, struct fs_log_lines *l)
{
    CARRY(c, l->records);
    CARRY(c, l->done);
    CARRY(c, l->phase);
    CARRY(c, l->offset);
    CARRY(c, l->has_watch_ended);
    struct payload *value =
        fs_past_fetch_is_done(&l->fetch) ? l->fetch.value->payload : NULL;
    CARRY(c, value);
    if (c->loads && value != NULL) {
        l->fetch.value = fs_past_value_restore(c->fs, payload_bytes(value));
        l->fetch.offset = value->size;
        payload_drop(value);
    }
}
