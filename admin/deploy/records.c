#include "admin/deploy/records.h"

#include <inttypes.h>
#include <stddef.h>

#include "lib/base/text.h"
#include "lib/pki/token.h"

static const char *const state_names[] = {"idle",    "checking", "checked",
                                          "running", "failed",   "malformed"};

/* A report's optional lines of text. */
#define TEXT(name)                                                             \
    {                                                                          \
#name, offsetof(struct report, name), sizeof((struct report *)0)->name \
    }
static const struct {
    const char *name;
    size_t offset, size;
} texts[] = {TEXT(install), TEXT(drift), TEXT(unhealthy),
             TEXT(plan),    TEXT(ports), TEXT(answers)};
static_assert(sizeof(struct report) + 256 <= REPORT_SIZE_MAX,
              "a report must fit with the names of its lines");

/* Removes the text up to the next separator from *rest, and returns it. */
static struct bytes split(struct bytes *rest, char separator)
{
    const uint8_t *end = memchr(rest->data, separator, rest->size);
    const struct bytes part = {
        rest->data, end != NULL ? (size_t)(end - rest->data) : rest->size};
    *rest = bytes_after(*rest, part.size + (end != NULL));
    return part;
}

bool record_is_name(const char *name)
{
    return pki_is_name(name) && name[0] != '.';
}

struct bytes record_field(struct bytes text, const char *name)
{
    while (text.size > 0) {
        const struct bytes line = split(&text, '\n');
        if (bytes_starts_with(line, bytes_of(name)) &&
            bytes_starts_with(bytes_after(line, strlen(name)),
                              bytes_of(": "))) {
            return bytes_after(line, strlen(name) + 2);
        }
    }
    return BYTES_NONE;
}

void record_printable(struct bytes text, char *ret, size_t size)
{
    size_t i = 0;
    for (; i < text.size && i < size - 1; i++) {
        const uint8_t c = text.data[i];
        ret[i] = (char)(c >= ' ' && c <= '~' ? c : '?');
    }
    ret[i] = '\0';
}

bool record_id(struct bytes text, char *ret, size_t size)
{
    record_printable(text, ret, size);
    if (text.size != size - 1 || strspn(ret, "0123456789abcdef") != size - 1) {
        ret[0] = '\0';
    }
    return ret[0] != '\0';
}

bool record_release(struct bytes text, char ret[RELEASE_ID_SIZE])
{
    if (bytes_equal(text, bytes_of(RELEASE_ORIGINAL))) {
        record_printable(text, ret, RELEASE_ID_SIZE);
        return true;
    }
    return record_id(text, ret, RELEASE_ID_SIZE);
}

struct bytes record_word(struct bytes *list)
{
    struct bytes word = BYTES_NONE;
    while (word.size == 0 && list->size > 0) {
        word = split(list, ' ');
    }
    return word;
}

bool record_has_word(struct bytes list, const char *word)
{
    while (list.size > 0) {
        if (bytes_equal(record_word(&list), bytes_of(word))) {
            return true;
        }
    }
    return false;
}

void record_message(struct bytes text, char ret[RELEASE_MESSAGE_SIZE])
{
    size_t at = 0;
    while (at < text.size && text.data[at] != '\n') {
        const uint8_t *c = text.data + at;
        const size_t size = text_character(c, text.size - at);
        const bool is_bad = size == 0 || c[0] < ' ' || c[0] == 0x7f ||
                            (c[0] == 0xc2 && c[1] < 0xa0);
        if (at + (is_bad ? 1 : size) >= RELEASE_MESSAGE_SIZE) {
            break;
        }
        memcpy(ret + at, is_bad ? (const uint8_t *)"?" : c, is_bad ? 1 : size);
        at += is_bad ? 1 : size;
    }
    ret[at] = '\0';
}

static bool has_flag(struct bytes text, const char *name)
{
    return bytes_equal(record_field(text, name), bytes_of("yes"));
}

