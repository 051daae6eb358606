#include "cmd/share/cluster/source_list.h"

#include <errno.h>
#include <fcntl.h>

#include "cmd/share/cluster/change_log.h"
#include "cmd/share/rules/ignore.h"
#include "cmd/share/rules/obstacles.h"
#include "lib/base/dir.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"

/* A key can be a file's and a directory's at once. The mount shows the latter.
 */
static struct listed_path *add(struct source_list *to, struct bytes key,
                               int64_t revision)
{
    struct listed_path *new = arena_get_zeroed(&to->arena, sizeof *new);
    new->node.key = bytes_of(arena_text(&to->arena, key));
    new->revision = REVISION_NONE;
    struct listed_path *p = (void *)omap_insert(&to->paths, &new->node);
    p = p != NULL ? p : new;
    p->revision = revision > p->revision ? revision : p->revision;
    return p;
}

/* --- from the keys --- */

struct listing {
    const struct source *source;
    const char *directory;
    struct source_list *list;
};

/* A part of a key that is no valid name gets a reserved one, as on the mount.
 * Of a long one, the beginning is enough to find it. */
static void put_name(struct buf *key, const char *name, size_t size)
{
    static const char *const dots[] = {"%", "%2E", "%2E%2E"};
    if (size <= 2 && strspn(name, ".") >= size) {
        buf_printf(key, "/%s", dots[size]);
    } else if (size > NAME_MAX) {
        buf_printf(key, "/%%+%.*s", NAME_MAX - 2, name);
    } else {
        buf_append_byte(key, '/');
        buf_append(key, (struct bytes){(const uint8_t *)name, size});
    }
}

/* Most keys lie in the same directory as the one before. That and all above it
 * are in the list already. */
static const char *skip_recent_directory(const struct source_list *list,
                                         size_t root, const char *rest,
                                         struct buf *key)
{
    if (list->recent == NULL) {
        return rest;
    }
    const char *recent = (const char *)list->recent->node.key.data;
    const struct bytes below_root = bytes_after(list->recent->node.key, 1);
    const bool is_inside = key_root(recent) == root &&
                           bytes_starts_with(bytes_of(rest), below_root) &&
                           rest[below_root.size] == '/';
    if (!is_inside) {
        return rest;
    }
    buf_append(key, below_root);
    return rest + below_root.size;
}

/* Adds the path and those above it, up to a scratch name or an obstacle. */
static void add_path(struct source_list *to, size_t root, const char *rest,
                     int64_t revision)
{
    scoped_buf key = {0};
    buf_append_byte(&key, (uint8_t)('A' + root));
    rest = skip_recent_directory(to, root, rest, &key);
    while (rest[0] != '\0' && strcmp(rest, "/") != 0 &&
           obstacle_of_key(buf_text(&key)) == OBSTACLE_NONE) {
        const size_t size = strcspn(rest + 1, "/"), start = key.size + 1;
        if (to->recent == NULL ||
            !bytes_equal(to->recent->node.key, buf_bytes(&key))) {
            to->recent = add(to, buf_bytes(&key), REVISION_NONE);
            to->recent->is_directory = true;
        }
        put_name(&key, rest + 1, size);
        if (ignore_is_scratch(buf_text(&key) + start)) {
            return;
        }
        rest += size + 1;
    }
    add(to, buf_bytes(&key), revision)->is_directory |= rest[0] != '\0';
}

static void note_key(void *arg, char *key, int64_t revision)
{
    const struct listing *l = arg;
    const struct source *s = l->source;
    const char *first = s->roots[0].key;
    const size_t home = s->roots[0].is_file
                            ? (size_t)(safe_path_last(first) - first) - 1
                            : strlen(first);
    if (revision > l->list->newest_revision) {
        l->list->newest_revision = revision;
    }
    if (strcmp(key, s->mark_key) == 0) {
        l->list->mark = MARK_LISTED;
    }
    if (strncmp(key, first, home) == 0 && strcmp(key + home, "/") == 0) {
        l->list->attrs_revision = revision;
    }
    for (size_t i = 0; i < s->side.ledger->roots_count; i++) {
        const size_t size = strlen(s->roots[i].key);
        if (strcmp(s->roots[i].directory, l->directory) == 0 &&
            strncmp(key, s->roots[i].key, size) == 0 &&
            (key[size] == '\0' || key[size] == '/')) {
            add_path(l->list, i, key + size, revision);
        }
    }
}

/* --- from the directories --- */

/* NOLINTNEXTLINE(misc-no-recursion): SHARE_DEPTH_MAX limits it */
static int walk(struct place at, struct buf *key, int depth,
                struct source_list *to)
{
    const size_t size = key->size;
    scoped_dir dir = dir_of(
        side_open(at.directory, at.name, O_RDONLY | O_DIRECTORY, depth == 0));
    int error = 0;
    if (dir.error != ENOENT) {
        (void)add(to, buf_bytes(key), REVISION_UNKNOWN);
    }
    dir_each (name, &dir) {
        buf_printf(key, "/%s", name);
        if (obstacle_of_key(buf_text(key)) != OBSTACLE_NONE) {
            const bool is_control = depth == 0 && strcmp(name, ".keelfs") == 0;
            if (!is_control) {
                add(to, buf_bytes(key), REVISION_NONE);
            }
        } else if (error == 0 && !ignore_is_scratch(name)) {
            error = walk((struct place){dir.fd, name}, key, depth + 1, to);
        }
        key->size = size;
    }
    const bool is_leaf = side_is_missing(dir.error) || dir.error == EACCES;
    return error != 0 || is_leaf ? error : dir.error;
}

static int walk_root(const struct side *s, size_t root, struct source_list *to)
{
    scoped_buf key = {0};
    buf_append_byte(&key, (uint8_t)('A' + root));
    scoped_place at = side_place(s, buf_text(&key));
    if (at.directory < 0) {
        return side_is_missing(errno) ? 0 : errno;
    }
    return walk(at, &key, 0, to);
}

/* The keys cannot be listed if the directory is missing or very large, or if
 * the machine's roles deny it a part. A mount point exists even without a key.
 */
static int list_directory(const struct source *s, const char *directory,
                          struct source_list *to)
{
    struct listing listing = {s, directory, to};
    const int failure =
        change_log_list(s->mount, directory, note_key, &listing);
    const bool walks = failure == EFBIG || failure == EACCES ||
                       failure == EINVAL || side_is_missing(failure);
    int error = walks ? 0 : failure;
    to->is_of_one_revision =
        !walks && strcmp(directory, s->roots[0].directory) == 0;
    if (walks && strcmp(directory, s->roots[0].directory) == 0) {
        to->mark = MARK_POSSIBLE;
    }
    for (size_t i = 0; i < s->side.ledger->roots_count && error == 0; i++) {
        if (strcmp(s->roots[i].directory, directory) != 0) {
            continue;
        }
        if (walks) {
            error = walk_root(&s->side, i, to);
        } else if (strcmp(side_root(&s->side, i), s->mount) == 0) {
            add_path(to, i, "", REVISION_NONE);
        }
    }
    return error;
}

int source_list_all(const struct source *s, struct source_list *to)
{
    int error = 0;
    for (size_t i = 0; i < s->side.ledger->roots_count && error == 0; i++) {
        if (s->roots[i].is_first_of_directory) {
            error = list_directory(s, s->roots[i].directory, to);
        }
    }
    return error;
}
