/* Keys and paths, from filesystem.md section 1. */

#include "fs/core/path.h"

#include <stdlib.h>

#include "lib/base/must.h"
#include "lib/base/prng.h"
#include "tests/fs/rig.h"
#include "tests/support/test.h"

static struct bytes raw(const void *data, size_t size)
{
    return (struct bytes){data, size};
}

/* Goes down a path as the kernel would. *ret_file is set for a last name that
 * is %value or ordinary. ST_INVALID: some name is none. */
static enum status walk(struct bytes prefix, struct bytes path,
                        struct buf *ret_key)
{
    struct buf directory = {.size = 0};
    struct buf key = {.size = 0};
    enum status st = ST_OK;
    buf_append(&directory, prefix);
    for (size_t at = 0; st == ST_OK && at <= path.size;) {
        size_t end = at;
        while (end < path.size && path.data[end] != '/') {
            end++;
        }
        enum fs_name_kind kind;
        st = fs_path_resolve(prefix, buf_bytes(&directory),
                             (struct bytes){path.data + at, end - at}, &kind,
                             &key);
        if (st == ST_OK && kind == FS_NAME_VALUE && end < path.size) {
            st = ST_INVALID; /* a file: nothing is below it */
        }
        if (st == ST_OK) {
            buf_clear(&directory);
            buf_append(&directory, buf_bytes(&key));
            if (kind == FS_NAME_ORDINARY) {
                buf_append_byte(&directory, '/');
            }
        }
        at = end + 1;
    }
    buf_clear(ret_key);
    buf_append(ret_key, buf_bytes(&key));
    buf_fini(&key);
    buf_fini(&directory);
    return st;
}

static void expect_both_ways(const char *prefix, struct bytes key,
                             const char *path)
{
    struct buf text = {.size = 0};
    struct buf back = {.size = 0};
    EXPECT(fs_path_of(bytes_of(prefix), key, true, &text));
    EXPECT_BYTES(buf_bytes(&text), bytes_of(path));
    EXPECT_INT(walk(bytes_of(prefix), buf_bytes(&text), &back), ST_OK);
    EXPECT_BYTES(buf_bytes(&back), key);
    buf_fini(&text);
    buf_fini(&back);
}

/* A row that is mapped otherwise than the contract says shows people other
 * files than they stored. */
TEST(path, table_of_the_contract)
{
    expect_both_ways("/", bytes_of("/config/app/timeout"),
                     "config/app/timeout");
    expect_both_ways("/", bytes_of("/50%"), "50%");
    expect_both_ways("/", bytes_of("/a%20b"), "a%20b");
    expect_both_ways("/", bytes_of("/a/"), "a/%");
    expect_both_ways("/", bytes_of("/a//b"), "a/%/b");
    expect_both_ways("/", bytes_of("/"), "%");
    expect_both_ways("/", bytes_of("//"), "%/%");
    expect_both_ways("/", bytes_of("/a/."), "a/%2E");
    expect_both_ways("/", bytes_of("/a/.."), "a/%2E%2E");
    expect_both_ways("/", bytes_of("/a/..."), "a/...");
    expect_both_ways("/", raw("/a\0b%", 5), "%=a%00b%25");
    expect_both_ways("/", raw("/\0", 2), "%=%00");
    expect_both_ways("/", bytes_of("/%"), "%=%25");
    expect_both_ways("/", bytes_of("/%value/%root"), "%=%25value/%=%25root");
    expect_both_ways("/", bytes_of("/%2E/%2E%2E"), "%=%252E/%=%252E%252E");
    expect_both_ways("/", bytes_of("/%=a/%+b"), "%=%25=a/%=%25+b");
    expect_both_ways("/", bytes_of("foo"), "%root/foo");
    expect_both_ways("/", bytes_of("foo/bar"), "%root/foo/bar");
    expect_both_ways("/", bytes_of("foo/"), "%root/foo/%");
    expect_both_ways("/", bytes_of("/.keelfs"), "%=.keelfs");
    expect_both_ways("/", bytes_of("/.keelfs/y"), "%=.keelfs/y");
    expect_both_ways("/", bytes_of("/x/.keelfs/y"), "x/.keelfs/y");
    expect_both_ways("/", bytes_of(".keelfs"), "%root/.keelfs");
    expect_both_ways("/app/", bytes_of("/app/.keelfs"), "%=.keelfs");
    expect_both_ways("/app/", bytes_of("/app/%root"), "%=%25root");
    expect_both_ways("/", bytes_of("/app/.keelfs"), "app/.keelfs");
    expect_both_ways("/", bytes_of("/.keelfs2"), ".keelfs2");
    expect_both_ways("/app/", bytes_of("/app/x"), "x");
    expect_both_ways("/", bytes_of("/a\xff\n b"), "a\xff\n b");
}

