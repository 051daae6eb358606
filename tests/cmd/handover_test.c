/* Hands mounts over from one process to another. The new process is this test
 * program, which then acts as the successor before main() runs. */

#include "cmd/server/handover.h"

#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/must.h"
#include "tests/support/test.h"

#define STATE_SIZE 3000000 /* more than a socket's buffer holds */

/* $PART selects the behaviour: "" exits at once, "takes" exits once it has the
 * mounts, "serves" reports that it serves them and writes to the second, and
 * "hangs" never responds. */
__attribute__((constructor)) static void be_successor(void)
{
    const char *part = getenv("PART");
    struct handover h = {.count = 0};
    struct fault fault;
    if (!handover_is_offered() || part == NULL) {
        return;
    }
    if (part[0] == '\0' || handover_receive(&h, &fault) != ST_OK) {
        _exit(3);
    }
    const struct handover_mount *m = handover_find(&h, "/second");
    if (strcmp(part, "serves") == 0 && h.count == 2 && m != NULL &&
        m->state.size == STATE_SIZE && m->state.data[STATE_SIZE - 1] == 7 &&
        write(m->fd, "here", 4) == 4) {
        int link = -1;
        _exit(handover_done(&link) && !handover_is_offered() ? 0 : 4);
    }
    while (strcmp(part, "hangs") == 0) {
        (void)pause();
    }
    _exit(5);
}

static void waits(const struct successor *s)
{
    EXPECT(s->pid > 0);
}

static void give(const char *part, bool wanted, bool served)
{
    struct handover h = {.count = 0};
    struct successor s;
    struct fault fault = {{0}};
    char text[8] = "";
    int ends[2];
    EXPECT_INT(setenv("PART", part, 1), 0);
    EXPECT_INT(pipe(ends), 0);
    handover_add(&h, "/first")->fd = dup(ends[0]);
    struct handover_mount *m = handover_add(&h, "/second");
    m->fd = ends[1];
    buf_resize(&m->state, STATE_SIZE);
    m->state.data[STATE_SIZE - 1] = 7;
    EXPECT_INT(prctl(PR_SET_CHILD_SUBREAPER, 1), 0);
    EXPECT_INT(handover_begin("", "", "", &s, &fault), ST_OK);
    const pid_t pid = s.pid;
    EXPECT_INT(handover_is_wanted(&s), wanted);
    if (wanted) {
        const int timeout_s = strcmp(part, "hangs") == 0 ? 1 : 600;
        EXPECT_INT(handover_give(&s, &h, timeout_s, waits), served);
    }
    if (served) {
        EXPECT_INT(read(ends[0], text, 4), 4);
        EXPECT_TEXT(text, "here");
        handover_release(&s);
    }
    EXPECT_INT(waitpid(pid, NULL, 0), pid);
    handover_fini(&h);
    EXPECT_INT(read(ends[0], text, 1),
               0); /* the other end is closed everywhere */
    (void)close(ends[0]);
}

TEST(handover, the_next_process_has_what_this_one_gives)
{
    give("serves", true, true);
}

TEST(handover, who_ends_too_soon_leaves_all_as_it_was)
{
    give("", false, false);
    give("takes", true, false);
}

TEST(handover, a_new_process_that_hangs_is_killed)
{
    give("hangs", true, false);
}
