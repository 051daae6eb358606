#include "cmd/share/local/authors.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/fanotify.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "cmd/share/rules/entry.h"
#include "lib/base/must.h"
#include "lib/pki/records.h"

#define EVENTS                                                                 \
    (FAN_MODIFY | FAN_CLOSE_WRITE | FAN_ATTRIB | FAN_CREATE | FAN_DELETE |     \
     FAN_MOVE | FAN_ONDIR | FAN_EVENT_ON_CHILD)

struct changed_name {
    uint64_t name; /* a hash, which also selects the element */
    struct author author;
    uint64_t daemon_period, other_period; /* of their last changes */
};

static struct {
    int fd;
    pthread_mutex_t mutex; /* it is held while events are read */
    struct buf daemons;
    uint64_t period;
    struct changed_name latest[1024];
} listener = {.fd = -1, .mutex = PTHREAD_MUTEX_INITIALIZER};

static bool read_proc(pid_t pid, const char *name, char *ret, size_t size)
{
    char path[48];
    (void)snprintf(path, sizeof path, "/proc/%d/%s", pid, name);
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    const ssize_t count = fd >= 0 ? read(fd, ret, size - 1) : 0;
    (void)close(fd);
    ret[count > 0 ? count : 0] = '\0';
    return count > 0;
}

/* A control group's path has the name of its unit. */
static bool is_in_daemon(pid_t pid)
{
    char groups[4096], *rest = groups;
    bool is = false;
    if (listener.daemons.size == 0 ||
        !read_proc(pid, "cgroup", groups, sizeof groups)) {
        return false;
    }
    while (rest != NULL && !is) {
        const char *name = strsep(&rest, "/\n");
        registry_each (unit, &listener.daemons) {
            is |= fnmatch(unit, name, FNM_NOESCAPE) == 0;
        }
    }
    return is;
}

/* A process that has ended keeps what its previous event has shown. */
static struct author look_up(pid_t pid)
{
    static pid_t last_pid;
    static struct author last;
    struct author found = {.person = AUTHOR_NOBODY};
    char login[16], program[sizeof found.program + 1];
    if (read_proc(pid, "loginuid", login, sizeof login)) {
        found.person = (uint32_t)strtoul(login, NULL, 10);
    }
    found.is_daemon = found.person == AUTHOR_NOBODY && is_in_daemon(pid);
    if (read_proc(pid, "comm", program, sizeof program)) {
        memcpy(found.program, program,
               strnlen(program, sizeof found.program - 1));
        found.program[strcspn(found.program, "\n")] = '\0';
    } else if (pid == last_pid) {
        found = last;
    }
    last_pid = pid;
    last = found;
    return found;
}

static void note(const struct fanotify_event_metadata *e)
{
    const struct fanotify_event_info_fid *info = (const void *)(e + 1);
    if (e->event_len < sizeof *e + sizeof *info || e->pid == getpid() ||
        info->hdr.info_type != FAN_EVENT_INFO_TYPE_DFID_NAME) {
        return;
    }
    const struct author author = look_up(e->pid);
    const struct file_handle *handle = (const void *)info->handle;
    const uint64_t name = hash_of(
        bytes_of((const char *)handle->f_handle + handle->handle_bytes));
    struct changed_name *c = &listener.latest[name % count_of(listener.latest)];
    if (c->name != name) {
        *c = (struct changed_name){.name = name};
    }
    c->author = author;
    *(author.is_daemon ? &c->daemon_period : &c->other_period) =
        listener.period;
}

/* Takes the mutex, and the events that have arrived. */
static void lock(void)
{
    enum { READS_MAX = 256 }; /* more than the kernel's queue takes */
    static uint8_t events[1 << 14];
    ssize_t size;
    (void)pthread_mutex_lock(&listener.mutex);
    for (int i = 0; i < READS_MAX && listener.fd >= 0 &&
                    (size = read(listener.fd, events, sizeof events)) > 0;
         i++) {
        /* The kernel aligns events to only four bytes. */
        for (ssize_t at = 0; at < size;) {
            union {
                struct fanotify_event_metadata head;
                uint8_t bytes[1024];
            } e = {0};
            const size_t left = (size_t)(size - at);
            memcpy(&e, events + at, left < sizeof e ? left : sizeof e - 1);
            note(&e.head);
            at += e.head.event_len;
        }
    }
}

static void unlock(void)
{
    (void)pthread_mutex_unlock(&listener.mutex);
}

static void *listen_for_ever(void *unused)
{
    struct pollfd events = {.fd = listener.fd, .events = POLLIN};
    while (poll(&events, 1, -1) > 0 || errno == EINTR) {
        lock();
        unlock();
    }
    return unused;
}

void authors_start(void)
{
    pthread_t thread;
    listener.fd = fanotify_init(
        FAN_CLASS_NOTIF | FAN_REPORT_DFID_NAME | FAN_CLOEXEC | FAN_NONBLOCK, 0);
    if (listener.fd >= 0 &&
        pthread_create(&thread, NULL, listen_for_ever, NULL) == 0) {
        (void)pthread_detach(thread);
    }
}

void authors_watch(int directory)
{
    if (listener.fd >= 0) {
        (void)fanotify_mark(listener.fd, FAN_MARK_ADD, EVENTS, directory, ".");
    }
}

static struct changed_name find(const char *name)
{
    const uint64_t hash = hash_of(bytes_of(name));
    lock();
    const struct changed_name found =
        listener.latest[hash % count_of(listener.latest)];
    unlock();
    return found.name == hash
               ? found
               : (struct changed_name){.author.person = AUTHOR_NOBODY};
}

struct author authors_find(const char *name)
{
    return find(name).author;
}

void authors_set_daemons(const struct buf *units)
{
    lock();
    buf_clear(&listener.daemons);
    buf_append(&listener.daemons, buf_bytes(units));
    unlock();
}

uint64_t authors_begin_period(void)
{
    lock();
    const uint64_t period = ++listener.period;
    unlock();
    return period;
}

unsigned authors_since(const char *name, uint64_t period)
{
    const struct changed_name found = find(name);
    return (found.daemon_period >= period ? WRITER_DAEMON : 0) |
           (found.other_period >= period ? WRITER_OTHER : 0);
}

/* A service has no login ID, and so may set one. Plain `keelfs` would pass for
 * a standby's mirror. */
void author_assume(const struct author *a)
{
    const bool is_known =
        a->program[0] != '\0' && strcmp(a->program, "keelfs") != 0;
    (void)prctl(PR_SET_NAME, is_known ? a->program : "keelfs-share");
    const int fd = a->person != AUTHOR_NOBODY
                       ? open("/proc/self/loginuid", O_WRONLY | O_CLOEXEC)
                       : -1;
    if (fd >= 0) {
        (void)dprintf(fd, "%" PRIu32, a->person);
        (void)close(fd);
    }
}
