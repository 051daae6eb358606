#include "cmd/ctl/commands/key_mistakes.h"

#include <unistd.h>

#include "cmd/ctl/commands/keys.h"
#include "cmd/ctl/commands/mount_path.h"
#include "cmd/ctl/print.h"
#include "cmd/ctl/rpc.h"
#include "lib/base/mount_table.h"
#include "lib/base/text.h"

void mistakes_check_key(const char *key)
{
    mount_path_check(key, MOUNT_PATH_BRIEF_MS);
    mount_path_warn();
}

void mistakes_check_prefixes(const struct args *a)
{
    for (size_t i = 0; i < ctl_flags_count(a->command->flags); i++) {
        const struct ctl_flag *f = &a->command->flags[i];
        const bool is_prefix = strcmp(f->name, "prefix") == 0 ||
                               strcmp(f->name, "dest-prefix") == 0;
        if (!is_prefix || !args_given(a, f->name)) {
            continue;
        }
        if (f->kind == CTL_TEXT) {
            mistakes_check_key(args_text(a, f->name));
        }
        for (size_t n = 0; args_item(a, f->name, n) != NULL; n++) {
            mistakes_check_key(args_item(a, f->name, n));
        }
    }
}

void mistakes_check_lock(const char *name, int limit_ms, bool refuses)
{
    char mount_point[PATH_MAX];
    if (!mount_path_find_mount(name, limit_ms, mount_point)) {
        return;
    }
    if (refuses) {
        ctl_fail(CTL_BAD_ARGS,
                 "'%s' is a path on the mount %s, and a lock of that name "
                 "would not exclude locks on the file: use flock, or choose "
                 "another name",
                 name, mount_point);
    }
    ctl_warn("'%s' looks like a path on the mount %s, but is taken as the "
             "name of a lock, which does not exclude locks on that file; "
             "to lock the file, use flock",
             name, mount_point);
}

/* Under `ssh -t`, a script reads a hint as part of the output. */
static bool is_seen(const struct args *a)
{
    return isatty(STDOUT_FILENO) && isatty(STDERR_FILENO) &&
           print_form(a) == FORM_SIMPLE;
}

void mistakes_explain_new_key(const struct args *a)
{
    if (a->words[0][0] != '/' && is_seen(a) && mount_table_has_keelfs()) {
        ctl_note("The key does not begin with a slash, so a mount shows it in "
                 "its directory %%root.");
    }
}

static bool exists(const char *key, bool is_prefix)
{
    Etcdserverpb__RangeRequest request = {.key = keys_bytes(key),
                                          .limit = 1,
                                          .keys_only = true,
                                          .serializable = true,
                                          .count_bounded = true};
    const char *why;
    if (is_prefix) {
        request.range_end = keys_prefix_end(request.key);
    }
    const Etcdserverpb__RangeResponse *r = rpc_try_range(request, &why);
    return r != NULL && r->n_kvs > 0;
}

void mistakes_explain_no_key(const struct args *a)
{
    const char *typed = a->words[0];
    if (!is_seen(a) || a->words_count > 1 || typed[0] == '\0') {
        return;
    }
    const bool has_prefix = args_bool(a, "prefix");
    const size_t size = strlen(typed);
    const bool is_pattern = typed[size - 1] == '*';
    scoped_buf key = {0};
    buf_printf(&key, "%s%.*s", typed[0] == '/' ? "" : "/",
               (int)(size - is_pattern), typed);
    if (typed[0] != '/' && !is_pattern && exists(buf_text(&key), has_prefix)) {
        ctl_note("No key matches '%s': did you mean '%s'?", typed,
                 buf_text(&key));
        return;
    }
    buf_puts(&key, is_pattern || typed[size - 1] == '/' ? "" : "/");
    if ((is_pattern || !has_prefix) && exists(buf_text(&key), true)) {
        ctl_note("No key is named '%s'. For all keys that begin with '%s', "
                 "give that with --prefix.",
                 typed, buf_text(&key));
    }
}
