#include "cmd/history/page_task.h"

#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "api/http/page_tasks.h"
#include "cmd/common/core_dump.h"
#include "cmd/ctl/binary_data.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/json_result.h"
#include "cmd/ctl/own_author.h"
#include "cmd/ctl/session.h"
#include "cmd/history/revert_commit.h"
#include "cmd/local/short_author.h"
#include "lib/base/capacity.h"
#include "lib/base/codec.h"
#include "lib/base/file.h"
#include "lib/base/text.h"
#include "lib/net/dial.h"

#define INPUT_MAX     ((size_t)32 << 20)
#define WORDS_MAX     32
#define MEMORY_WANTED ((uint64_t)256 << 20)

const struct args *page_args(const struct ctl_flag *flags,
                             const char *const *words)
{
    static struct {
        struct ctl_command command;
        struct args args;
        char *words[WORDS_MAX + 1];
    } lines[2]; /* of the connection, and of an undo */
    static size_t used;
    struct fault why;
    int count = 0;
    must(used < count_of(lines));
    auto line = &lines[used++];
    line->command = (struct ctl_command){.name = "page-task", .flags = flags};
    for (; count < WORDS_MAX && words[count] != NULL; count++) {
        line->words[count] = strdup(words[count]);
    }
    ctl_check(args_read(&line->args, &line->command, count, line->words, &why),
              &why);
    return &line->args;
}

void page_report_progress(size_t done, size_t all)
{
    const struct page_task_progress p = {done, all};
    (void)!pwrite(PAGE_TASK_PROGRESS_FD, &p, sizeof p, 0);
}

/* --- preparing the process --- */

static void lower_limit(int resource, uint64_t bytes)
{
    struct rlimit limit;
    if (getrlimit(resource, &limit) == 0 && limit.rlim_cur > bytes) {
        limit.rlim_cur = bytes;
        (void)setrlimit(resource, &limit);
    }
}

/* A plan holds all values that it restores, in the cgroup of the member. So
 * even a small member gives it at most half of its memory. */
static void limit_memory(void)
{
#ifndef __SANITIZE_ADDRESS__ /* which reserves terabytes */
    const uint64_t memory = capacity_memory_bytes(), eighth = memory / 8;
    lower_limit(RLIMIT_DATA, eighth > MEMORY_WANTED ? eighth : MEMORY_WANTED);
    lower_limit(RLIMIT_DATA, memory / 2);
#endif
}

/* If the machine runs out of memory, the kernel must not choose the member.
 * The file belongs to root while the process cannot dump its core. */
static void volunteer_for_oom_killer(void)
{
    (void)prctl(PR_SET_DUMPABLE, 1);
    const int fd = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
    if (fd >= 0) {
        (void)!file_write_all(fd, bytes_of("1000"));
        (void)close(fd);
    }
    core_dump_disable();
}

/* The parent's variables must not add a user or a certificate to the flags. */
static void drop_client_variables(void)
{
    for (size_t i = 0; environ[i] != NULL;) {
        scoped_buf name = {0};
        buf_printf(&name, "%.*s", (int)strcspn(environ[i], "="), environ[i]);
        const bool is_dropped = strncmp(environ[i], "ETCDCTL_", 8) == 0 &&
                                environ[i][name.size] == '=' &&
                                unsetenv(buf_text(&name)) == 0;
        i += !is_dropped;
    }
}

static void use_time_zone(int64_t minutes)
{
    char zone[32];
    const int offset = abs((int)(minutes % (24 * 60)));
    /* POSIX counts westward. */
    (void)snprintf(zone, sizeof zone, "ZONE%c%d:%02d", minutes > 0 ? '-' : '+',
                   offset / 60, offset % 60);
    (void)setenv("TZ", zone, true);
    tzset();
}

