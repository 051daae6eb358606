#include "cmd/deploy/records.h"

#include <inttypes.h>

#include "lib/base/text.h"
#include "lib/pki/token.h"

static const char *const state_names[] = {"idle",    "checking", "checked",
                                          "running", "failed",   "malformed"};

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
    buf_append_byte(to, '\n');
}

bool trial_names(const struct trial *t, const char *machine)
{
    for (struct bytes rest = t->machines; rest.size > 0;) {
        if (bytes_equal(split(&rest, ' '), bytes_of(machine))) {
            return true;
        }
    }
    return false;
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
}

const char *report_state_name(enum report_state state)
{
    return state_names[state];
}
