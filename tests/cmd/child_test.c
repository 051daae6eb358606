#include "cmd/common/child.h"

#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/text.h"
#include "tests/support/test.h"

#define SHELL(text)                                                            \
    (&(struct child){.words = (const char *[]){"sh", "-c", text, NULL}})

TEST(child, only_a_wrapped_command_inherits_the_notify_socket)
{
    scoped_buf output = {0};
    const struct child_await how = {.output = &output};
    struct child *c = SHELL("echo ${NOTIFY_SOCKET-none}");
    EXPECT(setenv("NOTIFY_SOCKET", "given", 1) == 0);
    EXPECT(child_await(c, &how) == 0);
    c->is_wrapped = true;
    EXPECT(child_await(c, &how) == 0);
    EXPECT(unsetenv("NOTIFY_SOCKET") == 0);
    EXPECT_TEXT(buf_text(&output), "none\ngiven\n");
}

TEST(child, the_end_of_a_long_output_and_the_status_arrive)
{
    scoped_buf output = {0};
    const struct child_await how = {
        .output = &output, .adds_errors = true, .output_max = 11};
    EXPECT(child_await(SHELL("seq 100000; echo bad >&2; exit 3"), &how) == 3);
    EXPECT_TEXT(buf_text(&output), "100000\nbad\n");
}

TEST(child, a_limit_ends_a_silent_or_an_endless_program)
{
    scoped_buf output = {0};
    const struct child_await late = {
        .deadline_ns = 1, .output = &output, .output_max = 10};
    const struct child_await silent = {.silence_ns = MS_NS, .output = &output};
    EXPECT(child_await(SHELL("exec yes"), &late) == CHILD_TIMED_OUT);
    EXPECT(child_await(SHELL("exec sleep 1d"), &silent) == CHILD_TIMED_OUT);
}

static struct {
    int64_t deadline_ns; /* 0 outside the test */
    int64_t awake_ns;    /* the caller has planned its next wait since then */
    bool is_exceeded;
} waits;

/* Replaces poll() in this program. */
int checked_poll(struct pollfd *fds, nfds_t count, int ms) __asm__("poll");
int checked_poll(struct pollfd *fds, nfds_t count, int ms)
{
    const struct timespec wait = {ms / 1000, ms % 1000 * MS_NS};
    const int result = ppoll(fds, count, ms >= 0 ? &wait : NULL, NULL);
    if (waits.deadline_ns != 0) {
        const int64_t left_ns = waits.deadline_ns - waits.awake_ns;
        waits.is_exceeded |= ms > 0 && (ms - 1) * MS_NS >= left_ns;
        waits.awake_ns = clock_ns(CLOCK_BOOTTIME);
    }
    return result;
}

/* Beside a stuck systemd, an elected service is killed only after two such
 * deadlines, and has few milliseconds to spare. */
TEST(child, no_wait_lasts_beyond_the_deadline)
{
    for (int64_t ms = 36; ms <= 44; ms += 8) {
        waits.awake_ns = clock_ns(CLOCK_BOOTTIME);
        waits.deadline_ns = waits.awake_ns + ms * MS_NS;
        const struct child_await how = {.deadline_ns = waits.deadline_ns};
        EXPECT(child_await(SHELL("exec sleep 1d"), &how) == CHILD_TIMED_OUT);
    }
    waits.deadline_ns = 0;
    EXPECT(!waits.is_exceeded);
}

static void send_line(void *fd)
{
    EXPECT(write(*(int *)fd, "\n", 1) == 1);
    (void)usleep(10000);
}

/* The child ends only after a pause, and its descendant only after the test. */
TEST(child, it_pauses_and_does_not_wait_for_descendants)
{
    scoped_buf output = {0};
    int ends[2];
    EXPECT(pipe2(ends, O_CLOEXEC) == 0);
    struct child *c = SHELL("read x; exec 3<&0; grep x <&3 & echo done");
    c->input = ends[0];
    const struct child_await how = {
        .output = &output, .pause = send_line, .arg = &ends[1]};
    EXPECT(child_await(c, &how) == 0);
    EXPECT_TEXT(buf_text(&output), "done\n");
    (void)close(ends[0]);
    (void)close(ends[1]);
}
