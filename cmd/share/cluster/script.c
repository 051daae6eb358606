#include "cmd/share/cluster/script.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/file.h"
#include "lib/base/path.h"
#include "lib/base/text.h"
#include "lib/base/time_units.h"
#include "lib/kv/trial.h"
#include "lib/kv/words.h"

/* In this time, a link of 300 kbit/s carries the largest response, of 2 MiB. */
#define SLOW_TRANSFER_NS (60 * SECOND_NS)

void script_fini(struct script *t)
{
    buf_fini(&t->compares);
    buf_fini(&t->operations);
}

/* --- building --- */

static void put_key_with(struct buf *to, struct store_key k, const char *suffix)
{
    scoped_buf name = {0};
    buf_printf(&name, "%s%s%s", k.top, k.key + 1, suffix);
    words_quote(to, buf_bytes(&name));
}

static void put_key(struct buf *to, struct store_key k)
{
    put_key_with(to, k, k.is_directory ? "/" : "");
}

void script_compare(struct script *t, struct store_key k, char relation,
                    int64_t revision)
{
    buf_puts(&t->compares, "mod(");
    put_key(&t->compares, k);
    buf_printf(&t->compares, ") %c \"%" PRId64 "\"\n", relation, revision);
}

/* '0' is the character after '/'. */
void script_compare_below(struct script *t, struct store_key k,
                          int64_t revision)
{
    buf_puts(&t->compares, "mod(");
    put_key_with(&t->compares, k, "/");
    buf_puts(&t->compares, ", ");
    put_key_with(&t->compares, k, "0");
    buf_printf(&t->compares, ") < \"%" PRId64 "\"\n", revision + 1);
}

static void add_xattr(void *list, const char *name, struct bytes value)
{
    buf_printf(list, ",%s=", name);
    for (size_t i = 0; i < value.size; i++) {
        buf_printf(list, "%02x", value.data[i]);
    }
}

static void put_xattrs(struct buf *to, const struct side *s,
                       const struct step *step)
{
    scoped_buf list = {0}; /* with a comma before each */
    if (!s->is_plain) {
        side_list_xattrs(step, add_xattr, &list);
    }
    if (list.size > 0) {
        buf_printf(to, "--xattr=%s ", buf_text(&list) + 1);
    }
}

int script_put(struct script *t, const struct side *s, struct store_key k,
               const struct step *step)
{
    const struct entry *e = &step->to;
    struct buf *to = &t->operations;
    scoped_buf contents = {0};
    const struct file_access access = side_source_access(s, k.key, e);
    const int error =
        entry_has_contents(e) ? blobs_get(s->blobs, e, &contents) : 0;
    if (e->kind == ENTRY_LINK) {
        buf_puts(to, "put --mode=777 --symlink ");
    } else {
        buf_printf(to, "put --mode=%o --uid=%u --gid=%u ", access.mode,
                   access.uid, access.gid);
    }
    put_xattrs(to, s, step);
    put_key(to, k);
    buf_puts(to, " ");
    words_quote(to, buf_bytes(&contents));
    buf_puts(to, "\n");
    return error;
}

void script_put_access(struct script *t, const struct side *s,
                       struct store_key k, const struct step *step)
{
    const struct entry *e = &step->to;
    buf_printf(&t->operations,
               "put --ignore-value --ignore-lease --mode=%o --uid=%u --gid=%u ",
               e->mode, e->uid, e->gid);
    put_xattrs(&t->operations, s, step);
    put_key(&t->operations, k);
    buf_puts(&t->operations, "\n");
}

static void add_operation(struct script *t, const char *words,
                          struct store_key k)
{
    buf_printf(&t->operations, "%s ", words);
    put_key(&t->operations, k);
    buf_puts(&t->operations, "\n");
}

void script_delete(struct script *t, struct store_key k)
{
    add_operation(t, "del", k);
}

void script_stat(struct script *t, struct store_key k, bool wants_contents)
{
    add_operation(t, wants_contents ? "get --stat" : "get --stat --keys-only",
                  k);
}

static struct store_key mark_of(const struct source *s)
{
    return (struct store_key){.top = s->mark_key, .key = "A"};
}

