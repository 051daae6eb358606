#include "fs/proc/freezer.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "fs/proc/procfs.h"
#include "fs/proc/system.h"
#include "lib/base/dir.h"
#include "lib/base/file.h"
#include "lib/base/hmap.h"
#include "lib/base/mount_table.h"
#include "lib/base/text.h"

#define PREFIX    "keelfs-paused-"
#define NAME_SIZE 48
/* Its value is "PID-NAMESPACE PROCESS START-TIME". */
#define CLAIM      "user.keelfs.claim"
#define CLAIM_SIZE 80

#define EXIT_MS      200 /* for killed processes to leave their group */
#define EXIT_POLL_MS 5

/* --- the files of a group --- */

static bool put(const char *group, const char *file, uint32_t number)
{
    char path[PATH_MAX];
    const int fd = open(path_join(group, file, path), O_WRONLY | O_CLOEXEC);
    const bool is_written = fd >= 0 && dprintf(fd, "%" PRIu32, number) > 0;
    if (fd >= 0) {
        (void)close(fd);
    }
    return is_written;
}

bool fs_freezer_is_frozen(const char *group)
{
    scoped_buf text = {0};
    return file_read(group, "cgroup.freeze", &text, NULL) == ST_OK &&
           buf_text(&text)[0] == '1';
}

/* Appends a uint32_t for each. cgroup.procs would lack a process whose main
 * thread had ended before the move. */
static void list_threads(const char *group, struct buf *to)
{
    scoped_buf text = {0};
    if (file_read(group, "cgroup.threads", &text, NULL) != ST_OK) {
        return;
    }
    char *rest = (char *)text.data;
    for (const char *line; (line = strsep(&rest, "\n")) != NULL;) {
        const uint32_t id = (uint32_t)strtoul(line, NULL, 10);
        if (id != 0) { /* 0 is a thread of another pid namespace */
            buf_append(to, (struct bytes){(const uint8_t *)&id, sizeof id});
        }
    }
}

static uint32_t id_at(const struct buf *ids, size_t offset)
{
    uint32_t id;
    memcpy(&id, ids->data + offset, sizeof id);
    return id;
}

/* --- finding groups --- */

static const char *name_of(uint64_t owner, char ret[static NAME_SIZE])
{
    (void)snprintf(ret, NAME_SIZE, "/" PREFIX "%016" PRIx64, owner);
    return ret;
}

static bool is_group(const char *path)
{
    return strncmp(basename(path), PREFIX, strlen(PREFIX)) == 0;
}

/* A mount that begins elsewhere than our cgroup namespace is useless, because
 * /proc gives other paths. A process could be moved out of its limits. */
void fs_freezer_find_tree(struct buf *ret)
{
    struct mount_entry e;
    struct fs_proc p = fs_proc_open(0, "self/mountinfo");
    for (char *line; (line = fs_proc_next(&p, '\n')) != NULL;) {
        if (strstr(line, " - cgroup2 ") != NULL &&
            mount_entry_parse(line, &e) && strcmp(e.root, "/") == 0 &&
            (ret->size == 0 || access(buf_text(ret), W_OK) != 0)) {
            buf_clear(ret);
            buf_puts(ret, e.point);
        }
    }
    fs_proc_close(&p);
}

/* Appends the process's path in the tree, unless it has none. */
static void read_path(uint32_t process, struct buf *to)
{
    struct fs_proc p =
        fs_proc_open_thread(fs_proc_living_thread(process), "cgroup");
    buf_puts(to, fs_proc_find(&p, "0::"));
    fs_proc_close(&p);
}

