#include "cmd/history/undo_question.h"

#include <inttypes.h>

#include "cmd/ctl/message.h"
#include "cmd/history/changeset_text.h"
#include "cmd/history/revert_commit.h"
#include "lib/base/plural.h"
#include "lib/base/text.h"

#define LINES_MAX 20

/* The order of the lines. Within a group, hidden files such as git's come last.
 */
enum group { GROUP_DELETE, GROUP_RENAME, GROUP_RESTORE, GROUP_NONE };

const char *undo_verb(const struct revert_entry *e)
{
    if (e->action == REVERT_DELETE && revert_is_marker(e->key) &&
        !e->must_stay_empty) {
        return "restore the attributes of";
    }
    return e->now.kv == NULL ? "restore" : revert_verb(e);
}

/* Returns the key's event if the undo only moves its file to or from a free
 * name. */
static const struct key_event *plain_rename(const struct undo_plan *u,
                                            struct bytes key)
{
    const struct changed_file *f = changed_file_of(omap_find(&u->files, key));
    if (f == NULL || f->first != f->last) {
        return NULL;
    }
    const struct changed_file *other =
        changed_file_of(omap_find(&u->files, f->last->other_name));
    if (other == NULL || other->first != other->last) {
        return NULL;
    }
    const struct key_event *target =
        f->last->result.kv != NULL ? f->last : other->last;
    const struct revert_entry *e = revert_plan_find(&u->revert, target->key);
    return e != NULL && e->action == REVERT_DELETE ? f->last : NULL;
}

static enum group group_of(const struct undo_plan *u,
                           const struct revert_entry *e)
{
    if (e->action == REVERT_NOTHING) {
        return GROUP_NONE;
    }
    if (plain_rename(u, e->key) != NULL) {
        return e->action == REVERT_DELETE ? GROUP_RENAME : GROUP_NONE;
    }
    return strcmp(undo_verb(e), "delete") == 0 ? GROUP_DELETE : GROUP_RESTORE;
}

static void show_file(const struct undo_plan *u, const struct revert_entry *e)
{
    const struct key_event *rename = plain_rename(u, e->key);
    scoped_buf line = {0};
    summary_put_name(&line, e->key, u->reader.directory);
    if (rename != NULL) {
        buf_puts(&line, " back to ");
        summary_put_name(&line, rename->other_name, u->reader.directory);
    }
    ctl_note("  %s %s", rename != NULL ? "rename" : undo_verb(e),
             buf_text(&line));
}

static void show_files(const struct undo_plan *u)
{
    static const char *const verbs[] = {"delete", "rename", "restore"};
    size_t lines = 0;
    for (enum group group = GROUP_DELETE; group < GROUP_NONE; group++) {
        size_t omitted = 0;
        for (int hidden = 0; hidden <= 1; hidden++) {
            for (size_t i = 0; i < u->revert.count; i++) {
                const struct revert_entry *e = &u->revert.entries[i];
                const bool is_hidden =
                    memmem(e->key.data, e->key.size, "/.", 2) != NULL;
                if (is_hidden != hidden || group_of(u, e) != group) {
                    continue;
                }
                if (++lines <= LINES_MAX) {
                    show_file(u, e);
                } else {
                    omitted++;
                }
            }
        }
        if (omitted > 0) {
            ctl_note("  ... and %s %zu more, which --dry-run lists",
                     verbs[group], omitted);
        }
    }
}

/* Returns the number of users. */
static size_t show_changes(const struct undo_plan *u)
{
    scoped_arena arena = {0};
    struct omap users = {0};
    for (size_t i = 0; i < u->count; i++) {
        const struct changeset *set = u->sets[i];
        scoped_buf user = {0}, line = {0};
        short_author_put_user(&user, set->last->author);
        (void)changeset_entry_for(&users, arena_copy(&arena, buf_bytes(&user)),
                                  sizeof(struct omap_node), &arena);
        changeset_put_time(&line, set, MOMENT_LOCAL);
        buf_puts(&line, line.size > 0 ? ", by " : "by ");
        short_author_put(&line, set->last->author);
        buf_puts(&line, ": ");
        changeset_put_description(&line, set, u->reader.directory);
        ctl_note("Change %" PRId64 ", %s", set->last->revision,
                 buf_text(&line));
    }
    return users.count;
}

void undo_ask(const struct undo_plan *u)
{
    struct change_numbers undone;
    scoped_buf question = {0};
    const size_t users = show_changes(u);
    show_files(u);
    if (u->count > 1) {
        buf_printf(&question, "Undo these %zu changes by %zu %s?", u->count,
                   users, plural(users, "user", "users"));
    } else {
        buf_printf(&question, "%s it?",
                   changeset_is_undo(u->sets[0], &undone) ? "Redo" : "Undo");
    }
    ctl_confirm(buf_text(&question), "the change's number and --yes");
}