static void begin_session(struct reader *input)
{
    static struct buf texts[WORDS_MAX];
    const char *words[WORDS_MAX + 1] = {NULL};
    for (size_t i = 0; i < WORDS_MAX && input->left.size > 0; i++) {
        buf_append(&texts[i], read_sized(input));
        words[i] = buf_text(&texts[i]);
    }
    /* Looking up a machine's name would use this machine's certificate. */
    short_author_omit_machine_names();
    if (fcntl(PAGE_TASK_SOCKET_FD, F_GETFD) >= 0) {
        dial_use_only_socket(PAGE_TASK_SOCKET_FD);
        own_author_omit_process();
        limit_memory();
    }
    session_begin(page_args(NULL, words));
    session_default_timeout(REVERT_TIMEOUT_MS);
}

/* --- the request --- */

/* Commands take a key or a prefix. A role can also have any other range, which
 * becomes a part of the directory that contains it. */
static struct selection selection_in(const Keelfspb__HistoryRequest *q)
{
    static struct buf argument;
    const struct bytes from = bytes_in(q->key), end = bytes_in(q->range_end);
    const bool is_from_start = from.size == 1 && from.data[0] == '\0';
    const bool is_single = end.size == 0 || (end.size == from.size + 1 &&
                                             bytes_starts_with(end, from) &&
                                             end.data[from.size] == '\0');
    struct bytes key = is_from_start && !is_single ? bytes_of("") : from;
    struct selection s =
        select_keys("", key, is_single ? SELECT_KEY : SELECT_PREFIX);
    while (!is_single && key.size > 0) {
        const bool reaches_end =
            bytes_equal(bytes_in(s.end), end) ||
            (end.data[0] != '\0' && bytes_starts_with(end, key));
        if (revert_is_marker(key) && reaches_end) {
            break;
        }
        key.size--;
        s = select_keys("", key, SELECT_PREFIX);
    }
    if (!is_single) {
        s.is_partial = !bytes_equal(bytes_in(s.from), from) ||
                       !bytes_equal(bytes_in(s.end), end);
        s.from = q->key;
        s.end = q->range_end;
    }
    buf_append(&argument, key.size > 0 ? key : bytes_of("/"));
    s.argument = buf_text(&argument);
    return s;
}

static void answer(const Keelfspb__HistoryRequest *q)
{
    const struct selection s = selection_in(q);
    switch (q->action) {
    case KEELFSPB__HISTORY_REQUEST__ACTION__CHANGES:
        page_list_changes(q, s);
        break;
    case KEELFSPB__HISTORY_REQUEST__ACTION__PLAN_UNDO:
    case KEELFSPB__HISTORY_REQUEST__ACTION__UNDO:
        page_undo(q, s);
        break;
    case KEELFSPB__HISTORY_REQUEST__ACTION__COMPARE:
        page_compare(q, s);
        break;
    case KEELFSPB__HISTORY_REQUEST__ACTION__RESTORE:
        page_restore(q, s);
        break;
    default:
        ctl_fail(CTL_ERROR, "the request has an unknown action");
    }
}

int ctl_page_task(const struct args *a)
{
    static struct buf input;
    static const Keelfspb__HistoryRequest *request;
    (void)a;
    if (fcntl(PAGE_TASK_PROGRESS_FD, F_GETFD) < 0) {
        ctl_fail(CTL_ERROR, "only the web page runs this command: use 'keelfs "
                            "changes', 'keelfs undo' or 'keelfs revert'");
    }
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    volunteer_for_oom_killer();
    (void)prctl(PR_SET_NAME, "keelfs-page"); /* instead of "exe" */
    lower_limit(RLIMIT_FSIZE, PAGE_TASK_OUTPUT_MAX);
    drop_client_variables();
    const bool is_read = file_read_rest(STDIN_FILENO, &input, INPUT_MAX) == 0;
    struct reader r = reader_of(buf_bytes(&input));
    const struct bytes message = read_sized(&r);
    request =
        keelfspb__history_request__unpack(NULL, message.size, message.data);
    if (!is_read || !reader_ok(&r) || request == NULL ||
        request->key.len == 0) {
        ctl_fail(CTL_ERROR, "the request is malformed, or has no key");
    }
    use_time_zone(request->zone_minutes);
    begin_session(&r);
    if (request->serializable) {
        session_read_locally();
    }
    result_begin();
    answer(request);
    return 0;
}
