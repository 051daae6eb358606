/* Descriptors are stored under the names keelfs-DEVICE-ROLE. */

#include "cmd/server/fdstore.h"

#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/common/systemd.h"
#include "cmd/flags/flag_value.h"
#include "lib/base/log.h"
#include "lib/base/must.h"

#define FIRST_FD   3
#define PREFIX     "keelfs-"
#define PROBE_NAME "FDNAME=" PREFIX "probe"

static const char *const roles[FDSTORE_ROLES] = {"device", "journal",
                                                 "requests"};

static struct {
    enum { ABSENT, UNKNOWN, PRESENT } store;
    /* True during a reload, while the service manager ignores this process's
     * messages because it is not the service's main process yet. */
    bool is_ignored;
    /* The device numbers (dev_t) of mounts whose descriptors must be removed
     * from the service manager's descriptor store once is_ignored is false. */
    struct buf removals;
    struct loop *loop;
    struct loop_poll *poll;
    int polled, probe;
} state = {.polled = -1, .probe = -1};

static void close_fd(int *fd)
{
    if (*fd >= 0) {
        (void)close(*fd);
    }
    *fd = -1;
}

/* Returns -1 if the variable is unset or not a number. */
static int64_t number_in(const char *variable)
{
    const char *text = getenv(variable);
    int64_t number;
    return text != NULL && flag_value_int(text, &number) ? number : -1;
}

/* Returns the slot for the descriptor with that name, or NULL if keelfs did not
 * store it. */
static int *place_of(const char *name, struct fdstore_mount **all,
                     size_t *count)
{
    char *rest = NULL;
    if (strncmp(name, PREFIX, strlen(PREFIX)) != 0) {
        return NULL;
    }
    const dev_t device = strtoull(name + strlen(PREFIX), &rest, 10);
    size_t role = 0;
    while (role < FDSTORE_ROLES &&
           (rest[0] != '-' || strcmp(rest + 1, roles[role]) != 0)) {
        role++;
    }
    if (role == FDSTORE_ROLES) {
        return NULL;
    }
    size_t i = 0;
    while (i < *count && (*all)[i].device != device) {
        i++;
    }
    if (i == *count) {
        *all = xrealloc(*all, ++*count * sizeof **all);
        (*all)[i] = (struct fdstore_mount){device, {-1, -1, -1}};
    }
    struct fs_stored *fds = &(*all)[i].fds;
    return role == FDSTORE_DEVICE    ? &fds->device
           : role == FDSTORE_JOURNAL ? &fds->journal
                                     : &fds->requests;
}

int fdstore_find(const char *name)
{
    const char *text = getenv("LISTEN_FDNAMES");
    int found = -1;
    if (text == NULL || number_in("LISTEN_PID") != getpid()) {
        return -1;
    }
    char *names = strdup(text), *rest = names;
    for (int fd = FIRST_FD; rest != NULL; fd++) {
        found = strcmp(strsep(&rest, ":"), name) == 0 ? fd : found;
    }
    free(names);
    return found;
}

static size_t receive(struct fdstore_mount **ret)
{
    const char *text = getenv("LISTEN_FDNAMES");
    const int64_t fds = number_in("LISTEN_FDS");
    size_t count = 0;
    *ret = NULL;
    if (text == NULL || number_in("LISTEN_PID") != getpid()) {
        return 0;
    }
    char *names = strdup(text);
    char *rest = names;
    for (int fd = FIRST_FD; fd - FIRST_FD < fds && rest != NULL; fd++) {
        int *place = place_of(strsep(&rest, ":"), ret, &count);
        if (fcntl(fd, F_SETFD, FD_CLOEXEC) == 0 && place != NULL) {
            close_fd(place);
            *place = fd;
        }
    }
    free(names);
    (void)unsetenv("LISTEN_PID");
    (void)unsetenv("LISTEN_FDS");
    (void)unsetenv("LISTEN_FDNAMES");
    return count;
}