/* What mounts tell each other is not for programs to find. */
TEST(path, reserved_keys_have_none)
{
    struct buf text = {.size = 0};
    EXPECT(
        !fs_path_of(bytes_of("/"), raw("\0keelfs/locks/1", 15), true, &text));
    EXPECT(!fs_path_of(bytes_of("/"), raw("\0keelfs/", 8), false, &text));
    EXPECT_INT(walk(bytes_of("/"), bytes_of("%root/%=%00keelfs"), &text),
               ST_INVALID);
    buf_fini(&text);
    expect_both_ways("/", raw("\0keelfs2", 8), "%root/%=%00keelfs2");
    expect_both_ways("/", raw("/\0keelfs", 8), "%=%00keelfs");
}

/* What a local disk takes as a name, people copy in and want to find. */
TEST(path, ordinary_names_are_the_key)
{
    static const char *const names[] = {
        "%%",     "%a",   "%25",       "%00",     "%2F",     "%2e",
        "%2E%2e", "%2E.", "%values",   "%Value",  "a%2Eb",   "%s",
        "100%%",  "a%+",  "a%=b",      "%-",      "a%value", "%roots",
        "half%4", "...",  "%2E%2E%2E", "% value", "=",       "+",
        "-",      "%25%"};
    for (size_t i = 0; i < count_of(names); i++) {
        char key[64];
        (void)snprintf(key, sizeof key, "/d/%s", names[i]);
        expect_both_ways("/d/", bytes_of(key), names[i]);
        expect_both_ways("/", bytes_of(key), key + 1);
    }
}

/* The value of a key that is a directory too has a name of its own. */
TEST(path, value_of_a_directory)
{
    struct buf key = {.size = 0};
    EXPECT_INT(walk(bytes_of("/"), bytes_of("a/%value"), &key), ST_OK);
    EXPECT_BYTES(buf_bytes(&key), bytes_of("/a"));
    EXPECT_INT(walk(bytes_of("/"), bytes_of("a/%/%value"), &key), ST_OK);
    EXPECT_BYTES(buf_bytes(&key), bytes_of("/a/"));
    EXPECT_INT(walk(bytes_of("/"), bytes_of("%value"), &key), ST_INVALID);
    EXPECT_INT(walk(bytes_of("/app/"), bytes_of("%value"), &key), ST_INVALID);
    EXPECT_INT(walk(bytes_of("/"), bytes_of("%root/%value"), &key), ST_INVALID);
    buf_fini(&key);
}

/* Two names for one key, and a program that lists sees another tree than one
 * that opens. */
TEST(path, what_the_table_would_not_produce_is_no_name)
{
    static const char *const bad[] = {
        "%=",
        "%=a",
        "%=%",
        "%=%2",
        "%=%25",
        "%=%25a",
        "%=%2525",
        "%=a%00%",
        "%=%2E",
        "%=..",
        "%=%00%2F",
        "%=%00%2e",
        "%=%00%41",
        "%=%25Value",
        "%+",
        "%+a",
        "%+a/b",
        "%root/%",
        "x/%root",
        "%root/%/a",
        "%root/%root",
        ".keelfs",
        "x/%=.keelfs",
        "%=%25values",
        "%value",
        "%root/%=.keelfs",
        "%=%25=%",
        ".",
        "..",
        "a/.",
        "",
    };
    struct buf key = {.size = 0};
    for (size_t i = 0; i < count_of(bad); i++) {
        const bool fine = strcmp(bad[i], "%=%25") == 0; /* the key "/%" */
        const enum status st = walk(bytes_of("/"), bytes_of(bad[i]), &key);
        if ((st == ST_OK) != fine) {
            fail_msg("'%s' is %s", bad[i], status_name(st));
        }
    }
    EXPECT_INT(walk(bytes_of("/app/"), bytes_of("%root"), &key), ST_INVALID);
    buf_fini(&key);
}

