#include "lib/base/json_writer.h"

#include <inttypes.h>
#include <math.h>

#include "lib/base/json.h"
#include "lib/base/text.h"

static void push(struct json_writer *w, const char *opener, char closer)
{
    must(w->depth < JSON_DEPTH_MAX);
    buf_puts(w->to, opener);
    w->closers[w->depth++] = closer;
    w->needs_comma = false;
}

static void begin_value(struct json_writer *w, const char *name)
{
    if (w->depth == 0 && name != NULL) {
        push(w, "{", '}');
    }
    buf_puts(w->to, w->needs_comma ? "," : "");
    if (name != NULL) {
        json_put_text(w->to, bytes_of(name));
        buf_puts(w->to, ":");
    }
    w->needs_comma = true;
}

void json_add_text(struct json_writer *w, const char *name, struct bytes text)
{
    begin_value(w, name);
    json_put_text(w->to, text);
}

void json_add_optional(struct json_writer *w, const char *name,
                       const char *text)
{
    begin_value(w, name);
    if (text[0] != '\0') {
        json_put_text(w->to, bytes_of(text));
    } else {
        buf_puts(w->to, "null");
    }
}

void json_add_base64(struct json_writer *w, const char *name, struct bytes b)
{
    begin_value(w, name);
    buf_puts(w->to, "\"");
    base64_put(w->to, b);
    buf_puts(w->to, "\"");
}

void json_add_int(struct json_writer *w, const char *name, int64_t number)
{
    begin_value(w, name);
    buf_printf(w->to, "%" PRId64, number);
}

void json_add_uint(struct json_writer *w, const char *name, uint64_t number)
{
    begin_value(w, name);
    buf_printf(w->to, "%" PRIu64, number);
}

void json_add_real(struct json_writer *w, const char *name, double number)
{
    begin_value(w, name);
    buf_printf(w->to, isfinite(number) ? "%.6g" : "null", number);
}

void json_add_bool(struct json_writer *w, const char *name, bool value)
{
    begin_value(w, name);
    buf_puts(w->to, value ? "true" : "false");
}

void json_add_null(struct json_writer *w, const char *name)
{
    begin_value(w, name);
    buf_puts(w->to, "null");
}

void json_open_object(struct json_writer *w, const char *name)
{
    begin_value(w, name);
    push(w, "{", '}');
}

void json_open_array(struct json_writer *w, const char *name)
{
    begin_value(w, name);
    push(w, "[", ']');
}

void json_close(struct json_writer *w)
{
    if (w->depth > 0) {
        buf_append_byte(w->to, (uint8_t)w->closers[--w->depth]);
        w->needs_comma = w->depth > 0;
    }
}

void json_finish(struct json_writer *w)
{
    while (w->depth > 0) {
        json_close(w);
    }
}
