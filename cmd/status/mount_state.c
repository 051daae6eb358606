#include "cmd/status/mount_state.h"

#include <dirent.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/common/holder_log.h"
#include "cmd/common/state_dir.h"
#include "lib/base/plural.h"
#include "lib/base/text.h"

#define NAMES_MAX 5

static int is_copy(const struct dirent *entry)
{
    return entry->d_name[0] != '.' && strcmp(entry->d_name, "partial") != 0;
}

/* Appends the path that ends a copy's name (cmd/server/unsaved.h). */
static void put_path(const char *name, struct buf *to)
{
    for (int dashes = 0; dashes < 3 && strchr(name, '-') != NULL; dashes++) {
        name = strchr(name, '-') + 1;
    }
    for (; *name != '\0'; name++) {
        const bool is_slash = strncmp(name, "%2F", 3) == 0;
        buf_append_byte(to, is_slash ? '/' : (uint8_t)*name);
        name += is_slash ? 2 : 0;
    }
}

static void check_unsaved(const char *state, struct overview *o)
{
    char directory[PATH_MAX];
    scoped_buf names = {0};
    struct dirent **all;
    const int count = scandir(path_join(state, STATE_UNSAVED, directory), &all,
                              is_copy, alphasort);
    for (int i = 0; i < count; i++) {
        if (i < NAMES_MAX) {
            buf_puts(&names, i > 0 ? ", " : "");
            put_path(all[i]->d_name, &names);
        }
        free(all[i]);
    }
    if (count > NAMES_MAX) {
        buf_printf(&names, " and %d more", count - NAMES_MAX);
    }
    if (count > 0) {
        overview_add_problem(
            o, SEVERITY_WARNING, "unsaved_data",
            "this machine has the data of %d failed %s: %s\ncopy what you need "
            "from %s to the mount, and delete the files there",
            count, plural((size_t)count, "save", "saves"), buf_text(&names),
            directory);
    }
    if (count >= 0) {
        free((void *)all);
    }
}

/* Names the newest holders. Returns false if there is none. */
static bool name_holders(const struct buf *holders, bool are_ended,
                         struct buf *to)
{
    const struct logged_holder *all = (const void *)holders->data;
    size_t count = 0;
    char age[32];
    for (size_t i = holders->size / sizeof *all; i-- > 0;) {
        if (all[i].is_ended == are_ended && count++ < NAMES_MAX) {
            buf_printf(to, "%sprocess %" PRIu32 " (%s, %s ago)",
                       count > 1 ? ", " : "", all[i].process, all[i].path,
                       overview_duration(all[i].age_s, age));
        }
    }
    if (count > NAMES_MAX) {
        buf_printf(to, " and %zu more", count - NAMES_MAX);
    }
    return count > 0;
}

void mount_state_check_abandoned(struct overview *o)
{
    scoped_buf abandoned = {0};
    if (holder_log_name_abandoned(&abandoned)) {
        overview_add_problem(
            o, SEVERITY_WARNING, "lock_holder_abandoned",
            "keelfs has died, and left holders of locks paused on this "
            "machine: %s\nstart keelfs, which kills them, or end them with "
            "'kill -9'",
            buf_text(&abandoned));
    }
}

void mount_state_check(const struct machine *m, struct overview *o)
{
    char data[PATH_MAX], mount[PATH_MAX];
    const char *const states[] = {settings_data_dir(m, data),
                                  machine_mount_state(m, mount)};
    scoped_buf holders = {0}, paused = {0}, ended = {0};
    for (size_t i = 0; i < count_of(states); i++) {
        if (states[i][0] != '\0') {
            check_unsaved(states[i], o);
            holder_log_read(states[i], &holders);
        }
    }
    if (name_holders(&holders, false, &paused)) {
        overview_add_problem(
            o, SEVERITY_WARNING, "lock_holder_paused",
            "holders of locks are paused on this machine: %s\nreconnect the "
            "machine, or bring the quorum back; they continue unless their "
            "locks have passed on",
            buf_text(&paused));
    }
    if (name_holders(&holders, true, &ended)) {
        overview_add_problem(
            o, SEVERITY_NOTE, "lock_holder_ended",
            "holders that lost their locks were killed on this machine: "
            "%s\ncheck whether their work must be repeated",
            buf_text(&ended));
    }
}