static struct bytes repeated(struct buf *to, const char *before, char what,
                             size_t count, const char *after)
{
    buf_clear(to);
    buf_append(to, bytes_of(before));
    for (size_t i = 0; i < count; i++) {
        buf_append_byte(to, (uint8_t)what);
    }
    buf_append(to, bytes_of(after));
    buf_append_byte(to, 0); /* for those who want text */
    return (struct bytes){to->data, to->size - 1};
}

/* 255 bytes fit; 256 are continued; a split where none is needed, or at
 * another place, is no name. */
TEST(path, continued_names_have_one_form)
{
    struct buf key = {.size = 0};
    struct buf path = {.size = 0};
    struct buf back = {.size = 0};
    (void)repeated(&path, "", 'a', 255, "");
    expect_both_ways("/", repeated(&key, "/", 'a', 255, ""),
                     (const char *)path.data);
    static const struct {
        const char *end, *rest; /* of the key, and of the path */
    } rows[] = {{"abc", "abc"},           {"%20", "%20"},
                {"%value", "%=%25value"}, {"%+a", "%=%25+a"},
                {"%2E", "%=%252E"},       {"abc/", "abc/%"},
                {"abc//d", "abc/%/d"},    {".keelfs", ".keelfs"}};
    for (size_t i = 0; i < count_of(rows); i++) {
        char rest[32];
        (void)snprintf(rest, sizeof rest, "/%s", rows[i].rest);
        (void)repeated(&path, "%+", 'a', 253, rest);
        expect_both_ways("/", repeated(&key, "/", 'a', 253, rows[i].end),
                         (const char *)path.data);
        (void)repeated(&path, "%+", '%', 253, rest);
        expect_both_ways("/", repeated(&key, "/", '%', 253, rows[i].end),
                         (const char *)path.data);
    }
    static const struct {
        size_t count;
        const char *rest;
    } bad[] = {{253, "/aa"}, {252, "/aaaa"},  {254, "/aaaa"}, {253, "/%value"},
               {253, "/%"},  {253, "/%root"}, {1, "/a"}};
    for (size_t i = 0; i < count_of(bad); i++) {
        EXPECT_INT(walk(bytes_of("/"),
                        repeated(&path, "%+", 'a', bad[i].count, bad[i].rest),
                        &back),
                   ST_INVALID);
    }
    buf_fini(&key);
    buf_fini(&path);
    buf_fini(&back);
}

/* A key that is likely to hit the table's rows. */
static void random_key(struct prng *p, struct buf *key)
{
    static const char *const pieces[] = {
        "/",   "a",   "%",      ".",       "..",    "",   "//", "\xff",
        "-",   "%41", "%value", ".keelfs", "%root", "\n", "%=", "%+",
        "%25", "%00", "%2E",    "%2E%2E",  "=",     "+",  "/%", "/."};
    const size_t count = 1 + prng_below(p, 8);
    buf_clear(key);
    for (size_t i = 0; i < count; i++) {
        if (prng_chance(p, 1, 8)) {
            const size_t size = prng_chance(p, 1, 2) ? 250 + prng_below(p, 10)
                                                     : prng_below(p, 600);
            const uint64_t rare = 1 + prng_below(p, 300);
            for (size_t j = 0; j < size; j++) {
                buf_append_byte(key, !prng_chance(p, 1, rare)
                                         ? (uint8_t)('a' + j % 3)
                                     : prng_chance(p, 1, 2) ? '%'
                                                            : 0);
            }
        } else if (prng_chance(p, 1, 6)) {
            buf_append_byte(key, (uint8_t)prng_below(p, 256));
        } else {
            buf_append(key, bytes_of(pieces[prng_below(p, count_of(pieces))]));
        }
    }
    if (key->size == 0) {
        buf_append_byte(key, 'k');
    }
}

