#include "cmd/share/command/plan.h"

#include <stdio.h>

#include "cmd/common/progress.h"
#include "cmd/ctl/message.h"
#include "cmd/local/local_machine.h"
#include "cmd/local/share_name.h"
#include "cmd/share/cluster/seeding.h"
#include "cmd/share/command/differences.h"
#include "cmd/share/command/existing.h"
#include "cmd/share/local/pause_file.h"
#include "cmd/share/local/roots.h"
#include "cmd/share/rules/path_rules.h"
#include "cmd/share/unit/owners_monitor.h"
#include "lib/base/path.h"
#include "lib/base/quote.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"

#define MOUNT_WAIT_S 10

void share_plan_fini(struct share_plan *p)
{
    buf_fini(&p->variables);
    buf_fini(&p->local);
    buf_fini(&p->unshared);
    buf_fini(&p->installed);
    buf_fini(&p->former_ledger);
    runner_fini(&p->runner);
    arena_fini(&p->arena);
}

static void ask(const struct args *a, const char *question)
{
    if (!args_bool(a, "yes")) {
        ctl_confirm(question, "--yes");
    }
}

void share_plan_await_mount(const char *mount)
{
    for (int i = 0; !source_is_reachable(mount); i++) {
        if (i == MOUNT_WAIT_S) {
            ctl_fail(CTL_ERROR,
                     "the mount at %s does not work: see 'keelfs status'",
                     mount);
        }
        machine_sleep_ms(1000);
    }
}

/* --- the roots --- */

static void check_roots(struct share_plan *p)
{
    struct ledger real = {0};
    struct fault why;
    ctl_check(roots_find_local(&p->settings, &p->arena, &real, &why), &why);
    for (size_t i = 0; i < real.roots_count; i++) {
        const char *path = real.roots[i].local;
        const char *other =
            existing_overlap(&p->arena, p->settings.name, path, false);
        scoped_buf argument = {0};
        if (other != NULL && !p->settings.has_service) {
            ctl_fail(CTL_ERROR,
                     "cannot share %s by itself, because it overlaps a path of "
                     "another share: use 'keelfs share %s'",
                     path, share_name_put_argument(other, &argument));
        }
        if (other != NULL) {
            ctl_fail(CTL_ERROR,
                     "cannot share %s, because it overlaps a path of "
                     "keelfs-share@%s: first run 'keelfs share --stop %s'",
                     path, other, share_name_put_argument(other, &argument));
        }
    }
    buf_append(&p->installed, buf_bytes(&real.ignore));
    ledger_fini(&real);
}

static void print_list(const char *title, const struct buf *list)
{
    size_t count = 0;
    registry_each (item, list) {
        scoped_buf shown = {0};
        quote_put(&shown, bytes_of(item), QUOTE_LINE);
        (void)printf("%-11s%s\n", count++ == 0 ? title : "", buf_text(&shown));
    }
}

/* A template is named too, because it may have no instance yet. */
static void describe_units(struct share_plan *p)
{
    scoped_buf names = {0}, text = {0};
    struct units daemons;
    if (!daemons_read(&p->arena, p->settings.units, &daemons)) {
        ctl_fail(CTL_ERROR, "cannot ask systemd about %s", p->settings.units);
    }
    for (size_t i = 0; i < daemons.count; i++) {
        const struct unit *unit = &daemons.all[i];
        buf_printf(&text, ", %s%s", unit->id,
                   unit_state_of(unit) == UNIT_RUNNING ? "" : " (not running)");
        p->can_reload |= !unit->cannot_reload;
    }
    names_split(p->settings.units, &names);
    registry_each (name, &names) {
        if (strchr(name, '*') != NULL) {
            buf_printf(&text, ", %s", name);
        }
    }
    (void)printf("Service:   %s\n", buf_text(&text) + (text.size > 0 ? 2 : 0));
}

static bool is_shared(const struct share_settings *s, const char *path)
{
    bool is = false;
    for (size_t i = 0; i < s->roots_count; i++) {
        is |= path_is_within(path, s->roots[i].local);
    }
    return is;
}

static void describe(struct share_plan *p)
{
    const struct share_settings *s = &p->settings;
    scoped_buf local = {0}, reads = {0};
    if (s->has_service) {
        describe_units(p);
    }
    for (size_t i = 0; i < s->roots_count; i++) {
        struct stat found;
        const bool exists = stat(s->roots[i].local, &found) == 0 ||
                            lstat(s->roots[i].source, &found) == 0;
        (void)printf("%-11s%s\n",
                     exists && !S_ISDIR(found.st_mode) ? "File:" : "Directory:",
                     s->roots[i].local);
        if (i == 0) {
            (void)printf("Source:    %s\n", s->roots[i].source);
        }
    }
    names_split(s->ignore, &local);
    buf_append(&local, buf_bytes(&p->installed));
    registry_each (path, &p->local) {
        if (!is_shared(s, path)) {
            unit_list_add(&local, path);
        }
    }
    names_split(s->reads, &reads);
    print_list("Reads:", &reads);
    print_list("Local:", &local);
    if (s->has_known_check) {
        (void)printf("Check:     %.*s%s (from the table of services)\n",
                     (int)strcspn(s->check, "\n"), s->check,
                     strchr(s->check, '\n') != NULL ? " ..." : "");
    }
    (void)fflush(stdout);
    registry_each (path, &p->unshared) {
        scoped_buf word = {0};
        quote_shell_word(&word, path);
        ctl_note("Note: no other machine shares %s. To add it, run 'keelfs "
                 "share %s --directory %s' on each.",
                 path, s->name, buf_text(&word));
    }
}

