/* The web page's list of changes, and its undo (api/ui/change_row.js). */

#include <inttypes.h>

#include "cmd/ctl/binary_data.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/json_result.h"
#include "cmd/history/changeset_text.h"
#include "cmd/history/page_task.h"
#include "cmd/history/undo.h"
#include "cmd/history/undo_question.h"
#include "lib/base/text.h"

#define ROWS_MAX  5000
#define FILES_MAX 64 /* are listed of one change */
/* The page asks again after each change, so it searches less than a command
 * does, until the user wants more. */
#define SEARCH_EVENTS 16384

/* The page makes a link of each name, so a name is written as its whole key,
 * in hexadecimal between two tabs. */
static void put_marked_name(struct buf *to, struct bytes key)
{
    buf_puts(to, "\t");
    for (size_t i = 0; i < key.size; i++) {
        buf_printf(to, "%02x", key.data[i]);
    }
    buf_puts(to, "\t");
}

static void add_change(const struct changeset *set)
{
    scoped_buf author = {0}, description = {0}, undone = {0};
    struct change_numbers numbers;
    kv_author_text(set->last->author, &author);
    summary_name_writer = put_marked_name;
    changeset_put_description(&description, set, BYTES_NONE);
    summary_name_writer = NULL;
    if (changeset_is_undo(set, &numbers)) {
        change_numbers_put(&undone, numbers);
    }
    result_number("number", set->last->revision);
    result_number("first_revision", set->first->revision);
    result_number("first_time", set->first->time_ns);
    result_number("time", set->last->time_ns);
    result_text("author", buf_text(&author));
    result_text("description", buf_text(&description));
    result_text("undid", buf_text(&undone));
}

/* --- the list --- */

static void add_files(const struct changeset *set)
{
    size_t count = 0;
    result_number("files_count", (int64_t)set->files.count);
    result_open_array("files");
    each_changed_file (f, &set->files) {
        if (++count > FILES_MAX) {
            break;
        }
        result_open_object(NULL);
        result_bytes("key", f->node.key);
        result_number("before", f->first->revision - 1);
        result_number("after", f->last->revision);
        result_close();
    }
    result_close();
}

static bool is_wanted(const struct changeset *set, struct bytes prefix)
{
    const struct omap_node *first = omap_from(&set->files, prefix);
    return first != NULL && bytes_starts_with(first->key, prefix) &&
           !changeset_is_report(set, prefix);
}

void page_list_changes(const Keelfspb__HistoryRequest *q, struct selection s)
{
    static struct changeset_reader r;
    struct passed_undos undos = {0};
    const struct changeset *set = NULL;
    const int64_t limit =
        q->limit > 0 && q->limit < ROWS_MAX ? q->limit : ROWS_MAX;
    r = changeset_reader_of(&s);
    r.lowest = 1;
    r.list_length = limit;
    r.patience_events = CHANGESET_SEARCH_EVENTS;
    r.events_max = q->searches_far ? CHANGESET_SEARCH_EVENTS : SEARCH_EVENTS;
    result_open_array("changes");
    for (int64_t count = 0;
         count < limit && (set = changeset_next(&r)) != NULL;) {
        const int64_t undone_by = changeset_undone_by(&undos, set);
        if (!is_wanted(set, bytes_in(q->prefix))) {
            continue;
        }
        count++;
        result_open_object(NULL);
        add_change(set);
        result_bool("may_begin_earlier", set->is_cut);
        result_number("may_continue", changeset_earlier_number(&r, set));
        result_bool("has_later_part", changeset_later_part(&r, set) != NULL);
        result_number("undone_by", undone_by);
        add_files(set);
        result_close();
    }
    result_close();
    result_bool("is_full", set != NULL);
    result_number("searched_from", r.start);
    result_number("compacted", r.compacted);
    prefetch_drop(&r.prefetch);
    passed_undos_fini(&undos);
}

/* --- undo --- */

static const struct args *undo_args(const Keelfspb__HistoryRequest *q,
                                    const char *path)
{
    scoped_buf numbers = {0};
    if (q->first != 0) {
        buf_printf(&numbers, "%" PRId64 "..", q->first);
    }
    buf_printf(&numbers, "%" PRId64, q->last);
    return page_args(
        ctl_undo_flags,
        (const char *[]){q->all_parts ? "--all-parts" : "--all-parts=false",
                         "--", path, buf_text(&numbers), NULL});
}

/* The deletions come first, because the list may be cut. */
static void add_steps(const struct revert_plan *plan)
{
    int64_t deleted = 0, count = 0;
    result_open_array("steps");
    for (int deletes = 1; deletes >= 0; deletes--) {
        for (size_t i = 0; i < plan->count; i++) {
            const struct revert_entry *e = &plan->entries[i];
            if (e->action == REVERT_NOTHING ||
                (strcmp(undo_verb(e), "delete") == 0) != deletes) {
                continue;
            }
            deleted += deletes;
            if (++count <= PAGE_KEYS_MAX) {
                result_open_object(NULL);
                result_text("verb", undo_verb(e));
                result_bytes("key", e->key);
                result_close();
            }
        }
    }
    result_close();
    result_number("deleted", deleted);
    result_number("restored", count - deleted);
    result_bool("is_atomic", revert_fits_transaction(plan));
}

void page_undo(const Keelfspb__HistoryRequest *q, struct selection s)
{
    /* `keelfs undo /d/` takes its argument as a key, which stands for the keys
     * below it too. The commands that it suggests depend on that. */
    s.kind = SELECT_KEY;
    struct undo_plan *u = undo_prepare(undo_args(q, s.argument), &s);
    result_number("first", u->numbers.lowest);
    if (q->action == KEELFSPB__HISTORY_REQUEST__ACTION__UNDO) {
        u->revert.on_progress = page_report_progress;
        result_number(
            "revision",
            u->revert.changes_count > 0
                ? undo_commit(u, "Undo it again to finish it").revision
                : 0);
        return;
    }
    result_number("changes_count", (int64_t)u->count);
    result_open_array("changes");
    for (size_t i = 0; i < u->count && i < PAGE_KEYS_MAX; i++) {
        result_open_object(NULL);
        add_change(u->sets[i]);
        result_close();
    }
    result_close();
    add_steps(&u->revert);
}