bool stable_parse(struct bytes text, char ret[RELEASE_ID_SIZE])
{
    text.size -= text.size > 0 && text.data[text.size - 1] == '\n';
    return record_id(text, ret, RELEASE_ID_SIZE);
}

static bool parse_step(struct bytes text, uint64_t *ret)
{
    return text_number(record_field(text, "step"), 10, UINT32_MAX, ret);
}

bool trial_parse(struct bytes text, struct trial *ret)
{
    ret->machines = record_field(text, "machines");
    ret->witnesses = record_field(text, "witnesses");
    ret->ports = record_field(text, "ports");
    ret->replaces_keys = has_flag(text, "replace-keys");
    ret->opens_private = has_flag(text, "open-private");
    return record_id(record_field(text, "attempt"), ret->attempt,
                     sizeof ret->attempt) &&
           record_id(record_field(text, "release"), ret->release,
                     sizeof ret->release) &&
           parse_step(text, &ret->step);
}

void trial_write(const struct trial *t, struct buf *to)
{
    buf_printf(to, "attempt: %s\nrelease: %s\nstep: %" PRIu64 "\nmachines:",
               t->attempt, t->release, t->step);
    buf_append(to, t->machines);
    if (t->witnesses.size > 0 || t->ports.size > 0) {
        buf_puts(to, "\nwitnesses:");
        buf_append(to, t->witnesses);
        buf_puts(to, "\nports:");
        buf_append(to, t->ports);
    }
    buf_puts(to, t->replaces_keys ? "\nreplace-keys: yes\n" : "\n");
    buf_puts(to, t->opens_private ? "open-private: yes\n" : "");
}

void report_parse(struct bytes text, struct report *ret)
{
    struct report r = {.state = REPORT_IDLE};
    *ret = (struct report){.state = REPORT_MALFORMED};
    if (text.size > REPORT_SIZE_MAX) {
        return;
    }
    while (r.state < REPORT_MALFORMED &&
           !bytes_equal(record_field(text, "state"),
                        bytes_of(state_names[r.state]))) {
        r.state++;
    }
    (void)record_id(record_field(text, "attempt"), r.attempt, sizeof r.attempt);
    record_printable(record_field(text, "error"), r.error, sizeof r.error);
    for (size_t i = 0; i < count_of(texts); i++) {
        record_printable(record_field(text, texts[i].name),
                         (char *)&r + texts[i].offset, texts[i].size);
    }
    r.is_recovering = has_flag(text, "recovering");
    r.is_member = has_flag(text, "member");
    if (!text_number(record_field(text, "tested"), 10, UINT32_MAX, &r.tested)) {
        r.tested = 0;
    }
    if (r.state != REPORT_MALFORMED && parse_step(text, &r.step) &&
        record_release(record_field(text, "release"), r.release) &&
        record_release(record_field(text, "confirmed"), r.confirmed)) {
        *ret = r;
    }
}

void report_write(const struct report *r, struct buf *to)
{
    buf_printf(to,
               "state: %s\nrelease: %s\nconfirmed: %s\nattempt: %s\n"
               "step: %" PRIu64 "\nerror: %s\n",
               state_names[r->state], r->release, r->confirmed, r->attempt,
               r->step, r->error);
    for (size_t i = 0; i < count_of(texts); i++) {
        const char *text = (const char *)r + texts[i].offset;
        if (text[0] != '\0') {
            buf_printf(to, "%s: %s\n", texts[i].name, text);
        }
    }
    buf_puts(to, r->is_recovering ? "recovering: yes\n" : "");
    buf_puts(to, r->is_member ? "member: yes\n" : "");
    if (r->tested != 0) {
        buf_printf(to, "tested: %" PRIu64 "\n", r->tested);
    }
}

const char *report_state_name(enum report_state state)
{
    return state_names[state];
}
