#include "cmd/common/child.h"

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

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
