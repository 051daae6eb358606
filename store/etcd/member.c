/* Reads and writes members in the subset of JSON that etcd uses for them. */

#include "store/etcd/member.h"

#include "lib/base/text.h"

void etcd_member_fini(struct etcd_member *m)
{
    buf_fini(&m->name);
    buf_fini(&m->peer_urls);
    buf_fini(&m->client_urls);
    *m = (struct etcd_member){0};
}

static void add_string(struct buf *to, struct bytes from)
{
    buf_puts(to, "\"");
    for (size_t i = 0; i < from.size; i++) {
        const uint8_t c = from.data[i];
        if (c == '"' || c == '\\' || c < 0x20) {
            buf_printf(to, "\\u%04x", c);
        } else {
            buf_append_byte(to, c);
        }
    }
    buf_puts(to, "\"");
}

static void add_list(struct buf *to, const char *name, const struct buf *urls)
{
    struct bytes left = buf_bytes(urls);
    if (left.size == 0) {
        return;
    }
    buf_puts(to, name);
    for (bool first = true; left.size > 0; first = false) {
        const uint8_t *comma = memchr(left.data, ',', left.size);
        const size_t size =
            comma == NULL ? left.size : (size_t)(comma - left.data);
        buf_puts(to, first ? "[" : ",");
        add_string(to, (struct bytes){left.data, size});
        left = bytes_after(left, size + (comma != NULL));
    }
    buf_puts(to, "]");
}

void etcd_member_write(struct buf *to, const struct etcd_member *m)
{
    buf_printf(to, "{\"id\":%llu", (unsigned long long)m->id);
    add_list(to, ",\"peerURLs\":", &m->peer_urls);
    if (m->is_learner) {
        buf_puts(to, ",\"isLearner\":true");
    }
    if (m->name.size > 0) {
        buf_puts(to, ",\"name\":");
        add_string(to, buf_bytes(&m->name));
    }
    add_list(to, ",\"clientURLs\":", &m->client_urls);
    buf_puts(to, "}");
}

/* --- parsing JSON --- */

struct json {
    struct bytes left;
    bool failed;
};

/* Skips whitespace, and returns the next byte without consuming it; 0 at the
 * end. */
static uint8_t peek(struct json *j)
{
    static const char spaces[] = {' ', '\t', '\r', '\n'};
    while (j->left.size > 0 &&
           memchr(spaces, j->left.data[0], sizeof spaces) != NULL) {
        j->left = bytes_after(j->left, 1);
    }
    return j->left.size == 0 ? 0 : j->left.data[0];
}

static bool take(struct json *j, uint8_t wanted)
{
    const bool is_it = peek(j) == wanted && wanted != 0;
    if (is_it) {
        j->left = bytes_after(j->left, 1);
    }
    return is_it;
}

static void expect(struct json *j, uint8_t wanted)
{
    j->failed = !take(j, wanted) || j->failed;
}

static uint8_t next_byte(struct json *j)
{
    const uint8_t byte = j->left.size == 0 ? 0 : j->left.data[0];
    j->failed = j->failed || j->left.size == 0;
    j->left = bytes_after(j->left, j->left.size > 0);
    return byte;
}

/* Reads four hexadecimal digits as a UTF-16 code unit. */
static unsigned read_unit(struct json *j)
{
    unsigned code = 0;
    for (int i = 0; i < 4; i++) {
        const int digit = text_hex_digit(next_byte(j));
        j->failed = j->failed || digit < 0;
        code = code * 16 + (unsigned)(digit & 15);
    }
    return code;
}

/* Reads what follows "\u".  As in Go, an unpaired surrogate becomes U+FFFD. */
static unsigned read_code_point(struct json *j)
{
    const unsigned high = read_unit(j);
    if (high < 0xd800 || high > 0xdfff) {
        return high;
    }
    struct json rest = *j;
    if (high < 0xdc00 && next_byte(&rest) == '\\' && next_byte(&rest) == 'u') {
        const unsigned low = read_unit(&rest);
        if (low >= 0xdc00 && low <= 0xdfff) {
            *j = rest;
            return 0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00);
        }
    }
    return 0xfffd;
}

