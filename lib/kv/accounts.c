#include "lib/kv/accounts.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/array.h"
#include "lib/base/file.h"
#include "lib/base/hash/crc32c.h"
#include "lib/base/text.h"

#define FILE_SIZE_MAX ((size_t)256 << 20)

uint32_t name_id_of(struct bytes name)
{
    return NAME_ID_FIRST + crc32c(0, name) % NAME_ID_COUNT;
}

/* Removes and returns the text up to the separator, or all of it. */
static struct bytes take(struct bytes *text, char separator)
{
    const uint8_t *end =
        text->size > 0 ? memchr(text->data, separator, text->size) : NULL;
    const struct bytes part = {
        text->data, end != NULL ? (size_t)(end - text->data) : text->size};
    *text = bytes_after(*text, part.size + (end != NULL));
    return part;
}

void accounts_parse(struct accounts *a, enum account_kind kind,
                    struct bytes text)
{
    struct account_list *list = &a->of[kind];
    while (text.size > 0) {
        struct bytes line = take(&text, '\n');
        const struct bytes name = take(&line, ':');
        uint64_t id;
        (void)take(&line, ':');
        /* Lines with + and - refer to NIS. */
        const bool is_account = name.size > 0 &&
                                memchr(name.data, 0, name.size) == NULL &&
                                strchr("#+-", name.data[0]) == NULL;
        if (is_account &&
            text_number(take(&line, ':'), 10, UINT32_MAX - 1, &id) &&
            may_store_by_name((uint32_t)id)) {
            char *copy = xcalloc(name.size + 1, 1);
            memcpy(copy, name.data, name.size);
            array_grow(list->all, list->count, list->capacity);
            list->all[list->count++] =
                (struct account){(uint32_t)id, name_id_of(name), copy};
        }
    }
}

/* A symbolic link is refused, because it could lead into a mount of this
 * process. */
static int read_file(const char *path, struct buf *to)
{
    struct stat s;
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NOCTTY);
    if (fd < 0) {
        return errno == ENOENT ? 0 : errno;
    }
    const int error = fstat(fd, &s) != 0 ? errno
                      : S_ISREG(s.st_mode)
                          ? file_read_rest(fd, to, FILE_SIZE_MAX)
                          : EINVAL;
    (void)close(fd);
    return error == 0 && to->size > FILE_SIZE_MAX ? EFBIG : error;
}

int accounts_read(struct accounts *ret)
{
    static const char *const paths[] = {
        [ACCOUNT_USER] = "/etc/passwd", [ACCOUNT_GROUP] = "/etc/group"};
    *ret = (struct accounts){0};
    for (enum account_kind kind = 0; kind < ACCOUNT_KINDS; kind++) {
        scoped_buf text = {0};
        const int error = read_file(paths[kind], &text);
        if (error != 0) {
            accounts_fini(ret);
            return error;
        }
        accounts_parse(ret, kind, buf_bytes(&text));
    }
    return 0;
}

void accounts_fini(struct accounts *a)
{
    for (enum account_kind kind = 0; kind < ACCOUNT_KINDS; kind++) {
        for (size_t i = 0; i < a->of[kind].count; i++) {
            free(a->of[kind].all[i].name);
        }
        free(a->of[kind].all);
    }
    *a = (struct accounts){0};
}

const struct account *accounts_find(const struct accounts *a,
                                    enum account_kind kind, uint32_t name_id)
{
    const struct account *found = NULL;
    for (size_t i = 0; i < a->of[kind].count; i++) {
        const struct account *one = &a->of[kind].all[i];
        if (one->name_id != name_id) {
            continue;
        }
        if (found != NULL && found->local_id != one->local_id) {
            return NULL;
        }
        found = one;
    }
    return found;
}

const struct account *accounts_find_local(const struct accounts *a,
                                          enum account_kind kind, uint32_t id)
{
    for (size_t i = 0; i < a->of[kind].count; i++) {
        if (a->of[kind].all[i].local_id == id) {
            return &a->of[kind].all[i];
        }
    }
    return NULL;
}
