#include "cmd/share/files/blobs.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/share/rules/merge.h"
#include "lib/base/arena.h"
#include "lib/base/dir.h"
#include "lib/base/file.h"
#include "lib/base/path.h"

#define NAME_SIZE (2 * SHA256_SIZE + 1)

static const char *name_of(const struct entry *e, char ret[NAME_SIZE])
{
    static const char digits[] = "0123456789abcdef";
    for (size_t i = 0; i < SHA256_SIZE; i++) {
        ret[2 * i] = digits[e->hash[i] >> 4];
        ret[2 * i + 1] = digits[e->hash[i] & 15];
    }
    ret[NAME_SIZE - 1] = '\0';
    return ret;
}

static const char *path_of(const struct blobs *b, const struct entry *e,
                           char ret[PATH_MAX])
{
    char name[NAME_SIZE];
    return path_join(b->directory, name_of(e, name), ret);
}

int blobs_put(struct blobs *b, struct bytes contents, struct entry *ret)
{
    char path[PATH_MAX];
    struct stat present;
    ret->size = contents.size;
    sha256(contents, ret->hash);
    if (b == NULL || (stat(path_of(b, ret, path), &present) == 0 &&
                      (uint64_t)present.st_size == ret->size)) {
        return 0;
    }
    const int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    const int error = fd >= 0 ? file_write_all(fd, contents) : errno;
    (void)close(fd);
    return error;
}

int blobs_get(struct blobs *b, const struct entry *e, struct buf *ret)
{
    char path[PATH_MAX];
    uint8_t hash[SHA256_SIZE];
    const int fd = open(path_of(b, e, path), O_RDONLY | O_CLOEXEC);
    buf_clear(ret);
    int error = fd >= 0 ? file_read_rest(fd, ret, e->size) : errno;
    (void)close(fd);
    sha256(buf_bytes(ret), hash);
    if (error == 0 && memcmp(hash, e->hash, SHA256_SIZE) != 0) {
        (void)unlink(path);
        error = EIO;
    }
    b->has_lost_one |= error != 0;
    return error;
}

void blobs_collect(const struct blobs *b, const struct ledger *l)
{
    scoped_arena arena = {0};
    scoped_dir dir = dir_open(b->directory);
    struct omap needed = {0};
    ledger_each(p, l)
    {
        const struct entry *all[] = {&p->base,
                                     &p->local,
                                     &p->shared,
                                     &p->merged,
                                     &p->own.last.on_disk,
                                     &p->own.known.plain,
                                     &p->own.known.on_disk,
                                     &p->own.planned.plain,
                                     &p->own.planned.on_disk};
        for (size_t i = 0; i < count_of(all); i++) {
            if (entry_has_contents(all[i]) &&
                (i == 0 || !entry_equal(all[i], all[0]))) {
                struct omap_node *node = arena_get_zeroed(&arena, sizeof *node);
                node->key =
                    bytes_of(name_of(all[i], arena_get(&arena, NAME_SIZE)));
                (void)omap_insert(&needed, node);
            }
        }
    }
    dir_each (name, &dir) {
        if (omap_find(&needed, bytes_of(name)) == NULL) {
            (void)unlinkat(dir.fd, name, 0);
        }
    }
}

bool blobs_merge(void *blobs, struct merge_input in, struct entry *ret)
{
    scoped_buf base = {0}, shared = {0}, local = {0}, merged = {0};
    return blobs_get(blobs, in.base, &base) == 0 &&
           blobs_get(blobs, in.shared, &shared) == 0 &&
           blobs_get(blobs, in.local, &local) == 0 &&
           merge_texts((struct merge_texts){buf_bytes(&base),
                                            buf_bytes(&shared),
                                            buf_bytes(&local), in.local_yields},
                       &merged) &&
           blobs_put(blobs, buf_bytes(&merged), ret) == 0;
}

bool blobs_copy_lines(void *blobs, const char *keywords,
                      const struct entry *from, const struct entry *into,
                      struct entry *ret)
{
    scoped_buf source = {0}, target = {0}, result = {0};
    *ret = *into;
    return (from->kind == ENTRY_NONE || blobs_get(blobs, from, &source) == 0) &&
           blobs_get(blobs, into, &target) == 0 &&
           merge_copy_lines(keywords, buf_bytes(&source), buf_bytes(&target),
                            &result) &&
           blobs_put(blobs, buf_bytes(&result), ret) == 0;
}