static void add_utf8(struct buf *to, unsigned code)
{
    static const uint8_t first[] = {0, 0xc0, 0xe0, 0xf0};
    int more = (code > 0x7f) + (code > 0x7ff) + (code > 0xffff);
    buf_append_byte(to, (uint8_t)(first[more] | code >> 6 * more));
    while (more-- > 0) {
        buf_append_byte(to, (uint8_t)(0x80 | (code >> 6 * more & 0x3f)));
    }
}

/* Reads what follows a backslash. */
static void read_escape(struct json *j, struct buf *to)
{
    static const char letters[] = "bfnrt";
    const uint8_t c = next_byte(j);
    const char *letter = memchr(letters, c, sizeof letters - 1);
    if (c == 'u') {
        add_utf8(to, read_code_point(j));
    } else {
        buf_append_byte(
            to, letter != NULL ? (uint8_t) "\b\f\n\r\t"[letter - letters] : c);
    }
}

static void read_string(struct json *j, struct buf *to)
{
    expect(j, '"');
    while (!j->failed) {
        const uint8_t c = next_byte(j);
        if (c == '"') {
            return;
        }
        if (c == '\\') {
            read_escape(j, to);
        } else {
            buf_append_byte(to, c);
        }
    }
}

/* Reads an array of strings, and joins them with ','. */
static void read_list(struct json *j, struct buf *to)
{
    buf_clear(to);
    if (take(j, 'n')) {
        j->left = bytes_after(j->left, j->left.size < 3 ? j->left.size : 3);
        return; /* JSON's null counts as an empty list */
    }
    expect(j, '[');
    while (!j->failed && !take(j, ']')) {
        if (to->size > 0) {
            buf_append_byte(to, ',');
        }
        read_string(j, to);
        j->failed = j->failed || (!take(j, ',') && peek(j) != ']');
    }
}

static uint64_t read_number(struct json *j)
{
    uint64_t number = 0;
    while (peek(j) >= '0' && peek(j) <= '9') {
        number = number * 10 + (uint64_t)(next_byte(j) - '0');
    }
    return number;
}

/* Skips any value except an object. Returns whether it was `true`. */
static bool skip_value(struct json *j)
{
    struct buf text = {0};
    const bool is_true = peek(j) == 't';
    if (peek(j) == '"') {
        read_string(j, &text);
    } else if (peek(j) == '[') {
        read_list(j, &text);
    } else {
        while (peek(j) != 0 && peek(j) != ',' && peek(j) != '}') {
            (void)next_byte(j);
        }
    }
    buf_fini(&text);
    return is_true;
}

bool etcd_member_read(struct bytes from, struct etcd_member *ret)
{
    struct json j = {.left = from};
    struct buf name = {0};
    expect(&j, '{');
    while (!j.failed && !take(&j, '}')) {
        buf_clear(&name);
        read_string(&j, &name);
        expect(&j, ':');
        if (bytes_equal(buf_bytes(&name), bytes_of("id"))) {
            ret->id = read_number(&j);
        } else if (bytes_equal(buf_bytes(&name), bytes_of("name"))) {
            buf_clear(&ret->name);
            read_string(&j, &ret->name);
        } else if (bytes_equal(buf_bytes(&name), bytes_of("peerURLs"))) {
            read_list(&j, &ret->peer_urls);
        } else if (bytes_equal(buf_bytes(&name), bytes_of("clientURLs"))) {
            read_list(&j, &ret->client_urls);
        } else if (bytes_equal(buf_bytes(&name), bytes_of("isLearner"))) {
            ret->is_learner = skip_value(&j);
        } else {
            (void)skip_value(&j);
        }
        j.failed = j.failed || (!take(&j, ',') && peek(&j) != '}');
    }
    buf_fini(&name);
    return !j.failed;
}