static const char *const prefixes[] = {"/", "/p/", "//", "p/", "/%/"};

/* Every byte string that can be a key has one path, which names it and nothing
 * else; so two keys never have one path. */
TEST(path, total_and_reversible)
{
    struct prng p;
    prng_init(&p, test_seed());
    struct buf key = {.size = 0};
    struct buf rest = {.size = 0};
    struct buf path = {.size = 0};
    struct buf back = {.size = 0};
    for (size_t i = 0; i < 50000; i++) {
        const struct bytes prefix = bytes_of(prefixes[i % count_of(prefixes)]);
        random_key(&p, &rest);
        buf_clear(&key);
        buf_append(&key, i % count_of(prefixes) == 0 ? BYTES_NONE : prefix);
        buf_append(&key, buf_bytes(&rest));
        buf_clear(&path);
        EXPECT(fs_path_of(prefix, buf_bytes(&key), true, &path));
        EXPECT_INT(walk(prefix, buf_bytes(&path), &back), ST_OK);
        EXPECT_BYTES(buf_bytes(&back), buf_bytes(&key));

        size_t directory_size;
        struct fs_name last;
        EXPECT(fs_path_split(prefix, buf_bytes(&key), true, &directory_size,
                             &last));
        EXPECT_BYTES(
            fs_name_bytes(&last),
            bytes_after(buf_bytes(&path), fs_path_component(buf_bytes(&path))));
        EXPECT(directory_size <= key.size);
    }
    buf_fini(&key);
    buf_fini(&rest);
    buf_fini(&path);
    buf_fini(&back);
}

/* From the other side: whatever text resolves is the path of what it resolves
 * to. Continued names may lead to directories that no key is in. */
TEST(path, what_resolves_is_the_path)
{
    struct prng p;
    prng_init(&p, test_seed() + 1);
    struct buf text = {.size = 0};
    struct buf key = {.size = 0};
    struct buf path = {.size = 0};
    size_t valid = 0;
    for (size_t i = 0; i < 50000; i++) {
        const struct bytes prefix = bytes_of(prefixes[i % count_of(prefixes)]);
        random_key(&p, &text);
        if (walk(prefix, buf_bytes(&text), &key) != ST_OK || key.size == 0) {
            continue;
        }
        const size_t last = fs_path_component(buf_bytes(&text));
        const struct bytes name = bytes_after(buf_bytes(&text), last);
        if (bytes_equal(name, bytes_of(FS_VALUE_NAME)) ||
            bytes_starts_with(name, bytes_of("%+"))) {
            continue;
        }
        valid++;
        buf_clear(&path);
        EXPECT(fs_path_of(prefix, buf_bytes(&key), true, &path));
        EXPECT_BYTES(buf_bytes(&path), buf_bytes(&text));
    }
    EXPECT(valid > 1000);
    buf_fini(&text);
    buf_fini(&key);
    buf_fini(&path);
}

/* Whatever a local disk takes as a name is one here, and the key itself, but
 * for the few that the contract lists. */
TEST(path, names_of_a_local_disk)
{
    struct prng p;
    prng_init(&p, test_seed() + 3);
    struct buf name = {.size = 0};
    struct buf key = {.size = 0};
    struct buf wanted = {.size = 0};
    for (size_t i = 0; i < 50000; i++) {
        random_key(&p, &name);
        for (size_t j = 0; j < name.size; j++) {
            name.data[j] =
                name.data[j] == '/' || name.data[j] == 0 ? '%' : name.data[j];
        }
        const struct bytes text = {name.data,
                                   name.size > 255 ? 255 : name.size};
        static const char *const taken[] = {"%",     "%value", "%2E", "%2E%2E",
                                            "%root", ".",      ".."};
        bool is_taken = bytes_starts_with(text, bytes_of("%=")) ||
                        bytes_starts_with(text, bytes_of("%+"));
        for (size_t j = 0; j < count_of(taken); j++) {
            is_taken = is_taken || bytes_equal(text, bytes_of(taken[j]));
        }
        if (is_taken) {
            continue;
        }
        enum fs_name_kind kind;
        EXPECT_INT(
            fs_path_resolve(bytes_of("/"), bytes_of("/d/"), text, &kind, &key),
            ST_OK);
        EXPECT_INT(kind, FS_NAME_ORDINARY);
        buf_clear(&wanted);
        buf_append(&wanted, bytes_of("/d/"));
        buf_append(&wanted, text);
        EXPECT_BYTES(buf_bytes(&key), buf_bytes(&wanted));
    }
    buf_fini(&name);
    buf_fini(&key);
    buf_fini(&wanted);
}

