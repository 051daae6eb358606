#include "cmd/share/command/existing.h"

#include <glob.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/common/listing.h"
#include "cmd/ctl/message.h"
#include "cmd/local/local_machine.h"
#include "cmd/local/service_search.h"
#include "cmd/local/share_name.h"
#include "cmd/local/units.h"
#include "cmd/share/command/agent_check.h"
#include "cmd/share/daemons.h"
#include "cmd/share/local/neighbors.h"
#include "cmd/share/local/packages.h"
#include "cmd/share/local/reserved.h"
#include "cmd/share/local/roots.h"
#include "cmd/share/unit/bind_mount.h"
#include "lib/base/path.h"
#include "lib/base/quote.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

#define PREFIX "keelfs-share@"
#define SUFFIX ".service"

struct shares {
    struct share_settings *all;
    size_t count, capacity;
};

static void add(struct arena *arena, const char *unit, struct shares *to)
{
    scoped_buf name = {0}, variables = {0};
    for (size_t i = 0; i < to->count; i++) {
        if (strcmp(to->all[i].share, unit) == 0) {
            return;
        }
    }
    buf_puts(&name, unit + strlen(PREFIX));
    name.size -= strlen(SUFFIX);
    if (share_settings_load(buf_text(&name), &variables)) {
        to->all = arena_grow(arena, to->all, to->count, &to->capacity,
                             sizeof *to->all);
        to->all[to->count++] =
            share_settings_of(arena, buf_text(&name), &variables);
    }
}

static struct shares find_all(struct arena *arena)
{
    struct shares found = {0};
    scoped_buf pattern = {0};
    struct units loaded;
    glob_t links = {0};
    (void)glob("/{etc,run}/systemd/system/*.{wants,requires}/" PREFIX
               "?*" SUFFIX,
               GLOB_BRACE, NULL, &links);
    for (size_t i = 0; i < links.gl_pathc; i++) {
        add(arena, safe_path_last(links.gl_pathv[i]), &found);
    }
    globfree(&links);
    names_split(PREFIX "*" SUFFIX, &pattern);
    if (!units_read(arena, &pattern, &loaded)) {
        ctl_fail(CTL_ERROR, "cannot ask systemd about this machine's shares");
    }
    for (size_t i = 0; i < loaded.count; i++) {
        const char *id = loaded.all[i].id;
        if (unit_state_of(&loaded.all[i]) != UNIT_STOPPED &&
            strncmp(id, PREFIX, strlen(PREFIX)) == 0) {
            add(arena, id, &found);
        }
    }
    return found;
}

static bool has_daemon_of(struct arena *arena, const struct share_settings *s,
                          const struct units *units)
{
    struct units own;
    scoped_buf names = {0};
    bool has = false;
    names_split(s->units, &names);
    (void)units_read(arena, &names, &own);
    for (size_t i = 0; i < own.count; i++) {
        has |= units_find(units, own.all[i].id) != NULL;
    }
    return has;
}

const char *existing_find(struct arena *arena, const char *name,
                          const struct units *units)
{
    const struct shares shares = find_all(arena);
    const char *found = NULL;
    for (size_t i = 0; i < shares.count; i++) {
        const struct share_settings *s = &shares.all[i];
        if (strcmp(s->name, name) == 0) {
            return s->name;
        }
        found = has_daemon_of(arena, s, units) ? s->name : found;
    }
    return found;
}

bool existing_load(struct arena *arena, const char *name,
                   struct share_settings *ret)
{
    scoped_buf variables = {0};
    struct units units = {0};
    struct fault why;
    const enum status st = share_name_is_path(name)
                               ? ST_OK
                               : search_units(arena, name, &units, &why);
    const char *found = existing_find(arena, name, &units);
    if (found == NULL || strcmp(found, name) != 0) {
        ctl_check(st, &why);
    }
    if (found == NULL || !share_settings_load(found, &variables)) {
        return false;
    }
    *ret = share_settings_of(arena, found, &variables);
    return true;
}

bool existing_is_running(const struct share_settings *s)
{
    scoped_arena arena = {0};
    const struct unit *unit = unit_read_one(&arena, s->share);
    return unit != NULL && unit->active == SYSTEMD_ACTIVE;
}

const char *existing_overlap(struct arena *arena, const char *name,
                             const char *path, bool must_contain)
{
    const struct shares shares = find_all(arena);
    char real[PATH_MAX];
    for (size_t i = 0; i < shares.count; i++) {
        const struct share_settings *other = &shares.all[i];
        for (size_t k = 0; k < other->roots_count; k++) {
            if (strcmp(other->name, name) != 0 &&
                roots_resolve_local(other->roots[k].local, real, NULL) ==
                    ST_OK &&
                (must_contain ? path_is_within(path, real)
                              : roots_overlap(path, real))) {
                return other->name;
            }
        }
    }
    return NULL;
}

void existing_warn_readers(const char *name, const char *root)
{
    scoped_arena arena = {0};
    const struct shares shares = find_all(&arena);
    for (size_t i = 0; i < shares.count; i++) {
        scoped_buf reads = {0};
        names_split(shares.all[i].reads, &reads);
        registry_each (path, &reads) {
            if (path_is_within(path, root) &&
                strcmp(shares.all[i].name, name) != 0) {
                ctl_note("Warning: %s reads %s too, and will miss its changes.",
                         shares.all[i].name, path);
            }
        }
    }
}

/* On a machine without D-Bus, systemd answers only root. */
static bool may_ask_systemd(struct arena *arena)
{
    return geteuid() == 0 ||
           unit_read_one(arena, PREFIX "keelfs" SUFFIX) != NULL;
}

/* Most machines with an agent have never had a share, and need not ask systemd.
 */