void script_change_mark(struct script *t, const struct source *s,
                        const char *from, const char *to)
{
    if (from[0] == '\0' || strcmp(from, MARK_UNKNOWN) == 0) {
        script_compare(t, mark_of(s), from[0] == '\0' ? '=' : '>', 0);
    } else {
        buf_puts(&t->compares, "value(");
        put_key(&t->compares, mark_of(s));
        buf_puts(&t->compares, ") = ");
        words_quote(&t->compares, bytes_of(from));
        buf_puts(&t->compares, "\n");
    }
    if (to[0] != '\0' && strcmp(from, to) != 0) {
        buf_puts(&t->operations, "put ");
        put_key(&t->operations, mark_of(s));
        buf_printf(&t->operations, " \"%s\"\n", to);
    } else if (to[0] == '\0' && from[0] != '\0') {
        script_delete(t, mark_of(s));
    }
}

void script_allow_many(struct script *t, const struct source *s)
{
    script_stat(t, mark_of(s), false);
}

/* --- running --- */

int script_run(const struct script *t, const char *mount, struct buf *response)
{
    char path[PATH_MAX];
    scoped_buf text = {0}, unused = {0};
    struct buf *to = response != NULL ? response : &unused;
    if (script_size(t) > SCRIPT_SIZE_MAX) {
        return E2BIG;
    }
    buf_append(&text, buf_bytes(&t->compares));
    buf_puts(&text, "\n");
    buf_append(&text, buf_bytes(&t->operations));
    buf_puts(&text, "\n\n");
    const int fd =
        open(path_join(mount, ".keelfs/txn", path), O_RDWR | O_CLOEXEC);
    if (fd < 0) {
        return errno;
    }
    int error = file_write_all(fd, buf_bytes(&text));
    error = error == 0 ? file_read_rest(fd, to, SIDE_SIZE_MAX) : error;
    (void)close(fd);
    if (error == EAGAIN) {
        return EBUSY; /* the member has refused it for lack of resources */
    }
    if (error != 0) {
        return error == EINVAL || error == EFBIG ? E2BIG : error;
    }
    if (bytes_starts_with(buf_bytes(to), bytes_of("FAILURE\n"))) {
        return EAGAIN;
    }
    /* After a timeout, the response can be the explanation. */
    return bytes_starts_with(buf_bytes(to), bytes_of("SUCCESS\n")) ? 0
                                                                   : ETIMEDOUT;
}

int script_await_late_response(const struct source *s)
{
    scoped_script t = {0};
    script_stat(&t, mark_of(s), false);
    const int64_t end_ns = clock_ns(CLOCK_MONOTONIC) + SLOW_TRANSFER_NS;
    int error = script_run(&t, s->mount, NULL);
    while (error == ETIMEDOUT && clock_ns(CLOCK_MONOTONIC) < end_ns) {
        (void)sleep(1);
        error = script_run(&t, s->mount, NULL);
    }
    return error;
}

/* --- reading the response --- */

void script_stat_fini(struct script_stat *s)
{
    buf_fini(&s->contents);
    buf_fini(&s->earlier);
}

static bool take_quoted(const char **at, struct buf *ret)
{
    *at += **at == ' ';
    return words_unquote(at, ret);
}

bool script_next_stat(const char **at, struct script_stat *ret)
{
    scoped_buf name = {0}, value = {0};
    const char *line = strstr(*at, "\n\n");
    char *end;
    if (line == NULL) {
        return false;
    }
    ret->revision = strtoll(line + 2, &end, 10);
    ret->has_contents = *end == ' ';
    if (ret->has_contents) {
        ret->mode = (uint32_t)strtoul(end, &end, 8);
        ret->uid = (uint32_t)strtoul(end, &end, 10);
        ret->gid = (uint32_t)strtoul(end, &end, 10);
    }
    *at = end;
    bool is_valid = !ret->has_contents || take_quoted(at, &ret->contents);
    while (is_valid && **at != '\n') {
        is_valid = take_quoted(at, &name) && take_quoted(at, &value);
        if (bytes_equal(buf_bytes(&name), bytes_of(KV_TRIAL_EARLIER))) {
            buf_append(&ret->earlier, buf_bytes(&value));
        } else if (bytes_equal(buf_bytes(&name), bytes_of(SIDE_ACL_CLOSURE)) &&
                   value.size == sizeof ret->closure) {
            ret->closure = get_u64(value.data);
        }
    }
    return is_valid;
}
