#include "cmd/share/local/authors.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/fanotify.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/share/rules/entry.h"
#include "lib/base/must.h"
#include "lib/pki/records.h"

#define EVENTS                                                                 \
    (FAN_MODIFY | FAN_CLOSE_WRITE | FAN_ATTRIB | FAN_CREATE | FAN_DELETE |     \
     FAN_MOVE | FAN_ONDIR | FAN_EVENT_ON_CHILD)

#define GROUPS_MAX 32
#define SET_SIZE   16

struct changed_name {
    uint64_t name;  /* a hash, which also selects its set of elements */
    uint64_t event; /* the number of its last one */
    struct author author;
    uint64_t daemon_period, other_period, unseen_period; /* the last ones */
};

/* A fanotify group that has a mark in a btrfs subvolume refuses one anywhere
 * else. So each device, which a subvolume is too, gets its own group. */
struct group {
    int fd;
    dev_t device;
};

static struct {
    int epoll;             /* of all groups */
    pthread_mutex_t mutex; /* it is held while events are read */
    struct group groups[GROUPS_MAX];
    size_t groups_count;
    struct buf daemons;
    uint32_t boot_person; /* the login ID that all services inherit */
    uint64_t period;
    uint64_t overflow_period; /* the last one in which events were lost */
    uint64_t events;
    struct changed_name latest[128][SET_SIZE];
} listener = {.epoll = -1, .mutex = PTHREAD_MUTEX_INITIALIZER};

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

static uint32_t person_of(pid_t pid)
{
    char login[16];
    return read_proc(pid, "loginuid", login, sizeof login)
               ? (uint32_t)strtoul(login, NULL, 10)
               : AUTHOR_NOBODY;
}

/* A process that has ended keeps what its previous event has shown. In a
 * container that a person has started, daemons have that person's login ID. */
static struct author look_up(pid_t pid)
{
    static pid_t last_pid;
    static struct author last;
    struct author found = {.person = person_of(pid)};
    char program[sizeof found.program + 1];
    const bool has_logged_in =
        found.person != AUTHOR_NOBODY && found.person != listener.boot_person;
    found.is_daemon = !has_logged_in && is_in_daemon(pid);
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

/* Returns the element that has the name, or else the oldest of its set. */
static struct changed_name *element_of(uint64_t name)
{
    struct changed_name *set =
        listener.latest[name % count_of(listener.latest)];
    struct changed_name *oldest = set;
    for (struct changed_name *c = set; c < set + SET_SIZE; c++) {
        if (c->name == name) {
            return c;
        }
        oldest = c->event < oldest->event ? c : oldest;
    }
    return oldest;
}

static void note(const struct fanotify_event_metadata *e)
{
    const struct fanotify_event_info_fid *info = (const void *)(e + 1);
    if ((e->mask & FAN_Q_OVERFLOW) != 0) {
        listener.overflow_period = listener.period;
    }
    if (e->event_len < sizeof *e + sizeof *info || e->pid == getpid() ||
        info->hdr.info_type != FAN_EVENT_INFO_TYPE_DFID_NAME) {
        return;
    }
    const struct author author = look_up(e->pid);
    const struct file_handle *handle = (const void *)info->handle;
    const uint64_t name = hash_of(
        bytes_of((const char *)handle->f_handle + handle->handle_bytes));
    struct changed_name *c = element_of(name);
    if (c->name != name) {
        *c = (struct changed_name){.name = name};
    }
    c->author = author;
    c->event = ++listener.events;
    /* The process is 0 if it is outside this PID namespace, and always for a
     * listener in an unprivileged container. */
    if (e->pid == 0 || listener.daemons.size == 0) {
        c->unseen_period = listener.period;
    } else if (author.is_daemon) {
        c->daemon_period = listener.period;
    } else {
        c->other_period = listener.period;
    }
}

static void take_events(int group)
{
    enum { READS_MAX = 256 }; /* more than the kernel's queue takes */
    static uint8_t events[1 << 14];
    ssize_t size;
    for (int i = 0;
         i < READS_MAX && (size = read(group, events, sizeof events)) > 0;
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

/* Takes the mutex, and the events that have arrived. */
static void lock(void)
{
    (void)pthread_mutex_lock(&listener.mutex);
    for (size_t i = 0; i < listener.groups_count; i++) {
        take_events(listener.groups[i].fd);
    }
}

static void unlock(void)
{
    (void)pthread_mutex_unlock(&listener.mutex);
}

static void *listen_for_ever(void *unused)
{
    struct epoll_event event;
    while (epoll_wait(listener.epoll, &event, 1, -1) > 0 || errno == EINTR) {
        lock();
        unlock();
    }
    return unused;
}

bool authors_start(void)
{
    pthread_t thread;
    listener.boot_person = person_of(1);
    listener.epoll = epoll_create1(EPOLL_CLOEXEC);
    if (listener.epoll >= 0 &&
        pthread_create(&thread, NULL, listen_for_ever, NULL) == 0) {
        (void)pthread_detach(thread);
    } else {
        (void)close(listener.epoll);
        listener.epoll = -1;
    }
    /* This kind of group needs the same privilege as process IDs do. */
    const int probe = fanotify_init(FAN_CLASS_NOTIF | FAN_CLOEXEC, O_RDONLY);
    (void)close(probe);
    return listener.epoll >= 0 && probe >= 0;
}

/* Returns the device's group, which is created if necessary, or -1. */
static int group_of(dev_t device)
{
    for (size_t i = 0; i < listener.groups_count; i++) {
        if (listener.groups[i].device == device) {
            return listener.groups[i].fd;
        }
    }
    if (listener.groups_count == GROUPS_MAX) {
        return -1;
    }
    const int fd = fanotify_init(
        FAN_CLASS_NOTIF | FAN_REPORT_DFID_NAME | FAN_CLOEXEC | FAN_NONBLOCK, 0);
    struct epoll_event event = {.events = EPOLLIN};
    if (fd < 0 || epoll_ctl(listener.epoll, EPOLL_CTL_ADD, fd, &event) != 0) {
        (void)close(fd);
        return -1;
    }
    lock();
    listener.groups[listener.groups_count++] = (struct group){fd, device};
    unlock();
    return fd;
}

bool authors_watch(int directory)
{
    struct stat found;
    const int group = listener.epoll >= 0 && fstat(directory, &found) == 0
                          ? group_of(found.st_dev)
                          : -1;
    return group >= 0 &&
           fanotify_mark(group, FAN_MARK_ADD, EVENTS, directory, ".") == 0;
}

static struct changed_name find(const char *name)
{
    const uint64_t hash = hash_of(bytes_of(name));
    lock();
    struct changed_name found = *element_of(hash);
    if (found.name != hash) {
        found = (struct changed_name){.author.person = AUTHOR_NOBODY};
    }
    if (found.unseen_period < listener.overflow_period) {
        found.unseen_period = listener.overflow_period;
    }
    unlock();
    return found;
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
           (found.other_period >= period ? WRITER_OTHER : 0) |
           (found.unseen_period >= period ? WRITER_UNSEEN : 0);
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
