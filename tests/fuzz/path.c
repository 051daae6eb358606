/* Names of files and keys: what a name stands for has that name, and what is
 * shown can be found. */

#include "fs/core/path.h"
#include "lib/base/must.h"
#include "tests/fuzz/fuzz.h"

static void name(struct bytes prefix, struct bytes directory, struct bytes text)
{
    struct buf key = {0};
    enum fs_name_kind kind;
    if (fs_path_resolve(prefix, directory, text, &kind, &key) == ST_OK &&
        kind == FS_NAME_ORDINARY) {
        struct fs_name back;
        must(fs_path_name(prefix, directory, buf_bytes(&key), &back));
        must(bytes_equal(text, fs_name_bytes(&back)));
    }
    buf_fini(&key);
}

static void key(struct bytes prefix, struct bytes key)
{
    struct buf path = {0};
    size_t directory_size;
    struct fs_name last;
    const bool shown = fs_path_of(prefix, key, true, &path);
    must(fs_path_split(prefix, key, true, &directory_size, &last) == shown);
    if (shown) {
        must(directory_size <= key.size);
        must(last.size <= FS_NAME_MAX);
        must(path.size >= last.size);
        struct buf back = {0};
        enum fs_name_kind kind;
        must(fs_path_resolve(prefix, (struct bytes){key.data, directory_size},
                             fs_name_bytes(&last), &kind, &back) == ST_OK);
        must(bytes_equal(buf_bytes(&back), key));
        buf_fini(&back);
    }
    buf_fini(&path);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz_input in = {{data, size}};
    const uint8_t which = fuzz_byte(&in);
    const struct bytes prefix = bytes_of(which & 1 ? "/registry/" : "/");
    if ((which & 2) == 0) {
        key(prefix, in.left);
        return 0;
    }
    struct buf directory = {0};
    buf_append(&directory, prefix);
    buf_append(&directory, fuzz_bytes(&in, fuzz_byte(&in)));
    buf_append_byte(&directory, '/');
    name(prefix, buf_bytes(&directory), in.left);
    buf_fini(&directory);
    return 0;
}

bool fuzz_seed(size_t n, struct buf *to)
{
    static const char *const seeds[] = {
        "\x01/registry/pods/a",
        "\x02\x01"
        "ab%2Fc",
        "\x02\x01"
        "a%value",
        "\x00"
        "/a//b/",
        "\x02\x01"
        "%+a/b",
        "\x03\x02xy%root",
        "\x02\x01"
        "a%=%00%25",
    };
    static const size_t sizes[] = {17, 8, 9, 7, 7, 9, 11};
    if (n >= count_of(seeds)) {
        return false;
    }
    buf_append(to, (struct bytes){(const uint8_t *)seeds[n], sizes[n]});
    return true;
}
