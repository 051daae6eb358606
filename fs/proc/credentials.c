#include "fs/proc/credentials.h"

#include <linux/capability.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "fs/proc/procfs.h"

void fs_credentials_fini(struct fs_credentials *c)
{
    buf_fini(&c->groups);
    buf_fini(&c->uids);
    buf_fini(&c->gids);
}

/* Parses the decimal numbers in `text`, and appends each as a uint32_t. */
static void add_numbers(struct buf *to, const char *text)
{
    for (char *end; text != NULL; text = end) {
        const uint32_t number = (uint32_t)strtoul(text, &end, 10);
        if (end == text) {
            break;
        }
        buf_append(to, (struct bytes){(const uint8_t *)&number, sizeof number});
    }
}

void fs_read_groups(uint32_t thread, struct fs_credentials *c)
{
    struct fs_proc p = fs_proc_open_thread(thread, "status");
    add_numbers(&c->groups, fs_proc_find(&p, "Groups:"));
    /* A kernel thread has no memory. One such as nfsd acts for a user whose
     * groups /proc does not show. */
    c->has_groups = *fs_proc_find(&p, "VmSize:") != '\0';
    fs_proc_close(&p);
}

/* Reads which ranges of our IDs are mapped in the thread's user namespace. A
 * line of the map is "INSIDE OUTSIDE COUNT". OUTSIDE is an ID of our namespace,
 * unless the thread shares that namespace; then INSIDE is. If the thread's map
 * equals ours, it is treated as sharing our namespace, which is either true or
 * makes no difference. */
static bool read_map(uint32_t thread, const char *name, struct buf *ret,
                     bool *nested)
{
    struct fs_proc theirs = fs_proc_open_thread(thread, name);
    struct fs_proc ours = fs_proc_open((uint32_t)getpid(), name);
    struct buf map = {.size = 0}, own = {.size = 0};
    add_numbers(&map, fs_proc_next(&theirs, '\0'));
    add_numbers(&own, fs_proc_next(&ours, '\0'));
    const bool same = bytes_equal(buf_bytes(&map), buf_bytes(&own));
    const size_t id = sizeof(uint32_t);
    for (size_t at = 0; at + 3 * id <= map.size; at += 3 * id) {
        buf_append(ret, (struct bytes){map.data + at + (same ? 0 : id), id});
        buf_append(ret, (struct bytes){map.data + at + 2 * id, id});
    }
    const bool seen = theirs.error == 0;
    *nested = *nested || (seen && !same);
    buf_fini(&map);
    buf_fini(&own);
    fs_proc_close(&theirs);
    fs_proc_close(&ours);
    return seen;
}

/* Reads the real, effective, saved and filesystem user IDs. */
static bool read_uids(uint32_t thread, uint32_t ret[4])
{
    struct fs_proc p = fs_proc_open_thread(thread, "status");
    char *text = fs_proc_find(&p, "Uid:");
    const bool seen = *text != '\0';
    for (size_t i = 0; i < 4; i++) {
        ret[i] = (uint32_t)strtoul(text, &text, 10);
    }
    fs_proc_close(&p);
    return seen;
}

bool fs_read_capabilities(uint32_t thread, struct fs_credentials *c)
{
    struct __user_cap_header_struct head = {
        .version = _LINUX_CAPABILITY_VERSION_3, .pid = (int)thread};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3];
    uint32_t uids[4];
    if (thread == 0 || syscall(SYS_capget, &head, sets) != 0) {
        return false;
    }
    /* All capabilities that concern files are in the first word. */
    uint64_t set = sets[0].effective;
    const bool root = c->uid == 0;
    const bool overrides = (set & CAP_TO_MASK(CAP_DAC_OVERRIDE)) != 0;
    /* The request may come with other credentials than the thread's own: for
     * access(2), or from overlayfs or nfsd. */
    if (root ? !overrides : set != 0) {
        if (!read_uids(thread, uids)) {
            set = root ? set : 0;
        } else if (uids[3] != c->uid && root && uids[0] != 0) {
            /* The kernel is using root's credentials for this request. */
            c->capabilities = FS_CAPABILITIES_ALL;
            return true;
        } else if (uids[3] != c->uid) {
            set = root ? sets[0].permitted : 0;
        }
    }
    /* Any user can gain all capabilities by creating a user namespace. So
     * ignore the capabilities of a thread that may be in another namespace if
     * its ID maps cannot be read. Root's capabilities are accepted even
     * then. */
    if (set != 0 && !fs_proc_shares_users(thread) &&
        !(read_map(thread, "uid_map", &c->uids, &c->nested) &&
          read_map(thread, "gid_map", &c->gids, &c->nested)) &&
        !root) {
        return false;
    }
    c->capabilities = set;
    return true;
}

bool fs_thread_serves_nfs(uint32_t thread)
{
    /* Any program can take the name. But a kernel thread also has no session
     * and no memory, and its parent is kthreadd. */
    if (thread == 0 || getsid((pid_t)thread) > 0) {
        return false;
    }
    struct fs_proc p = fs_proc_open_thread(thread, "status");
    const char *name = fs_proc_find(&p, "Name:\t");
    const bool serves =
        (strcmp(name, "nfsd") == 0 || strcmp(name, "lockd") == 0) &&
        strcmp(fs_proc_find(&p, "PPid:\t"), "2") == 0 &&
        *fs_proc_find(&p, "VmSize:") == '\0';
    fs_proc_close(&p);
    return serves;
}

bool fs_caller_is_hidden(uint32_t uid, uint32_t thread)
{
    static thread_local struct {
        bool known, traces;
        uint32_t uid;
    } own;
    if (!own.known) {
        struct __user_cap_header_struct head = {
            .version = _LINUX_CAPABILITY_VERSION_3};
        struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3];
        own.traces = syscall(SYS_capget, &head, sets) == 0 &&
                     (sets[0].effective & CAP_TO_MASK(CAP_SYS_PTRACE)) != 0;
        own.uid = geteuid();
        own.known = true;
    }
    return thread == 0 || (!own.traces && uid != own.uid);
}
