/* Sends sd_notify(3) datagrams to the service manager. */

#include "cmd/common/systemd.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#include "cmd/flags/flag_value.h"
#include "lib/base/log.h"
#include "lib/base/must.h"

struct notify {
    struct loop *loop;
    int fd;
    struct sockaddr_un to;
    socklen_t to_size;
    struct loop_timer *watchdog; /* NULL if the watchdog is disabled */
    int64_t every_ns;
};

/* Whether a STATUS= text is set. This is global, because a reload frees the
 * struct notify while the text stays set. */
static bool has_status;

static bool send_line(const struct notify *n, const char *line, int flags)
{
    const ssize_t size = (ssize_t)strlen(line);
    return n == NULL ||
           sendto(n->fd, line, (size_t)size, MSG_NOSIGNAL | flags,
                  (const struct sockaddr *)&n->to, n->to_size) == size;
}

static void ping_watchdog(void *arg)
{
    struct notify *n = arg;
    /* Ignore a failure: systemd detects a lost ping itself. */
    (void)send_line(n, "WATCHDOG=1", MSG_DONTWAIT);
    loop_timer_at(n->watchdog, loop_now_ns() + n->every_ns);
}

/* Pings at half of the watchdog timeout, as sd_watchdog_enabled(3) advises. */
static void start_watchdog(struct notify *n)
{
    const char *time = getenv("WATCHDOG_USEC");
    const char *pid = getenv("WATCHDOG_PID");
    int64_t usec = 0;
    int64_t whose = getpid();
    if (time == NULL || !flag_value_int(time, &usec) || usec <= 0 ||
        (pid != NULL && !flag_value_int(pid, &whose)) || whose != getpid()) {
        return;
    }
    n->every_ns = usec < INT64_MAX / 1000 ? usec * 500 : INT64_MAX / 2;
    n->watchdog = loop_timer_new(n->loop, ping_watchdog, n);
    ping_watchdog(n);
}

/* Parses "/path", or "@name" for an abstract socket. */
static bool address_of(const char *text, struct sockaddr_un *ret,
                       socklen_t *ret_size)
{
    const size_t size = strlen(text);
    *ret = (struct sockaddr_un){.sun_family = AF_UNIX};
    if ((text[0] != '/' && text[0] != '@') || size < 2 ||
        size >= sizeof ret->sun_path) {
        return false;
    }
    memcpy(ret->sun_path, text, size);
    if (text[0] == '@') {
        ret->sun_path[0] = '\0';
    }
    *ret_size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + size +
                            (text[0] == '/'));
    return true;
}

/* Returns NULL if there is no service manager. */
static struct notify *connect_to_manager(void)
{
    const char *text = getenv("NOTIFY_SOCKET");
    /* A manager that does not read must not block the server forever. */
    const struct timeval timeout = {.tv_sec = 1};
    if (text == NULL || text[0] == '\0') {
        return NULL;
    }
    struct notify *n = xcalloc(1, sizeof *n);
    n->fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (n->fd < 0 || !address_of(text, &n->to, &n->to_size)) {
        log_warn("cannot notify systemd of the server's status: NOTIFY_SOCKET "
                 "is '%s', which is not a unix socket",
                 text);
        notify_free(n);
        return NULL;
    }
    (void)setsockopt(n->fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
    return n;
}

struct notify *notify_new(struct loop *l)
{
    struct notify *n = connect_to_manager();
    if (n != NULL) {
        n->loop = l;
        start_watchdog(n);
    }
    return n;
}

static void send_once(const char *line)
{
    struct notify *n = connect_to_manager();
    (void)send_line(n, line, 0);
    notify_free(n);
}

bool notify_with_fd(const char *text, int fd)
{
    alignas(struct cmsghdr) char space[CMSG_SPACE(sizeof fd)] = {0};
    struct notify *n = connect_to_manager();
    if (n == NULL) {
        return false;
    }
    struct iovec part = {(void *)(uintptr_t)text, strlen(text)};
    struct msghdr m = {.msg_name = &n->to,
                       .msg_namelen = n->to_size,
                       .msg_iov = &part,
                       .msg_iovlen = 1};
    if (fd >= 0) {
        m.msg_control = space;
        m.msg_controllen = sizeof space;
        struct cmsghdr *head = CMSG_FIRSTHDR(&m);
        head->cmsg_level = SOL_SOCKET;
        head->cmsg_type = SCM_RIGHTS;
        head->cmsg_len = CMSG_LEN(sizeof fd);
        memcpy(CMSG_DATA(head), &fd, sizeof fd);
    }
    const bool is_sent = sendmsg(n->fd, &m, MSG_NOSIGNAL) >= 0;
    notify_free(n);
    const int wake = strstr(text, "STATUS=") != NULL
                         ? open(REPORTER_WAKE, O_RDONLY | O_CLOEXEC)
                         : -1;
    if (wake >= 0) {
        (void)close(wake);
    }
    return is_sent;
}

void notify_alive(void)
{
    if (getenv("WATCHDOG_USEC") != NULL) {
        send_once("WATCHDOG=1");
    }
}

void notify_successor(pid_t pid)
{
    char line[64];
    (void)snprintf(line, sizeof line, "MAINPID=%ld", (long)pid);
    /* Ping the watchdog on behalf of the new process. systemd ignored its first
     * WATCHDOG=1, since it was not the main process yet, and its next one is
     * half a watchdog timeout away. */
    notify_alive();
    if (has_status) {
        send_once("STATUS=");
    }
    send_once(line);
}

static void send_ready(const struct notify *n, const char *line)
{
    if (!send_line(n, line, 0)) {
        log_warn(
            "cannot notify the service manager that the server is ready: %s",
            strerror(errno));
    }
}

void notify_ready(struct notify *n)
{
    send_ready(n, has_status ? "READY=1\nSTATUS=" : "READY=1");
    has_status = false;
}

void notify_stale(struct notify *n)
{
    send_ready(n, "READY=1\nSTATUS=Waiting for a quorum: serving the last "
                  "known state");
    has_status = true;
}

void notify_stopping(struct notify *n)
{
    /* Ignore a failure: systemd notices the exit anyway. */
    (void)send_line(n, "STOPPING=1", MSG_DONTWAIT);
}

void notify_free(struct notify *n)
{
    if (n != NULL) {
        loop_timer_free(n->watchdog);
        if (n->fd >= 0) {
            (void)close(n->fd);
        }
        free(n);
    }
}
