#include "cmd/ctl/result.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/ctl/message.h"
#include "lib/base/json.h"
#include "lib/base/text.h"

#define DEPTH_MAX 8

static struct {
    FILE *out; /* the original standard output; NULL unless JSON is wanted */
    /* The closing brackets of the open objects and arrays. */
    char closers[DEPTH_MAX];
    size_t depth;
    bool needs_comma, has_printed;
} result;

static void put_buffer(struct buf *b)
{
    (void)fwrite(b->data, 1, b->size, result.out);
    buf_fini(b);
}

static void push(char opener, char closer)
{
    must(result.depth < DEPTH_MAX);
    (void)fputc(opener, result.out);
    result.closers[result.depth++] = closer;
    result.needs_comma = false;
}

/* Writes what precedes a value. Returns false if no JSON is wanted. */
static bool begin_value(const char *name)
{
    if (result.out == NULL) {
        return false;
    }
    if (result.depth == 0) {
        push('{', '}');
    }
    (void)fputs(result.needs_comma ? "," : "", result.out);
    if (name != NULL) {
        (void)fprintf(result.out, "\"%s\":", name);
    }
    result.needs_comma = true;
    return true;
}

static void put_text(const char *name, struct bytes text)
{
    struct buf b = {0};
    if (!begin_value(name)) {
        return;
    }
    if (text.size > 0) {
        json_put_text(&b, text);
    } else {
        buf_puts(&b, "null");
    }
    put_buffer(&b);
}

void result_text(const char *name, const char *text)
{
    put_text(name, bytes_of(text));
}

void result_bytes(const char *name, struct bytes bytes)
{
    struct buf b = {0};
    if (begin_value(name)) {
        buf_append_byte(&b, '"');
        base64_put(&b, bytes);
        buf_append_byte(&b, '"');
        put_buffer(&b);
    }
}

void result_number(const char *name, int64_t number)
{
    if (begin_value(name)) {
        (void)fprintf(result.out, "%" PRId64, number);
    }
}

void result_bool(const char *name, bool value)
{
    if (begin_value(name)) {
        (void)fputs(value ? "true" : "false", result.out);
    }
}

void result_words(const char *name, const char *text)
{
    result_open_array(name);
    while (*(text += strspn(text, ", ")) != '\0') {
        const size_t size = strcspn(text, ", ");
        put_text(NULL, (struct bytes){(const uint8_t *)text, size});
        text += size;
    }
    result_close();
}

void result_open_object(const char *name)
{
    if (begin_value(name)) {
        push('{', '}');
    }
}

void result_open_array(const char *name)
{
    if (begin_value(name)) {
        push('[', ']');
    }
}

void result_close(void)
{
    if (result.depth > 0) {
        (void)fputc(result.closers[--result.depth], result.out);
        result.needs_comma = true;
    }
}

void result_print(void)
{
    if (result.depth == 0) {
        return;
    }
    while (result.depth > 0) {
        result_close();
    }
    (void)fputc('\n', result.out);
    (void)fflush(result.out);
    result.has_printed = true;
}

/* A command that fails still prints what it has added, such as a key that is
 * shown only once. */
static void print_failure(void)
{
    while (result.depth > 1) {
        result_close();
    }
    if (result.depth > 0) {
        result_bool("failed", true);
        result_print();
    }
}

void result_begin(void)
{
    const int fd = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    result.out = fd >= 0 ? fdopen(fd, "w") : NULL;
    if (result.out == NULL || dup2(STDERR_FILENO, STDOUT_FILENO) < 0) {
        ctl_fail(CTL_ERROR, "cannot write JSON: %s", strerror(errno));
    }
    ctl_on_failure(print_failure);
}

bool result_is_wanted(void)
{
    return result.out != NULL;
}

bool result_end(bool has_succeeded)
{
    if (result.out == NULL) {
        return true;
    }
    if (!has_succeeded) {
        print_failure();
    } else if (result.depth == 0 && !result.has_printed) {
        push('{', '}');
    }
    result_print();
    return ferror(result.out) == 0;
}