static void show_progress(void *source)
{
    progress_moved(NULL, ((const struct source *)source)->changes, 0);
}

/* Without its former ledger, the unit would replace the files that the user has
 * just refused to give up. */
void share_plan_drop_records(const struct share_plan *p)
{
    const struct records *records = &p->runner.records;
    struct fault why;
    records_forget(records);
    if (p->former_ledger.size > 0 &&
        (records_create(records, &why) != ST_OK ||
         file_write(records->directory, RECORDS_LEDGER, 0600,
                    buf_bytes(&p->former_ledger), &why) != ST_OK)) {
        ctl_warn("%s", why.text);
    }
}

static const struct share_plan *unfinished;

static void drop_unfinished_records(void)
{
    share_plan_drop_records(unfinished);
}

/* The records of a share that was disabled by hand are out of date. */
static void read_sides(struct share_plan *p)
{
    struct runner *r = &p->runner;
    struct fault why;
    runner_init(r, &p->settings);
    r->source.on_path = show_progress;
    r->source.arg = &r->source;
    if (!p->existed) {
        if (share_has_departed(p->settings.name)) {
            (void)!records_read(&r->records, RECORDS_LEDGER, &p->former_ledger,
                                NULL);
        }
        records_forget(&r->records);
        unfinished = p;
        ctl_on_failure(drop_unfinished_records);
    }
    enum status st = runner_open(r, &why);
    progress_begin("reading", "files");
    st = st == ST_OK ? runner_read(r, &why) : st;
    progress_end();
    ctl_check(st, &why);
}

static void sort_roots(struct share_plan *p)
{
    struct ledger *l = &p->runner.world.ledger;
    for (size_t i = 0; i < l->roots_count; i++) {
        const uint32_t bit = UINT32_C(1) << i;
        const bool is_vacant = seeding_is_due(&p->runner.source, i);
        const enum entry_kind local = ledger_root(l, i)->local.kind;
        const enum entry_kind shared = ledger_root(l, i)->shared.kind;
        if ((l->joined & bit) != 0) {
            continue;
        }
        if (!is_vacant && local != ENTRY_NONE && local != shared) {
            ctl_fail(CTL_ERROR,
                     "cannot share %s as %s, because only one of them is a "
                     "directory: correct --directory or --source",
                     l->roots[i].local, l->roots[i].source);
        }
        *(is_vacant ? &p->seeds : &p->joins) |= bit;
    }
}

static void refuse_ssh_directory(const char *path, bool is_root)
{
    if (strcmp(safe_path_last(path), ".ssh") == 0) {
        ctl_fail(CTL_ERROR,
                 "cannot share %s, because it is the place for private keys: "
                 "%s",
                 path,
                 is_root ? "share only its file authorized_keys"
                         : "leave it out with --ignore .ssh");
    }
}

/* A first copy would publish a home's private keys, and a join would replace
 * them. A service may need its keys on all machines. */
static void guard_private_keys(struct share_plan *p)
{
    struct ledger *l = &p->runner.world.ledger;
    const uint32_t new_roots = p->seeds | p->joins;
    if (p->settings.has_service) {
        return;
    }
    for (size_t i = 0; i < l->roots_count; i++) {
        if ((new_roots >> i & 1) != 0) {
            refuse_ssh_directory(p->settings.roots[i].local, true);
            refuse_ssh_directory(l->roots[i].local, true);
        }
    }
    paths_observe(l);
    ledger_each(path, l)
    {
        const bool is_directory = path->local.kind == ENTRY_DIRECTORY ||
                                  path->shared.kind == ENTRY_DIRECTORY;
        if ((new_roots >> key_root(path->key) & 1) != 0 && is_directory &&
            path->state != PATH_OWN) {
            scoped_buf name = {0}, shown = {0};
            ledger_put_path(l, path->key, false, &name);
            quote_put(&shown, buf_bytes(&name), QUOTE_LINE);
            refuse_ssh_directory(buf_text(&shown), false);
        }
    }
}

/* --- owners --- */

static void choose_owners(struct share_plan *p, const struct args *a)
{
    const char *source = p->runner.world.ledger.roots[0].source;
    const struct share_settings *s = &p->settings;
    const bool is_named = args_given(a, "owners");
    const bool is_first = (p->seeds & 1) != 0;
    const enum share_owners present =
        is_first ? OWNERS_NUMBERS : owners_of(source);
    p->owners = present;
    if (is_named || is_first) {
        p->owners =
            strcmp(s->owners, "numbers") == 0 ? OWNERS_NUMBERS : OWNERS_NAMES;
    }
    if (p->owners == OWNERS_NAMES && strcmp(s->owners, "names") != 0) {
        fields_set(&p->variables, "OWNERS", "names");
    }
}