size_t fdstore_init(size_t mounts_count, bool is_reload,
                    struct fdstore_mount **ret)
{
    const size_t count = receive(ret);
    const int64_t capacity = number_in("FDSTORE");
    const bool fits = capacity >= (int64_t)(mounts_count * FDSTORE_ROLES);
    state.is_ignored = is_reload;
    if (getenv("NOTIFY_SOCKET") == NULL || mounts_count == 0) {
        state.store = ABSENT;
    } else if (capacity >= 0) {
        state.store = fits ? PRESENT : ABSENT;
    } else {
        /* FDSTORE is unset. After a reload, the service may have a descriptor
         * store nevertheless, because the inherited environment may come from
         * an older unit file. */
        state.store = count > 0 ? PRESENT : is_reload ? UNKNOWN : ABSENT;
    }
    if (capacity > 0 && !fits) {
        log_warn("the mounts will not survive a restart, because the service "
                 "manager keeps too few file descriptors: set "
                 "FileDescriptorStoreMax= and FDSTORE to at least %zu",
                 mounts_count * FDSTORE_ROLES);
    }
    return count;
}

bool fdstore_is_possible(void)
{
    return state.store != ABSENT;
}

bool fdstore_is_ready(void)
{
    return state.store == PRESENT && !state.is_ignored;
}

/* --- waiting to become the service's main process after a reload --- */

static void stop_polling(void)
{
    loop_poll_stop(state.poll);
    state.poll = NULL;
    close_fd(&state.polled);
}

void fdstore_cancel(void)
{
    stop_polling();
    close_fd(&state.probe);
    buf_fini(&state.removals);
}

/* Sends the write end of a new pipe to the service manager. Returns the read
 * end, or -1. */
static int send_pipe(const char *text)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return -1;
    }
    if (!notify_with_fd(text, ends[1])) {
        close_fd(&ends[0]);
    }
    close_fd(&ends[1]);
    return ends[0];
}

/* Completes the test of whether the service has a descriptor store. The service
 * manager was asked to store the write end of a pipe, and has now handled that
 * request. If it has closed that end, there is no descriptor store. */
static void on_barrier(void *arg, int fd)
{
    struct pollfd probe = {.fd = state.probe};
    (void)arg;
    (void)fd;
    state.store = poll(&probe, 1, 0) == 0 ? PRESENT : ABSENT;
    if (state.store == PRESENT) {
        (void)notify_with_fd("FDSTOREREMOVE=1\n" PROBE_NAME, -1);
    }
    fdstore_cancel();
}

static void on_link_closed(void *arg, int fd)
{
    (void)arg;
    (void)fd;
    stop_polling();
    state.is_ignored = false;
    for (dev_t device; state.removals.size > 0;) {
        state.removals.size -= sizeof device;
        memcpy(&device, state.removals.data + state.removals.size,
               sizeof device);
        fdstore_remove_all(device);
    }
    if (state.store == UNKNOWN) {
        state.probe = send_pipe("FDSTORE=1\n" PROBE_NAME);
        state.polled = state.probe >= 0 ? send_pipe("BARRIER=1") : -1;
    }
    if (state.polled >= 0) {
        state.poll =
            loop_poll_start(state.loop, state.polled, on_barrier, NULL);
    }
}

void fdstore_await(struct loop *loop, int link, bool was_used)
{
    state.store = was_used ? PRESENT : state.store;
    state.loop = loop;
    state.polled = link;
    state.poll = loop_poll_start(loop, link, on_link_closed, NULL);
}

/* --- adding and removing descriptors --- */

static bool send_for(const char *command, dev_t device, enum fdstore_role role,
                     int fd)
{
    char text[128];
    (void)snprintf(text, sizeof text, "%s=1\nFDNAME=" PREFIX "%llu-%s", command,
                   (unsigned long long)device, roles[role]);
    return notify_with_fd(text, fd);
}

bool fdstore_add(dev_t device, enum fdstore_role role, int fd)
{
    return send_for("FDSTORE", device, role, fd);
}

void fdstore_remove(dev_t device, enum fdstore_role role)
{
    /* Ignore a failure, which means that the service manager has exited. */
    (void)send_for("FDSTOREREMOVE", device, role, -1);
}

void fdstore_remove_all(dev_t device)
{
    if (state.is_ignored) {
        memcpy(buf_extend(&state.removals, sizeof device), &device,
               sizeof device);
    }
    for (enum fdstore_role role = 0; role < FDSTORE_ROLES; role++) {
        fdstore_remove(device, role);
    }
}