enum status shares_check_agent(const struct agent_settings *agent,
                               struct fault *reterr)
{
    scoped_arena arena = {0};
    char real[PATH_MAX];
    struct machine m;
    machine_open(&m);
    if (!m.has_systemd || !file_exists(m.root, SHARE_RECORDS_DIR) ||
        !may_ask_systemd(&arena)) {
        return ST_OK;
    }
    const struct shares shares = find_all(&arena);
    for (size_t i = 0; i < shares.count; i++) {
        const struct share_settings *s = &shares.all[i];
        for (size_t k = 0; k < s->roots_count; k++) {
            if (roots_resolve_local(s->roots[k].local, real, NULL) == ST_OK &&
                reserved_by_agent(s, real, agent)) {
                return fault_set(
                    reterr, ST_EXISTS,
                    "cannot deploy to %s, because this machine shares %s: run "
                    "'keelfs share --stop %s', or let the outer path leave the "
                    "inner one out, with the share's --ignore or the agent's "
                    "--keep",
                    agent->directory, s->roots[k].local, s->name);
            }
        }
    }
    return ST_OK;
}

static void put_flags(const struct share_settings *s, struct buf *to)
{
    scoped_buf patterns = {0}, reads = {0};
    buf_puts(to, s->restarts ? " --restart" : "");
    buf_puts(to, s->has_trial ? "" : " --no-trial");
    if (s->check[0] != '\0' && !s->has_known_check) {
        buf_puts(to, " --check ");
        quote_shell_word(to, s->check);
    }
    if (s->reload[0] != '\0') {
        buf_puts(to, " --reload ");
        quote_shell_word(to, s->reload);
    }
    names_split(s->reads, &reads);
    registry_each (path, &reads) {
        buf_puts(to, " --directory ");
        quote_shell_word(to, path);
    }
    names_split(s->ignore, &patterns);
    registry_each (pattern, &patterns) {
        buf_puts(to, " --ignore ");
        quote_shell_word(to, pattern);
    }
    buf_puts(to, s->keeps_own_writes ? " --own-writes local" : "");
    buf_puts(to, strcmp(s->owners, "numbers") == 0 ? " --owners numbers" : "");
}

const char *existing_put_roots(const struct share_settings *s, struct buf *to)
{
    for (size_t i = 0; i < s->roots_count; i++) {
        const char *before = i + 1 < s->roots_count ? ", " : " and ";
        buf_printf(to, "%s%s", i > 0 ? before : "", s->roots[i].local);
    }
    return buf_text(to);
}

void existing_print_flags(const struct share_settings *s)
{
    scoped_buf flags = {0};
    put_flags(s, &flags);
    (void)printf("Its flags are now:%s\n",
                 flags.size > 0 ? buf_text(&flags) : " none");
}

/* Only root can read the ledger. */
static void list_packaged(const char *name)
{
    scoped_arena arena = {0};
    struct records records;
    struct ledger l = {0};
    const char *title = "\nPackages have changed these files only here:\n";
    records_init(&records, name);
    (void)!records_read_ledger(&records, RECORDS_LEDGER, &arena, &l, NULL);
    ledger_each(p, &l)
    {
        scoped_buf path = {0}, shown = {0};
        if (p->package != PACKAGE_NONE) {
            ledger_put_path(&l, p->key, false, &path);
            quote_put(&shown, buf_bytes(&path), QUOTE_LINE);
            (void)printf("%s  %s%s\n", title, buf_text(&shown),
                         p->packaged.kind == ENTRY_NONE ? " (removed)" : "");
            title = "";
        }
    }
    ledger_fini(&l);
}

void existing_list(void)
{
    scoped_arena arena = {0};
    const struct shares shares = find_all(&arena);
    struct listing list = {
        .headings = {"NAME", "DIRECTORY", "SOURCE", "UNITS", "FLAGS"}};
    if (shares.count == 0) {
        ctl_note("This machine shares nothing. To share a service's "
                 "configuration, run 'keelfs share NAME'.");
        return;
    }
    for (size_t i = 0; i < shares.count; i++) {
        const struct share_settings *s = &shares.all[i];
        scoped_buf flags = {0}, name = {0};
        put_flags(s, &flags);
        (void)share_name_put_argument(s->name, &name);
        for (size_t k = 0; k < s->roots_count; k++) {
            listing_add(&list, "%s", buf_text(&name));
            listing_add(&list, "%s", s->roots[k].local);
            listing_add(&list, "%s", s->roots[k].source);
            listing_add(&list, "%s", s->has_service ? s->units : "-");
            listing_add(&list, "%s", buf_text(&flags) + (flags.size > 0));
        }
    }
    listing_print(&list);
    for (size_t i = 0; i < shares.count; i++) {
        list_packaged(shares.all[i].name);
    }
}

/* An automatic restart of the service would start an enabled share again, and
 * the stop needs the settings. */
bool existing_remove(const char *name)
{
    scoped_buf share = {0}, reload = {0};
    struct records records;
    buf_printf(&share, PREFIX "%s" SUFFIX, name);
    buf_printf(&reload, "keelfs-reload@%s" SUFFIX, name);
    if (!systemctl("disable", NULL, buf_text(&share)) ||
        !systemctl("stop", NULL, buf_text(&share))) {
        return false;
    }
    /* It fails for a unit that is no longer loaded. */
    (void)systemctl_run(&(struct systemctl){
        .words = SYSTEMCTL_WORDS("reset-failed", buf_text(&share),
                                 buf_text(&reload)),
        .is_silent = true});
    share_drop_in_write(name, BYTES_NONE);
    bind_mount_remove_drop_ins(name);
    records_init(&records, name);
    records_forget(&records);
    neighbors_wake(name);
    packages_remove_hooks();
    return systemctl("daemon-reload", NULL, NULL);
}