/* Returns true if another account would get a private file. */
static bool find_wrong_owner(struct share_plan *p, size_t root,
                             struct owners_finding *ret)
{
    const struct share_root *r = &p->runner.world.ledger.roots[root];
    const struct share_settings *s = &p->settings;
    struct owners_record local = {0};
    scoped_buf findings = {0};
    if ((p->joins >> root & 1) != 0) {
        owners_record_local(r->local, &local);
    } else if (root == 0) {
        owners_monitor_recall(&p->runner, &local);
    }
    (void)owners_check(s->name, r->source, &local, OWNERS_NUMBERS, NULL, -1,
                       &findings);
    owners_record_fini(&local);
    char *text = arena_text(&p->arena, buf_bytes(&findings));
    return owners_next_finding(&text, ret) &&
           strcmp(ret->code, OWNERS_DIFFERS) == 0;
}

/* A conversion to names makes the owners that this machine shows everyone's. */
static void check_owners(struct share_plan *p, const struct args *a,
                         size_t root)
{
    const char *source = p->runner.world.ledger.roots[root].source;
    const struct share_settings *s = &p->settings;
    scoped_buf preview = {0};
    const bool has_numbers = owners_of(source) == OWNERS_NUMBERS;
    const bool wants_numbers = strcmp(s->owners, "numbers") == 0;
    struct owners_finding wrong;
    if (has_numbers && find_wrong_owner(p, root, &wrong)) {
        /* The owner of a running share's file may have been changed on purpose.
         */
        const bool may_ask =
            args_given(a, "owners") && (p->joins >> root & 1) == 0;
        if (!wants_numbers && (!may_ask || args_bool(a, "yes"))) {
            ctl_fail(CTL_ERROR, "%s: %s%s", wrong.problem, wrong.remedy,
                     may_ask ? "; if this machine does, omit --yes" : "");
        }
        ctl_note("%s: %s.", wants_numbers ? "Note" : "Warning", wrong.problem);
    }
    if (args_given(a, "owners") &&
        owners_preview(source, p->owners, &preview) > 0) {
        p->converts |= UINT32_C(1) << root;
        (void)fputs(buf_text(&preview), stdout);
        ask(a, "Convert the owners for all machines?");
    }
}

/* --- the plan --- */

/* A daemon may run on with another machine's address, so no trial notices. */
static void guard_own_address(struct share_plan *p, const struct args *a)
{
    static const char recipe[] =
        "move what belongs to this machine into a file that the shared one "
        "includes, and leave that file out with --ignore, or keep it outside "
        "the shared paths (see \"A machine's "
        "own files\" in SERVICES.md)";
    if (!differences_name_addresses(&p->runner, p->joins,
                                    args_bool(a, "yes"))) {
        return;
    }
    if (args_bool(a, "yes")) {
        ctl_fail(
            CTL_ERROR,
            "--yes does not give up this machine's address: %s. To give it "
            "up, remove the line first, or omit --yes",
            recipe);
    }
    ctl_note("To keep the address, %s.", recipe);
}

static void ask_about_differences(struct share_plan *p, const struct args *a)
{
    const struct ledger *l = &p->runner.world.ledger;
    for (size_t i = 0; i < l->roots_count; i++) {
        p->differences +=
            (p->joins >> i & 1) != 0
                ? differences_list(&p->runner, i, args_bool(a, "yes"))
                : 0;
    }
    if (p->differences > 0) {
        (void)printf("They are saved before they are replaced. To keep one as "
                     "this machine's own, add --ignore NAME.\n");
        if (p->settings.own_lines[0] != '\0') {
            (void)printf("This machine keeps its lines that begin with: %s\n",
                         p->settings.own_lines);
        }
        guard_own_address(p, a);
        ask(a,
            p->settings.has_service
                ? "Take the shared files, and restart the service if it runs?"
                : "Take the shared files?");
    }
}

void share_plan_make(struct share_plan *p, const struct args *a,
                     const char *name)
{
    share_plan_choose(p, a, name);
    check_roots(p);
    share_plan_await_mount(p->settings.mount);
    describe(p);
    read_sides(p);
    sort_roots(p);
    guard_private_keys(p);
    if ((p->seeds | p->joins) != 0 && pause_file_exists(&p->runner.records)) {
        ctl_fail(CTL_ERROR,
                 "%s is paused: first end that with --publish or --reset",
                 a->words[0]);
    }
    if (p->existed && ((p->seeds | p->joins) & 1) != 0 &&
        !fields_has(&p->variables, "SOURCE", "")) {
        ctl_note("Note: the other machines keep the old source until you give "
                 "them --source too.");
        ask(a, "Change this machine's source?");
    }
    choose_owners(p, a);
    for (size_t i = 0; i < p->settings.roots_count; i++) {
        if ((p->seeds >> i & 1) == 0 && !p->runner.source.roots[i].is_file &&
            !p->runner.source.side.is_plain) {
            check_owners(p, a, i);
        }
    }
    ask_about_differences(p, a);
    ctl_on_failure(NULL);
}
