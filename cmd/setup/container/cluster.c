/* `cluster create` and `cluster restore` set up the containers that wait in
 * `keelfs start` (waiting_member.h). */

#include <stdio.h>
#include <unistd.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/message.h"
#include "cmd/setup/container/waiting_member.h"

/* Returns ST_OK only if every member responds that it waits. A silent member
 * may have the data. Returns ST_EXISTS if a member runs. */
static enum status check_all_wait(const struct roster *r, struct fault *reterr)
{
    enum status all = ST_OK;
    for (size_t i = 0; i < r->count; i++) {
        const struct roster_member *m = &r->members[i];
        struct fault why;
        const enum status st = roster_probe(r, m, &why);
        if (st != ST_OK && roster_is_serving(m)) {
            return fault_set(reterr, ST_EXISTS, "the member '%s' is running",
                             m->name);
        }
        if (st == ST_DENIED || (st != ST_OK && all == ST_OK)) {
            all = fault_set(reterr, st, "'%s' is not known to be empty: %s",
                            m->name, why.text);
        }
    }
    return all;
}

static void expect_no_arguments(const struct args *a)
{
    if (a->words_count > 0) {
        ctl_fail(CTL_BAD_ARGS, "'keelfs %s' takes no arguments",
                 a->command->name);
    }
}

int ctl_cluster_create(const struct args *a)
{
    struct roster r;
    struct fault why, shown = {""};
    bool has_ordered = false;
    enum status st;
    expect_no_arguments(a);
    roster_read(&r);
    while ((st = check_all_wait(&r, &why)) != ST_EXISTS) {
        if (st == ST_OK) {
            st = roster_create(&r, &r.members[0], &why);
            has_ordered |= st == ST_OK;
        }
        if (st == ST_DENIED) {
            ctl_fail(CTL_ERROR, "%s", why.text);
        }
        if (st != ST_OK && !has_ordered && strcmp(why.text, shown.text) != 0) {
            ctl_note("Waiting, because %s", why.text);
            shown = why;
        }
        machine_sleep_ms(ROSTER_POLL_MS);
    }
    if (has_ordered) {
        (void)printf(
            "Created the cluster; the other members are joining. Run "
            "'keelfs recovery-key create' on '%s', and keep the key.\n",
            r.members[0].name);
    } else {
        (void)printf("Nothing to do: the cluster exists, because %s.\n",
                     why.text);
    }
    return 0;
}

const struct ctl_flag ctl_cluster_restore_flags[] = {
    {"bump-revision", 0, CTL_COUNT, "0",
     "Add this number to the store's revision and discard its history, as "
     "'keelfs restore' does"},
    {0},
};

int ctl_cluster_restore(const struct args *a)
{
    struct roster r;
    struct machine m;
    struct fault why;
    expect_no_arguments(a);
    if (isatty(STDIN_FILENO)) {
        ctl_fail(CTL_BAD_ARGS,
                 "give the backup on standard input, after a line with the "
                 "recovery key if you have it, and run 'exec' without -t");
    }
    roster_read(&r);
    (void)roster_self(&r); /* fails outside of a member's container */
    machine_open(&m);
    if (check_all_wait(&r, &why) != ST_OK) {
        ctl_fail(CTL_ERROR,
                 "cannot restore, because %s; start all members on empty "
                 "volumes first",
                 why.text);
    }
    const int exit_status =
        waiting_restore(&m, &r, args_int(a, "bump-revision"));
    if (exit_status == 0) {
        (void)printf("The waiting members need no command: they join now.\n");
    }
    return exit_status;
}