bool fs_freezer_find(const struct buf *tree, uint64_t owner, uint32_t process,
                     struct buf *ret)
{
    char name[NAME_SIZE];
    scoped_buf text = {0};
    buf_clear(ret);
    read_path(process, &text);
    const char *path = buf_text(&text);
    const bool is_in_our_namespace =
        path[0] == '/' && strncmp(path, "/..", 3) != 0;
    if (tree->size == 0 || !is_in_our_namespace) {
        return false;
    }
    const char *own = strstr(path, name_of(owner, name));
    const size_t size = own != NULL     ? (size_t)(own - path)
                        : text.size > 1 ? text.size
                                        : 0;
    buf_append(ret, buf_bytes(tree));
    buf_printf(ret, "%.*s%s", (int)size, path, name);
    return own != NULL;
}

bool fs_freezer_has(uint32_t process)
{
    scoped_buf path = {0};
    read_path(process, &path);
    return strstr(buf_text(&path), "/" PREFIX) != NULL;
}

/* Appends the groups of all owners below `path`, each with a NUL, and an outer
 * one before those in it. */
static void list_all(const char *path, struct buf *to)
{
    scoped_dir dir = dir_open(path);
    scoped_buf below = {0};
    for (const struct dirent *e;
         dir.stream != NULL && (e = readdir(dir.stream)) != NULL;) {
        const bool is_child = e->d_type == DT_DIR &&
                              strcmp(e->d_name, ".") != 0 &&
                              strcmp(e->d_name, "..") != 0;
        if (!is_child) {
            continue;
        }
        buf_clear(&below);
        buf_printf(&below, "%s/%s", path, e->d_name);
        if (is_group(e->d_name)) {
            buf_append(to, buf_bytes(&below));
            buf_append_byte(to, 0);
        }
        list_all(buf_text(&below), to);
    }
}

#define each_group(group, list)                                                \
    for (const char *(group) = (const char *)(list)->data;                     \
         (list)->size > 0 &&                                                   \
         (group) < (const char *)(list)->data + (list)->size;                  \
         (group) += strlen(group) + 1)

/* --- claims --- */

/* Returns 0 if the process has ended, and UINT64_MAX if /proc hides it. */
static uint64_t start_of(uint32_t process)
{
    if (fs_proc_memory(process) == FS_MEMORY_EXECVE) {
        return UINT64_MAX; /* the read could wait for a mount (fs-F26) */
    }
    struct fs_proc p = fs_proc_open_thread(process, "stat");
    const char *text = fs_proc_next(&p, '\0');
    const char *rest = text != NULL ? strrchr(text, ')') : NULL;
    const uint64_t start = fs_proc_failed(&p, process) ? UINT64_MAX
                           : rest == NULL || strncmp(rest, ") Z", 3) == 0
                               ? 0
                               : fs_proc_column(rest, 22 - 2);
    fs_proc_close(&p);
    return start;
}

enum claim {
    CLAIM_UNKNOWN, /* there is none, or its process ID means nothing here */
    CLAIM_ALIVE,
    CLAIM_ENDED
};

static enum claim read_claim(const char *group)
{
    char text[CLAIM_SIZE] = "";
    if (getxattr(group, CLAIM, text, sizeof text - 1) <= 0 ||
        fs_proc_column(text, 0) != fs_proc_pid_namespace()) {
        return CLAIM_UNKNOWN;
    }
    const uint64_t start = start_of((uint32_t)fs_proc_column(text, 1));
    return start == UINT64_MAX || start == fs_proc_column(text, 2)
               ? CLAIM_ALIVE
               : CLAIM_ENDED;
}

bool fs_freezer_claim(const char *group)
{
    char text[CLAIM_SIZE];
    const int size = snprintf(text, sizeof text, "%" PRIu64 " %d %" PRIu64,
                              fs_proc_pid_namespace(), getpid(),
                              start_of((uint32_t)getpid()));
    const bool is_new = mkdir(group, 0755) == 0;
    const bool is_claimed =
        setxattr(group, CLAIM, text, (size_t)size, 0) == 0 &&
        put(group, "cgroup.freeze", 1);
    if (is_new) { /* whatever the umask, any user's `status` must see it */
        (void)(is_claimed ? chmod(group, 0755) : rmdir(group));
    }
    return is_claimed;
}

