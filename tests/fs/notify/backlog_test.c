/* Local calls on names whose remote changes have not been replayed yet. The
 * kernel of a serializable mount still has the old names then (guarantee
 * R8). */

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/notify/replay.h"
#include "tests/fs/live.h"

/* A step is a letter and one or two names: write, unlink, move, exchange,
 * mkdir or stat. */
static const char *const remote_steps[] = {
    "wa",         "ua",          "mab",    "xab",     "ua wa",
    "mab wa",     "mab wb",      "xab wa", "mab mba", "mab mbc",
    "mab mbc wa", "mac mba mcb", "mab da", "ua da",   "mac mca"};
static const char *const local_steps[] = {"mab", "mba", "mac", "mbc", "xab",
                                          "ua",  "ub",  "da",  "db",  "sa sb"};

static struct live l;
static size_t directory; /* each pair of steps has its own */

static const char *key_of(char name, char key[static 32])
{
    (void)snprintf(key, 32, "/%zu/%c", directory, name);
    return key;
}

static const char *path_of(char name)
{
    char key[32];
    return live_path(&l, 0, key_of(name, key) + 1);
}

static const char *marker_of(char name, char key[static 32])
{
    (void)snprintf(key, 32, "/%zu/%c/", directory, name);
    return key;
}

/* The file's value in the store, "dir" or "-". */
static void stored(char name, char value[static 16])
{
    char key[32];
    live_lock(&l);
    const struct kv_item *item = fake_get(&l.kv, key_of(name, key));
    const bool is_directory = fake_get(&l.kv, marker_of(name, key)) != NULL;
    const struct bytes text =
        item != NULL ? item->value : bytes_of(is_directory ? "dir" : "-");
    (void)snprintf(value, 16, "%.*s", (int)text.size, (const char *)text.data);
    live_unlock(&l);
}

/* The same, through the mount. */
static const char *shown(char name)
{
    const char *text = live_read(path_of(name));
    return text != NULL ? text : errno == EISDIR ? "dir" : "-";
}

static void do_remote(const char *step)
{
    char first[32];
    char second[32];
    (void)key_of(step[1], first);
    live_lock(&l);
    if (step[0] == 'w') {
        (void)fake_put(&l.kv, first, "new");
    } else if (step[0] == 'u') {
        (void)fake_delete(&l.kv, first);
    } else if (step[0] == 'd') {
        (void)fake_put(&l.kv, marker_of(step[1], first), "");
    } else if (step[0] == 'm') {
        (void)fake_move(&l.kv, first, key_of(step[2], second), false, false);
    } else {
        (void)fake_exchange(&l.kv, first, key_of(step[2], second));
    }
    live_unlock(&l);
}

/* A call may fail, but a rename that succeeds has its effect at once. */
static void do_local(const char *step)
{
    struct stat st;
    char before[16];
    char after[16];
    stored(step[1], before);
    if (step[0] == 'u') {
        (void)unlink(path_of(step[1]));
    } else if (step[0] == 'd') {
        (void)mkdir(path_of(step[1]), 0755);
    } else if (step[0] == 's') {
        (void)stat(path_of(step[1]), &st);
    } else if (renameat2(AT_FDCWD, path_of(step[1]), AT_FDCWD, path_of(step[2]),
                         step[0] == 'x' ? RENAME_EXCHANGE : 0) == 0) {
        stored(step[2], after);
        EXPECT_TEXT(after, before);
        EXPECT_TEXT(shown(step[2]), before);
    }
}

static void each_step(const char *steps, void (*run)(const char *step))
{
    while (*steps != '\0') {
        run(steps);
        steps += strcspn(steps, " ");
        steps += *steps == ' ';
    }
}

/* Returns whether replays are still queued. */
static bool pause_replays(bool paused)
{
    live_lock(&l);
    (void)fake_kv_pump(&l.kv);
    l.fs[0]->phase = paused ? FS_PHASE_DRAINING : FS_PHASE_SERVING;
    fs_replay_dispatch(l.fs[0]);
    const bool queued = l.fs[0]->replay->queued > 0;
    live_unlock(&l);
    return queued;
}

static void expect_as_stored(const char *remote, const char *local)
{
    while (pause_replays(false)) {
        (void)usleep(1000);
    }
    for (size_t i = 0; i < 3; i++) {
        const char name = "abc"[i];
        char value[16];
        char found[64];
        char wanted[64];
        stored(name, value);
        (void)snprintf(found, sizeof found, "%s, %s: %c is %s", remote, local,
                       name, shown(name));
        (void)snprintf(wanted, sizeof wanted, "%s, %s: %c is %s", remote, local,
                       name, value);
        EXPECT_TEXT(found, wanted);
    }
}

static void try_all(const char *options)
{
    live_begin(&l, 1, options);
    for (size_t i = 0; i < count_of(remote_steps); i++) {
        for (size_t j = 0; j < count_of(local_steps); j++) {
            char key[32];
            directory++;
            live_lock(&l);
            (void)fake_put(&l.kv, key_of('\0', key), "");
            (void)fake_put(&l.kv, key_of('a', key), "first");
            (void)fake_put(&l.kv, key_of('b', key), "second");
            live_unlock(&l);
            expect_as_stored("before", remote_steps[i]);
            (void)pause_replays(true);
            each_step(remote_steps[i], do_remote);
            (void)pause_replays(true);
            each_step(local_steps[j], do_local);
            expect_as_stored(remote_steps[i], local_steps[j]);
        }
    }
    live_end(&l);
}

TEST(backlog, a_linearizable_mount_ends_with_the_stores_files)
{
    try_all("");
}

TEST(backlog, a_serializable_mount_ends_with_the_stores_files)
{
    try_all("consistency=serializable");
}
