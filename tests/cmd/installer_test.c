/* The installer on a real directory, with a crash before each of its calls. */

#include "cmd/common/installer.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/dir.h"
#include "lib/base/file.h"
#include "tests/support/test.h"

/* --- the disk --- */

static bool lacks_flags;
static int calls_left; /* until a crash, after which every call fails */

static bool has_crashed(void)
{
    errno = EIO;
    return calls_left-- <= 0;
}

#define WRAP(name)                                                             \
    typeof(name) real_##name __asm__("__real_" #name),                         \
        fake_##name __asm__("__wrap_" #name)
WRAP(renameat2);
WRAP(linkat);
WRAP(unlinkat);

int fake_renameat2(int from, const char *old, int to, const char *new,
                   unsigned flags)
{
    if (lacks_flags && flags != 0) {
        errno = EINVAL;
        return -1;
    }
    return has_crashed() ? -1 : real_renameat2(from, old, to, new, flags);
}

int fake_linkat(int from, const char *old, int to, const char *new, int flags)
{
    return has_crashed() ? -1 : real_linkat(from, old, to, new, flags);
}

int fake_unlinkat(int at, const char *name, int flags)
{
    return has_crashed() ? -1 : real_unlinkat(at, name, flags);
}

/* --- one path, whose version is a letter: - is nothing, and / a directory ---
 */

static void put(struct place at, char version)
{
    EXPECT_INT(tree_remove(at.directory, at.name), 0);
    if (version == '/') {
        EXPECT_INT(mkdirat(at.directory, at.name, 0700), 0);
    } else if (version != '-') {
        EXPECT_INT(file_create(at.directory, at.name,
                               (struct bytes){(const uint8_t *)&version, 1},
                               NULL),
                   0);
    }
}

static char get(struct place at)
{
    const int fd = openat(at.directory, at.name, O_RDONLY | O_CLOEXEC);
    char version = fd >= 0 ? '/' : '-';
    if (fd >= 0) {
        (void)!read(fd, &version, 1);
        EXPECT_INT(close(fd), 0);
    }
    return version;
}

static int expect_version(const struct installer_step *s, struct place at,
                          enum installer_version version)
{
    return get(at) == ((const char *)s->arg)[version] ? 0 : EAGAIN;
}

/* The old and the new version. */
static const char *const changes[] = {"-n", "-/", "on", "o-", "/-"};

static struct installer_step prepare(int top, const char *change, bool verifies)
{
    const char old = change[INSTALLER_OLD], new = change[INSTALLER_NEW];
    const struct stage_homes homes = {{top, "stage"}, {-1, "stage"}};
    calls_left = INT_MAX;
    installer_remove_stage(&homes);
    const struct installer_step s = {.action = old == '-'   ? INSTALLER_ADD
                                               : new == '-' ? INSTALLER_REMOVE
                                                            : INSTALLER_REPLACE,
                                     .is_directory = old == '/' || new == '/',
                                     .path = {top, "path"},
                                     .stage = installer_create_stage(&homes),
                                     .old = "old",
                                     .new = "new",
                                     .expect = verifies ? expect_version : NULL,
                                     .arg = change};
    EXPECT(s.stage >= 0);
    put(s.path, old);
    put((struct place){s.stage, s.new}, new);
    put((struct place){s.stage, s.old}, old == '/' ? '/' : '-');
    return s;
}

static void crash_everywhere(int top, const char *change, bool verifies)
{
    const int calls_max = 3; /* one more than a step needs */
    for (int n = 0; n < calls_max * calls_max; n++) {
        const struct installer_step s = prepare(top, change, verifies);
        calls_left = n / calls_max;
        const int error = installer_apply(&s);
        EXPECT(error == 0 || n / calls_max < calls_max - 1);
        EXPECT(get(s.path) == change[INSTALLER_NEW] ||
               (error == EIO && get(s.path) == change[INSTALLER_OLD]));
        calls_left = n % calls_max;
        (void)installer_take_back(&s, NULL);
        calls_left = INT_MAX;
        for (int i = 0; i < 2; i++) {
            EXPECT_INT(installer_take_back(&s, NULL), 0);
            EXPECT_INT(get(s.path), change[INSTALLER_OLD]);
        }
        EXPECT_INT(close(s.stage), 0);
    }
}

TEST(installer, every_step_is_taken_back_after_any_crash)
{
    scoped_dir top = dir_open(test_directory());
    for (size_t i = 0; i < 2 * count_of(changes); i++) {
        lacks_flags = i % 2 != 0;
        crash_everywhere(top.fd, changes[i / 2], true);
        crash_everywhere(top.fd, changes[i / 2], false);
    }
}

TEST(installer, an_edit_before_or_after_a_verified_step_stays)
{
    scoped_dir top = dir_open(test_directory());
    for (size_t i = 0; i < 4 * count_of(changes); i++) {
        const bool edits_first = i / 2 % 2 != 0;
        const struct installer_step s = prepare(top.fd, changes[i / 4], true);
        lacks_flags = i % 2 != 0;
        if (edits_first) {
            put(s.path, 'e');
        }
        EXPECT_INT(installer_apply(&s) != 0, edits_first);
        if (!edits_first) {
            put(s.path, 'e');
        }
        EXPECT_INT(installer_take_back(&s, NULL), 0);
        EXPECT_INT(get(s.path), 'e');
        EXPECT_INT(close(s.stage), 0);
    }
}
