#include "cmd/local/manual.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/ctl/message.h"
#include "lib/base/dir.h"
#include "lib/base/file.h"
#include "lib/base/input.h"
#include "lib/base/must.h"

#define FILE_SIZE_MAX        ((size_t)16 << 20)
#define OPEN_DIRECTORIES_MAX 8

static const char *const man_pages[] = {"man1/keelfs.1", "man8/keelfs-server.8",
                                        NULL};
static const char *const others[] = {"docs", "examples", "README.md",
                                     "CHANGELOG.md", NULL};

/* The state of a walk, because nftw() passes no argument. */
static struct {
    uid_t owner;    /* of the program */
    mode_t readers; /* the read permissions of the archive's files */
    const char *from, *to;
    struct fault why;
} walk;

static void cut_last_name(char *path)
{
    char *slash = strrchr(path, '/');
    if (slash != NULL) {
        *slash = '\0';
    }
}

static bool find_program_directory(char ret[PATH_MAX])
{
    if (realpath("/proc/self/exe", ret) == NULL) {
        return false;
    }
    cut_last_name(ret);
    return true;
}

static bool has_page(const char *top, const char *below, const char *page,
                     char ret[PATH_MAX])
{
    return snprintf(ret, PATH_MAX, "%s%s/docs/%s", top, below, page) <
               PATH_MAX &&
           access(ret, F_OK) == 0;
}

bool manual_find(const char *page, char ret[PATH_MAX])
{
    char top[PATH_MAX];
    if (find_program_directory(top)) {
        if (has_page(top, "", page, ret)) {
            return true;
        }
        cut_last_name(top);
        if (has_page(top, MANUAL_DIRECTORY, page, ret)) {
            return true;
        }
    }
    (void)snprintf(ret, PATH_MAX, "docs/%s", page);
    return false;
}

/* A program in /tmp or in a home directory may stand beside other users' files
 * and private ones, which root must not publish. */
static bool is_from_archive(const struct stat *file)
{
    const bool is_plain = S_ISREG(file->st_mode) || S_ISDIR(file->st_mode);
    const bool is_trusted = (file->st_uid == walk.owner || file->st_uid == 0) &&
                            (file->st_mode & S_IWOTH) == 0;
    return is_plain && is_trusted &&
           (file->st_mode & walk.readers) == walk.readers;
}

static bool find_archive(char ret[PATH_MAX])
{
    static const char *const signs[] = {"docs", "man", "man/man1", "man/man8",
                                        "man/man1/keelfs.1"};
    char path[PATH_MAX];
    struct stat file;
    if (!find_program_directory(ret) || stat("/proc/self/exe", &file) != 0) {
        return false;
    }
    walk.owner = file.st_uid;
    for (size_t i = 0; i < count_of(signs); i++) {
        if (lstat(path_join(ret, signs[i], path), &file) != 0 ||
            !is_from_archive(&file)) {
            return false;
        }
    }
    walk.readers = file.st_mode & 0444;
    return true;
}

static int copy_entry(const char *path, const struct stat *file, int type,
                      struct FTW *place)
{
    char target[PATH_MAX];
    scoped_buf contents = {0};
    if (type == FTW_NS || !is_from_archive(file)) {
        return FTW_SKIP_SUBTREE;
    }
    if (type != FTW_F) {
        return FTW_CONTINUE;
    }
    (void)path_join(walk.to, path + strlen(walk.from) + 1, target);
    if (input_read_file(path, "page", FILE_SIZE_MAX, &contents, &walk.why) !=
            ST_OK ||
        file_make_parents(target, 0755, &walk.why) != ST_OK) {
        return FTW_STOP;
    }
    cut_last_name(target);
    const mode_t mode = (file->st_mode & S_IXUSR) != 0 ? 0755 : 0644;
    const enum status st = file_write(target, path + place->base, mode,
                                      buf_bytes(&contents), &walk.why);
    return st == ST_OK ? FTW_CONTINUE : FTW_STOP;
}

static bool copy(const char *from, const char *to, const char *const *names)
{
    char path[PATH_MAX];
    walk.from = from;
    walk.to = to;
    for (; *names != NULL; names++) {
        const int result =
            nftw(path_join(from, *names, path), copy_entry,
                 OPEN_DIRECTORIES_MAX, FTW_PHYS | FTW_ACTIONRETVAL);
        if (result < 0 && errno != ENOENT) {
            (void)!fault_sys(&walk.why, errno, "cannot read '%s'", path);
            return false;
        }
        if (result == FTW_STOP) {
            return false;
        }
    }
    return true;
}

/* Removes a page that only an earlier release had. */
static int prune_entry(const char *path, const struct stat *file, int type,
                       struct FTW *place)
{
    char source[PATH_MAX];
    (void)file;
    (void)type;
    (void)place;
    (void)path_join(walk.from, path + strlen(walk.to) + 1, source);
    if (access(source, F_OK) != 0 && errno == ENOENT) {
        (void)remove(path);
    }
    return 0;
}

bool manual_install(const char *documents, const char *man)
{
    char archive[PATH_MAX], path[PATH_MAX];
    if (!find_archive(archive)) {
        return false;
    }
    const mode_t mask = umask(022);
    if (copy(path_join(archive, "man", path), man, man_pages) &&
        copy(archive, documents, others)) {
        (void)nftw(path_join(documents, "docs", path), prune_entry,
                   OPEN_DIRECTORIES_MAX, FTW_PHYS | FTW_DEPTH);
    } else {
        ctl_warn("cannot install the manual: %s; fix that, then run '%s/keelfs "
                 "install'",
                 walk.why.text, archive);
    }
    (void)umask(mask);
    memset(&walk, 0, sizeof walk);
    return true;
}

static void remove_all(const char *dir, const char *const *names)
{
    char path[PATH_MAX];
    for (; *names != NULL; names++) {
        const int error = tree_remove(AT_FDCWD, path_join(dir, *names, path));
        if (error != 0) {
            ctl_warn("cannot remove '%s': %s", path, strerror(error));
        }
    }
}

void manual_remove(const char *documents, const char *man)
{
    remove_all(man, man_pages);
    remove_all(documents, others);
    (void)rmdir(documents); /* fails if it has the administrator's files */
}