/* A listing names keys as a look-up resolves them. */
TEST(path, listed_names_resolve_to_what_was_listed)
{
    struct prng p;
    prng_init(&p, test_seed() + 2);
    struct buf key = {.size = 0};
    struct buf directory = {.size = 0};
    struct buf back = {.size = 0};
    for (size_t i = 0; i < 20000; i++) {
        random_key(&p, &key);
        buf_clear(&directory);
        buf_append(&directory, bytes_of("/dir/"));
        buf_append(&directory, buf_bytes(&key));
        const struct bytes prefix = bytes_of(i % 2 == 0 ? "/" : "/dir/");
        struct fs_name name;
        EXPECT(fs_path_name(prefix, bytes_of("/dir/"), buf_bytes(&directory),
                            &name));
        enum fs_name_kind kind;
        EXPECT_INT(fs_path_resolve(prefix, bytes_of("/dir/"),
                                   fs_name_bytes(&name), &kind, &back),
                   ST_OK);
        EXPECT_INT(kind, name.more ? FS_NAME_CONTINUED : FS_NAME_ORDINARY);
        EXPECT_BYTES(buf_bytes(&back), raw(directory.data, name.covered));
    }
    buf_fini(&key);
    buf_fini(&directory);
    buf_fini(&back);
}

/* Keys of a store, and how often its mount shows each. */
struct shown {
    struct rig rig;
    struct bytes prefix;
    struct buf keys[3000];
    size_t times[3000];
    size_t count;
};

static size_t *times_of(struct shown *s, struct bytes key)
{
    for (size_t i = 0; i < s->count; i++) {
        if (bytes_equal(buf_bytes(&s->keys[i]), key)) {
            return &s->times[i];
        }
    }
    return NULL;
}

/* Goes through a directory whose path, with a slash behind it, is given. */
static void go_through(struct shown *s, uint64_t node, struct buf *path)
{
    char *names = strdup(rig_list(&s->rig, node, 4096, false));
    const size_t size = path->size;
    struct buf key = {.size = 0};
    for (char *at = names; at != NULL;) {
        char *name = strsep(&at, " ");
        const size_t last = strlen(name) - 1;
        const bool is_directory = name[last] == '/';
        if (strcmp(name, "./") == 0 || strcmp(name, "../") == 0) {
            continue;
        }
        name[last] = is_directory ? 0 : name[last];
        struct fuse_entry_out entry;
        EXPECT_INT(rig_lookup(&s->rig, node, name, &entry), 0);
        buf_append(path, bytes_of(name));
        if (is_directory) {
            buf_append_byte(path, '/');
            go_through(s, entry.nodeid, path);
        } else {
            EXPECT_INT(walk(s->prefix, buf_bytes(path), &key), ST_OK);
            size_t *times = times_of(s, buf_bytes(&key));
            EXPECT(times != NULL);
            ++*times;
        }
        path->size = size;
    }
    buf_fini(&key);
    free(names);
}

static struct shown shown;

static void shown_begin(const char *prefix)
{
    char options[32];
    (void)snprintf(options, sizeof options, "prefix=%s", prefix);
    shown.count = 0;
    shown.prefix = bytes_of(prefix);
    rig_begin(&shown.rig, options);
}

