/* `keelfs recover` makes a surviving member a single-node cluster. It checks,
 * asks, stops the server, changes the data (cmd/server/recovery.h), and starts
 * the service again. */

#include <glob.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/enroll/enroll.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/json_result.h"
#include "cmd/ctl/message.h"
#include "cmd/local/clone_check.h"
#include "cmd/local/units.h"
#include "cmd/server/recovery.h"
#include "cmd/setup/init.h"
#include "cmd/setup/move.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

#define STOP_TIMEOUT_MS 60000

const struct ctl_flag ctl_recover_flags[] = {
    {"yes", 0, CTL_BOOL, "false",
     "Confirm that the other members are permanently lost, instead of being "
     "asked"},
    {"switched-off", 0, CTL_LIST, "",
     "<NAME> Confirm that this member is off and will stay off; a cluster with "
     "a witness requires it for each member that does not respond"},
    {"snapshot", 0, CTL_TEXT, "",
     "<FILE> Save the snapshot in this file, or none if the value is empty; "
     "default: a new file in the backup directory, or else in the data "
     "directory"},
    {"tokens", 0, CTL_COUNT, "2",
     "Print this many tokens for 'keelfs join', if 'keelfs init' created the "
     "cluster"},
    {"ttl", 0, CTL_TIME, "24h",
     "Make the join tokens expire after this duration"},
    {0},
};

/* Gives this process the environment of the service. */
static void export_settings(struct machine *m)
{
    scoped_buf settings = {0};
    (void)settings_read(m, SETTINGS_EFFECTIVE, &settings);
    registry_each (setting, &settings) {
        char *name = strndup(setting, strcspn(setting, "="));
        (void)setenv(name, fields_get(&settings, name), 1);
        free(name);
    }
    settings_find_directories(m);
    const char *data = getenv("ETCD_DATA_DIR");
    if (data == NULL || data[0] == '\0' ||
        !fields_has(&settings, "ETCD_DATA_DIR", "")) {
        (void)setenv("ETCD_DATA_DIR", m->data, 1);
    }
}

/* Returns the process that holds the directory's lock, or 0 if it is in another
 * PID namespace, where the recorded number means something else. */
static pid_t find_server(const char *data)
{
    char path[PATH_MAX];
    scoped_buf text = {0};
    struct stat lock, open_file;
    glob_t all = {0};
    pid_t found = 0;
    if (stat(path_join(data, "wal/LOCK", path), &lock) != 0 ||
        file_read(data, "wal/LOCK", &text, NULL) != ST_OK) {
        return 0;
    }
    const pid_t pid = (pid_t)strtol(buf_text(&text), NULL, 10);
    (void)snprintf(path, sizeof path, "/proc/%d/fdinfo/*", (int)pid);
    (void)glob(path, 0, NULL, &all);
    /* Only a descriptor with a lock is followed: others may be on a mount. */
    for (size_t i = 0; i < all.gl_pathc; i++) {
        (void)snprintf(path, sizeof path, "/proc/%d/fd%s", (int)pid,
                       strrchr(all.gl_pathv[i], '/'));
        if (file_read("", all.gl_pathv[i], &text, NULL) == ST_OK &&
            strstr(buf_text(&text), "FLOCK") != NULL &&
            stat(path, &open_file) == 0 && open_file.st_dev == lock.st_dev &&
            open_file.st_ino == lock.st_ino) {
            found = pid;
        }
    }
    globfree(&all);
    return found;
}

static void stop_server(struct recovery *r, bool uses_systemd)
{
    const char *data = recovery_data_dir(r);
    if (uses_systemd && !systemctl("stop", NULL, machine_unit(true))) {
        (void)recovery_cancel(r);
        ctl_fail(CTL_ERROR,
                 "cannot stop the service: see 'systemctl status keelfs'");
    }
    /* The end of process 1 would end this command too. */
    const pid_t pid = enroll_is_running(data) ? find_server(data) : 0;
    const bool stops = pid > 1 && kill(pid, SIGINT) == 0;
    for (int64_t ms = 0; enroll_is_running(data); ms += RETRY_MS) {
        if (!stops || ms > STOP_TIMEOUT_MS) {
            (void)recovery_cancel(r);
            ctl_fail(CTL_ERROR,
                     "cannot stop the server that uses '%s': stop it, and run "
                     "this command again; if it runs in a container, use a new "
                     "container with the same volumes and variables",
                     data);
        }
        machine_sleep_ms(RETRY_MS);
    }
}

static void confirm(const struct args *a, const struct recovery *r,
                    struct buf *others)
{
    scoped_buf loss = {0};
    char answer[8] = "";
    (void)printf(
        "This makes this member a single-node cluster, and removes all other "
        "members%s\n%s"
        "Writes that had not reached this member are lost, even if they were\n"
        "acknowledged. That includes changes of users, roles and machines.\n"
        "The revision is raised, so that no fencing token goes back.\n"
        "If enough members for a quorum still have their data, start them "
        "instead.\nIf several members survive, start them all, so that their "
        "data is compared.\n"
        "Members that joined while this one was off are not compared. Read\n"
        ".keelfs/status on each survivor, and recover the one with the highest "
        "revision.\n\n",
        others->size > 0 ? ":" : ".", buf_text(others));
    recovery_describe_loss(r, &loss);
    (void)printf("%s%s", buf_text(&loss), loss.size > 0 ? "\n" : "");
    if (!args_bool(a, "yes") && isatty(STDIN_FILENO)) {
        (void)fputs("Type 'yes' to continue: ", stdout);
        (void)fflush(stdout);
        (void)!fgets(answer, sizeof answer, stdin);
    }
    (void)fflush(stdout);
    if (!args_bool(a, "yes") && strcmp(answer, "yes\n") != 0) {
        ctl_fail(CTL_ERROR, "nothing was changed: to confirm, give --yes");
    }
}

