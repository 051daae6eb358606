#include "cmd/share/command/stop.h"

#include <stdio.h>
#include <unistd.h>

#include "cmd/ctl/message.h"
#include "cmd/local/local_machine.h"
#include "cmd/share/cluster/definition.h"
#include "cmd/share/command/differences.h"
#include "cmd/share/command/existing.h"
#include "cmd/share/command/requests.h"
#include "cmd/share/state.h"
#include "lib/base/path.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

static bool is_named(const struct args *a, const char *root)
{
    const char *path;
    bool is = false;
    for (size_t i = 0; (path = args_item(a, "directory", i)) != NULL; i++) {
        is |= path_is_within(path, root) && path_is_within(root, path);
    }
    return is;
}

static void drop_reads(const struct args *a, const struct share_settings *s,
                       struct buf *variables)
{
    scoped_buf reads = {0}, kept = {0};
    bool has_dropped = false;
    names_split(s->reads, &reads);
    registry_each (path, &reads) {
        if (is_named(a, path)) {
            has_dropped = true;
        } else {
            buf_printf(&kept, "%s%s", kept.size > 0 ? " " : "", path);
        }
    }
    if (has_dropped) {
        fields_set(variables, "READS", buf_text(&kept));
    }
}

/* Sets DECLINED, so that the named paths cause no warning. Returns false if
 * neither the share nor its definition has one of them. */
static bool decline_roots(const struct args *a, const struct share_settings *s,
                          struct buf *variables)
{
    scoped_arena arena = {0};
    scoped_buf paths = {0}, declined = {0};
    struct definition d;
    bool has_one = false;
    /* A machine can drop its own paths without the cluster. */
    names_split(s->reads, &paths);
    for (size_t i = 0; i < s->roots_count; i++) {
        unit_list_add(&paths, s->roots[i].local);
    }
    registry_each (path, &paths) {
        has_one |= is_named(a, path);
    }
    const bool needs_cluster = !has_one || args_item(a, "directory", 1) != NULL;
    if (needs_cluster && definition_read(&arena, s->mount, s->roots[0].source,
                                         &d, NULL) == ST_OK) {
        for (size_t i = 0; i < d.roots_count; i++) {
            unit_list_add(&paths, d.roots[i].local);
        }
        registry_each (path, &d.reads) {
            unit_list_add(&paths, path);
        }
        definition_fini(&d);
    }
    buf_puts(&declined, s->declined);
    registry_each (path, &paths) {
        has_one |= is_named(a, path);
        if (is_named(a, path) && !share_has_declined(s, path)) {
            share_decline(&declined, path);
        }
    }
    fields_set(variables, "DECLINED", buf_text(&declined));
    return has_one;
}

/* Moves the other paths up. Returns false if there is none. */
static bool drop_roots(const struct args *a, const struct share_settings *s)
{
    scoped_buf variables = {0}, text = {0};
    char name[VARIABLE_SIZE];
    size_t kept = 0;
    for (size_t i = 0; i < SHARE_ROOTS_MAX; i++) {
        const bool stays =
            i < s->roots_count && !is_named(a, s->roots[i].local);
        fields_set(&variables, share_variable("DIRECTORY", i, name), "");
        fields_set(&variables, share_variable("SOURCE", i, name), "");
        if (stays) {
            fields_set(&variables, share_variable("DIRECTORY", kept, name),
                       s->roots[i].local);
            fields_set(&variables, share_variable("SOURCE", kept++, name),
                       s->roots[i].source);
        }
    }
    drop_reads(a, s, &variables);
    if (!decline_roots(a, s, &variables)) {
        ctl_fail(CTL_ERROR, "the share %s has no such path: see 'keelfs share'",
                 s->name);
    }
    if (kept == 0) {
        return false;
    }
    share_drop_in_read(s->name, &text);
    share_drop_in_change(&text, &variables);
    share_drop_in_write(s->name, buf_bytes(&text));
    if (!systemctl("daemon-reload", NULL, NULL) ||
        !systemctl("try-restart", NULL, s->share)) {
        ctl_fail(CTL_ERROR, "cannot restart %s: see 'systemctl status %s'",
                 s->share, s->share);
    }
    return true;
}

/* Stops a share for good that `keelfs leave` has only disabled. */
static void forget_departed(const char *name)
{
    char path[PATH_MAX];
    if (!existing_remove(name) || unlink(share_departure(name, path)) != 0) {
        ctl_fail(CTL_ERROR, "cannot remove the settings of keelfs-share@%s",
                 name);
    }
}

/* Returns a bit for each root that --stop ends. */
static uint32_t stopped_roots(const struct args *a,
                              const struct share_settings *s)
{
    uint32_t roots = 0;
    for (size_t i = 0; i < s->roots_count; i++) {
        const bool ends =
            !args_given(a, "directory") || is_named(a, s->roots[i].local);
        roots |= (uint32_t)ends << i;
    }
    return roots;
}

void stop_share(const struct args *a, const char *name)
{
    scoped_arena arena = {0};
    scoped_buf roots = {0};
    struct share_settings s;
    if (!existing_load(&arena, name, &s)) {
        if (share_has_departed(name)) {
            forget_departed(name);
        }
        ctl_note("This machine does not share %s.", a->words[0]);
        return;
    }
    if (existing_is_running(&s)) {
        requests_let_finish(&s);
    }
    differences_name_edits(&s, stopped_roots(a, &s));
    for (size_t i = 0; i < s.roots_count; i++) {
        if ((stopped_roots(a, &s) >> i & 1) != 0) {
            existing_warn_readers(s.name, s.roots[i].local);
        }
    }
    if (args_given(a, "directory") && drop_roots(a, &s)) {
        (void)printf("This machine keeps those files, and shares only the "
                     "other paths of %s.\n",
                     s.name);
        return;
    }
    if (!existing_remove(s.name)) {
        ctl_fail(CTL_ERROR, "cannot stop %s: see 'systemctl status %s'",
                 s.share, s.share);
    }
    (void)printf("This machine no longer shares %s. It keeps its files, and "
                 "the cluster keeps its copy.\n",
                 existing_put_roots(&s, &roots));
}