void fs_freezer_list(const struct buf *tree, uint64_t owner, struct buf *ret)
{
    char name[NAME_SIZE];
    scoped_buf top = {0}, all = {0};
    if (tree->size > 0) {
        buf_append(&top, buf_bytes(tree));
        list_all(buf_text(&top), &all);
    }
    each_group (group, &all) {
        /* An owner in a container can have the same number. */
        if (strcmp(strrchr(group, '/'), name_of(owner, name)) == 0 &&
            read_claim(group) != CLAIM_UNKNOWN) {
            buf_puts(ret, group);
            buf_append_byte(ret, 0);
        }
    }
}

/* --- freezing and thawing --- */

bool fs_freezer_move(const char *group, uint32_t process)
{
    return put(group, "cgroup.procs", process);
}

uint64_t fs_freezer_fingerprint(const char *group)
{
    scoped_buf threads = {0};
    list_threads(group, &threads);
    return hash_bytes(buf_bytes(&threads), fs_freezer_is_frozen(group));
}

static void move_back(const char *group)
{
    scoped_buf threads = {0};
    list_threads(group, &threads);
    for (size_t at = 0; at < threads.size; at += sizeof(uint32_t)) {
        /* The first thread takes the others along. */
        (void)put(group, "../cgroup.procs", id_at(&threads, at));
    }
}

/* A process continues as it leaves, so it never runs in the wrong cgroup. Two
 * owners can pause one process, and then one's group is in the other's. The
 * outer group cannot be removed first, so the inner owner does that. */
void fs_freezer_thaw(const char *group)
{
    char outer[PATH_MAX];
    move_back(group);
    (void)put(group, "cgroup.freeze", 0);
    for (int ms = 0; ms < EXIT_MS && rmdir(group) != 0 && errno == EBUSY;
         ms += EXIT_POLL_MS) {
        move_back(group);
        (void)poll(NULL, 0, EXIT_POLL_MS);
    }
    (void)snprintf(outer, sizeof outer, "%.*s",
                   (int)(strrchr(group, '/') - group), group);
    if (is_group(outer) && !fs_freezer_is_frozen(outer)) {
        fs_freezer_thaw(outer);
    }
}

/* --- abandoned groups --- */

/* A group in an abandoned one stays frozen too, whatever its own owner does. */
static bool is_abandoned(const char *group)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s", group);
    for (; is_group(path); *strrchr(path, '/') = '\0') {
        if (read_claim(path) == CLAIM_ENDED && fs_freezer_is_frozen(path)) {
            return true;
        }
    }
    return false;
}

static void list_processes(const char *group, struct buf *to)
{
    scoped_buf threads = {0};
    list_threads(group, &threads);
    for (size_t at = 0; at < threads.size; at += sizeof(uint32_t)) {
        const uint32_t thread = id_at(&threads, at);
        const uint32_t id = fs_system_real.thread_group(thread);
        if (fs_proc_living_thread(id) == thread) {
            buf_append(to, (struct bytes){(const uint8_t *)&id, sizeof id});
        }
    }
}

static void list_everywhere(struct buf *ret)
{
    scoped_buf tree = {0};
    fs_freezer_find_tree(&tree);
    if (tree.size > 0) {
        list_all(buf_text(&tree), ret);
    }
}

void fs_freezer_list_abandoned(struct buf *ret)
{
    scoped_buf all = {0};
    list_everywhere(&all);
    each_group (group, &all) {
        if (is_abandoned(group)) {
            list_processes(group, ret);
        }
    }
}

/* Only an empty group can be removed, so no survivor is thawed. */
void fs_freezer_remove_abandoned(void)
{
    scoped_buf all = {0};
    list_everywhere(&all);
    each_group (group, &all) {
        if (read_claim(group) == CLAIM_ENDED) {
            (void)rmdir(group);
        }
    }
}
