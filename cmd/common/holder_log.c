#include "cmd/common/holder_log.h"

#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/common/state_dir.h"
#include "fs/proc/pause.h"
#include "lib/base/clock.h"
#include "lib/base/file.h"
#include "lib/base/log.h"
#include "lib/base/offload.h"
#include "lib/base/text.h"

#define NAMES_MAX 10
#define SHOWN_S   86400
#define BYTES_MAX (256 << 10) /* a larger file begins anew */

struct line {
    struct state_job job;
    struct buf text;
};

/* A failure is ignored, because the log has the same. */
static void append(struct state_job *job, int directory)
{
    struct line *l = container_of(job, struct line, job);
    struct stat file;
    const int fd =
        openat(directory, STATE_HOLDERS,
               O_WRONLY | O_APPEND | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd >= 0) {
        if (fstat(fd, &file) == 0 && file.st_size > BYTES_MAX) {
            (void)!ftruncate(fd, 0);
        }
        (void)file_write_all(fd, buf_bytes(&l->text));
        (void)close(fd);
    }
    buf_fini(&l->text);
    free(l);
}

void holder_log_add(const char *mount, const char *path, uint32_t process,
                    bool is_ended)
{
    struct line *l = xcalloc(1, sizeof *l);
    log_warn("%s process %" PRIu32 " and its descendants, because its lock on "
             "'%s/%s' %s",
             is_ended ? "killed" : "paused", process, mount, path,
             is_ended ? "was lost" : "cannot be renewed");
    l->job = (struct state_job){.creates = true, .run = append};
    buf_printf(&l->text, "%" PRId64 " %s %" PRIu32 " %s/%s\n", clock_unix_s(),
               is_ended ? "ended" : "paused", process, mount, path);
    state_dir_run(&l->job);
}

void holder_log_warn_of_signals(void)
{
    static bool has_warned;
    if (!has_warned) {
        log_warn(
            "cannot write to a cgroup v2 tree, so the holders of locks are "
            "paused with SIGSTOP; an interactive shell runs its next "
            "command meanwhile, unless the job runs under flock(1)");
    }
    has_warned = true;
}

static bool name_processes(const struct buf *processes, struct buf *to)
{
    const uint32_t *all = (const void *)processes->data;
    const size_t count = processes->size / sizeof *all;
    for (size_t i = 0; i < count && i < NAMES_MAX; i++) {
        buf_printf(to, "%sprocess %" PRIu32, i > 0 ? ", " : "", all[i]);
    }
    if (count > NAMES_MAX) {
        buf_printf(to, " and %zu more", count - NAMES_MAX);
    }
    return count > 0;
}

bool holder_log_name_abandoned(struct buf *to)
{
    scoped_buf processes = {0}, own = {0};
    fs_paused_list_abandoned(&processes);
    const uint32_t *all = (const void *)processes.data;
    for (size_t i = 0; i < processes.size / sizeof *all; i++) {
        if (kill((pid_t)all[i], 0) == 0) {
            buf_append(&own,
                       (struct bytes){(const uint8_t *)&all[i], sizeof *all});
        }
    }
    return name_processes(&own, to);
}

static void end_abandoned(struct offload *job)
{
    scoped_buf processes = {0}, names = {0};
    (void)job;
    fs_paused_end_abandoned(&processes);
    if (name_processes(&processes, &names)) {
        log_warn("killed %s, which keelfs had paused for a lock before it died",
                 buf_text(&names));
    }
}

void holder_log_end_abandoned(void)
{
    static struct offload job;
    if (job.work == NULL) {
        offload_start(&job, end_abandoned);
    }
}

static bool parse(char *line, struct logged_holder *ret)
{
    const char *time = strsep(&line, " "), *state = strsep(&line, " ");
    const char *process = strsep(&line, " ");
    if (line == NULL) {
        return false;
    }
    const int64_t time_s = strtoll(time, NULL, 10), now_s = clock_unix_s();
    *ret = (struct logged_holder){
        .age_s = time_s > 0 && time_s < now_s ? now_s - time_s : 0,
        .is_ended = strcmp(state, "ended") == 0,
        .process = (uint32_t)strtoul(process, NULL, 10)};
    (void)snprintf(ret->path, sizeof ret->path, "%s", line);
    return true;
}

/* Returns the earlier entry of the same process and file, or else a new one. */
static struct logged_holder *place_of(struct buf *to,
                                      const struct logged_holder *h)
{
    struct logged_holder *all = (struct logged_holder *)to->data;
    for (size_t i = 0; i < to->size / sizeof *all; i++) {
        if (all[i].process == h->process && strcmp(all[i].path, h->path) == 0) {
            return &all[i];
        }
    }
    return (struct logged_holder *)buf_extend(to, sizeof *h);
}

void holder_log_read(const char *state_dir, struct buf *to)
{
    scoped_buf text = {0};
    struct logged_holder h;
    if (file_read(state_dir, STATE_HOLDERS, &text, NULL) != ST_OK) {
        return;
    }
    char *rest = (char *)text.data, *line;
    while ((line = strsep(&rest, "\n")) != NULL) {
        if (parse(line, &h) && (h.is_ended ? h.age_s < SHOWN_S
                                           : fs_process_is_paused(h.process))) {
            *place_of(to, &h) = h;
        }
    }
}