static void check(struct recovery *r, const char *snapshot,
                  const char *switched_off, struct buf *others)
{
    struct fault why;
    const enum status st =
        recovery_check(r, snapshot, switched_off, others, &why);
    if (st == ST_EXISTS) {
        ctl_fail(CTL_ERROR,
                 "enough members for a quorum are running, so a recovery is "
                 "not needed, and could split the cluster in two. If they have "
                 "no leader, read their logs; if they are to be given up, stop "
                 "them first. Nothing was changed");
    }
    ctl_check(st, &why);
}

static void start_and_advise(const struct args *a, const struct machine *m,
                             bool uses_systemd)
{
    if (m->is_member) {
        provision_start(&(struct provision){.machine = *m,
                                            .is_member = true,
                                            .starts = uses_systemd},
                        NULL);
        (void)puts("\nOn each former member that still exists, run:\n  keelfs "
                   "leave --force");
        init_print_tokens(m, a);
        return;
    }
    if (uses_systemd && !systemctl("start", NULL, machine_unit(true))) {
        ctl_fail(CTL_ERROR,
                 "cannot start the service: see 'journalctl -u keelfs'");
    }
    (void)printf(
        "%s\n\nTo add each other machine again, stop its server, and "
        "move its data directory away.\nThen run this here, and start "
        "that server with the settings that it prints:\n  keelfs member "
        "add NAME --learner --peer-urls URL\nThen make it a voting member:\n"
        "  keelfs member promote ID --wait\n",
        uses_systemd ? "keelfs.service is running."
                     : "Start the server with its usual command.");
}

int ctl_recover(const struct args *a)
{
    char snapshot[PATH_MAX + 64];
    scoped_buf others = {0}, contact = {0}, switched_off = {0}, witness = {0};
    struct machine m;
    struct recovery *r;
    struct fault why;
    int64_t revision = 0;
    machine_open(&m);
    /* With flags, the member is not the one that this machine's files describe.
     */
    m.is_member &= a->words_count == 0;
    const bool uses_systemd =
        m.has_systemd && a->words_count == 0 &&
        systemctl("cat", "--no-pager", machine_unit(true));
    if (args_int(a, "tokens") > TOKENS_MAX) {
        ctl_fail(CTL_BAD_ARGS, "--tokens must be at most %d", TOKENS_MAX);
    }
    if (a->words_count == 0) {
        export_settings(&m);
    }
    ctl_check(
        recovery_new((int)a->words_count, (char *const *)a->words, &r, &why),
        &why);
    (void)snprintf(snapshot, sizeof snapshot,
                   "%s/recovery-%" PRId64 ".snapshot", recovery_snapshot_dir(r),
                   pki_now_s());
    if (args_given(a, "snapshot")) {
        (void)snprintf(snapshot, sizeof snapshot, "%s",
                       args_text(a, "snapshot"));
    }
    const char *name;
    for (size_t i = 0; (name = args_item(a, "switched-off", i)) != NULL; i++) {
        buf_printf(&switched_off, "%s,", name);
    }
    check(r, snapshot, buf_text(&switched_off), &others);
    if (m.is_member) {
        clone_check(&m);
    } else if (!uses_systemd && others.size == 0 &&
               enroll_is_running(recovery_data_dir(r))) {
        /* A refusal would come only after the stop, and leave it stopped. */
        ctl_fail(CTL_ERROR,
                 "the server runs, but does not respond at the given peer "
                 "URLs: give all of its flags after '--', or stop it first. "
                 "Nothing was changed");
    }
    confirm(a, r, &others);
    if (recovery_claim(r, &why) != ST_OK) {
        (void)recovery_cancel(r);
        ctl_fail(CTL_ERROR, "%s. Nothing was changed", why.text);
    }
    stop_server(r, uses_systemd);
    if (m.is_member) {
        move_if_address_is_gone(&m, &contact);
    }
    const enum status st = recovery_run(r, snapshot, &revision, &why);
    if (revision == 0 && !recovery_cancel(r)) {
        ctl_fail(
            CTL_ERROR,
            "%s. The other members have been removed, so this member is now a "
            "single-node cluster, but the recovery is incomplete: fix the "
            "cause, and run this command again before you start the server",
            why.text);
    }
    if (revision == 0) {
        const bool restarts = uses_systemd && systemctl("start", "--no-block",
                                                        machine_unit(true));
        ctl_fail(CTL_ERROR, "%s. No member was removed; the server is %s",
                 why.text, restarts ? "starting again" : "stopped");
    }
    (void)printf("This member is now a single-node cluster at revision %" PRId64
                 ".\n",
                 revision);
    result_number("revision", revision);
    result_text("snapshot", st == ST_OK ? snapshot : "");
    if (st != ST_OK) {
        ctl_warn("no snapshot was saved: %s", why.text);
    } else if (snapshot[0] != '\0') {
        (void)printf("Its data is saved in %s.\n", snapshot);
    }
    recovery_describe_loss(r, &witness);
    recovery_describe_witness(r, &witness);
    (void)fputs(buf_text(&witness), stdout);
    start_and_advise(a, &m, uses_systemd);
    if (contact.size > 0) {
        (void)printf("\nFormer members cannot find this member's new address, "
                     "so they do not stop by\nthemselves. On each mount-only "
                     "machine, run:\n  keelfs move --member %s\n",
                     buf_text(&contact));
    }
    return st == ST_OK ? 0 : CTL_ERROR;
}