static void shown_add(struct bytes key)
{
    if (key.size == 0 || times_of(&shown, key) != NULL) {
        return;
    }
    (void)fake_put_bytes(&shown.rig.kv, key, bytes_of("v"));
    shown.times[shown.count] = 0;
    shown.keys[shown.count] = (struct buf){.size = 0};
    buf_append(&shown.keys[shown.count++], key);
}

static void expect_each_once(void)
{
    struct buf path = {.size = 0};
    go_through(&shown, FUSE_ROOT_ID, &path);
    for (size_t i = 0; i < shown.count; i++) {
        const bool there =
            bytes_starts_with(buf_bytes(&shown.keys[i]), shown.prefix) ||
            bytes_equal(shown.prefix, bytes_of("/"));
        EXPECT_INT(shown.times[i], there ? 1 : 0);
        buf_fini(&shown.keys[i]);
    }
    buf_fini(&path);
    rig_end(&shown.rig);
}

/* Keys that share beginnings of all sizes, and some that do not. */
static void shown_add_random(struct prng *p, size_t count)
{
    struct buf key = {.size = 0};
    struct buf rest = {.size = 0};
    while (shown.count < count) {
        buf_clear(&key);
        if (shown.count > 0 && prng_chance(p, 2, 3)) {
            const struct buf *other = &shown.keys[prng_below(p, shown.count)];
            const size_t size = prng_below(p, other->size + 1);
            buf_append(&key, (struct bytes){other->data, size});
        } else if (prng_chance(p, 8, 9)) {
            buf_append(&key, shown.prefix);
        }
        random_key(p, &rest);
        buf_append(&key, buf_bytes(&rest));
        for (size_t i = 0; i < key.size; i++) {
            key.data[i] = key.data[i] == ' ' ? '_' : key.data[i];
        }
        if (key.size < 2000) {
            shown_add(buf_bytes(&key));
        }
    }
    buf_fini(&key);
    buf_fini(&rest);
}

/* Whoever goes through the tree finds each key once: none twice, none hidden
 * behind another, whatever beginnings they share. */
TEST(path, the_tree_shows_each_key_once)
{
    struct prng p;
    prng_init(&p, test_seed());
    for (size_t i = 0; i < 20; i++) {
        shown_begin(i % 2 == 0 ? "/" : "/p/");
        shown_add_random(&p, 150);
        expect_each_once();
    }
    shown_begin("/");
    shown_add_random(&p, count_of(shown.keys));
    expect_each_once();
}

/* How much of a long component one directory takes must not change with what
 * comes behind it, or that directory is listed again and again. */
TEST(path, the_tree_shows_each_key_once_where_names_are_cut)
{
    static const char *const begins[] = {"", "%=", "%%%%%%%%%%%%%%%%%%%%%%"};
    static const uint8_t next[] = {0, 1, '$', '%', '&', '.', '0', 'a', 0xff};
    struct buf key = {.size = 0};
    for (size_t i = 0; i < count_of(begins) * 2; i++) {
        shown_begin("/");
        for (size_t size = 180; size < 260; size++) {
            for (size_t j = 0; j < count_of(next); j++) {
                buf_clear(&key);
                buf_append_byte(&key, '/');
                buf_append(&key, bytes_of(begins[i / 2]));
                buf_append_byte(&key, i % 2 == 0 ? 0 : 'b');
                while (key.size < size) {
                    buf_append_byte(&key, 'a');
                }
                buf_append_byte(&key, next[j]);
                while (key.size < size + 80) {
                    buf_append_byte(&key, 'c');
                }
                shown_add(buf_bytes(&key));
            }
        }
        expect_each_once();
    }
    buf_fini(&key);
}

TEST(path, ends_of_ranges)
{
    struct buf end = {.size = 0};
    fs_path_end(bytes_of("/a/"), &end);
    EXPECT_BYTES(buf_bytes(&end), bytes_of("/a0"));
    fs_path_end(bytes_of("a\xff\xff"), &end);
    EXPECT_BYTES(buf_bytes(&end), bytes_of("b"));
    fs_path_end(bytes_of("\xff"), &end);
    EXPECT_BYTES(buf_bytes(&end), raw("", 1));
    buf_fini(&end);
}
