#include "cmd/ctl/json_result.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/ctl/message.h"
#include "lib/base/json_writer.h"
#include "lib/base/text.h"

static struct {
    FILE *out; /* the original standard output; NULL unless JSON is wanted */
    struct buf text;
    struct json_writer json;
    bool has_printed;
} result = {.json.to = &result.text};

/* Prints or discards what was added so far, because a result may be large. */
static struct json_writer *drain(void)
{
    if (result.out != NULL && result.text.size > 0) {
        (void)fwrite(result.text.data, 1, result.text.size, result.out);
    }
    buf_clear(&result.text);
    return &result.json;
}

void result_text(const char *name, const char *text)
{
    json_add_optional(drain(), name, text);
}

void result_bytes(const char *name, struct bytes bytes)
{
    json_add_base64(drain(), name, result.out != NULL ? bytes : BYTES_NONE);
}

void result_number(const char *name, int64_t number)
{
    json_add_int(drain(), name, number);
}

void result_bool(const char *name, bool value)
{
    json_add_bool(drain(), name, value);
}

void result_words(const char *name, const char *text)
{
    result_open_array(name);
    while (*(text += strspn(text, ", ")) != '\0') {
        const size_t size = strcspn(text, ", ");
        json_add_text(drain(), NULL,
                      (struct bytes){(const uint8_t *)text, size});
        text += size;
    }
    result_close();
}

void result_open_object(const char *name)
{
    json_open_object(drain(), name);
}

void result_open_array(const char *name)
{
    json_open_array(drain(), name);
}

void result_close(void)
{
    json_close(drain());
}

void result_print(void)
{
    const bool is_open = result.json.depth > 0;
    json_finish(&result.json);
    (void)drain();
    if (is_open && result.out != NULL) {
        (void)fputc('\n', result.out);
        (void)fflush(result.out);
        result.has_printed = true;
    }
}

/* A command that fails still prints what it has added, such as a key that is
 * shown only once. */
static void print_failure(void)
{
    while (result.json.depth > 1) {
        result_close();
    }
    if (result.json.depth > 0) {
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
    } else if (result.json.depth == 0 && !result.has_printed) {
        result_open_object(NULL);
    }
    result_print();
    return ferror(result.out) == 0;
}

void result_keep_private(void)
{
    const int fd = result.out != NULL ? fileno(result.out) : STDOUT_FILENO;
    struct stat s;
    /* The mode of another user's file is that user's choice. */
    if (fstat(fd, &s) == 0 && S_ISREG(s.st_mode) &&
        (s.st_mode & S_IROTH) != 0) {
        (void)fchmod(fd, s.st_mode & S_IRWXU);
    }
}
