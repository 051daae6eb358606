/* The web page's comparison with an earlier revision, and its restore
 * (api/ui/undo.js and value.js). */

#include <dirent.h>
#include <inttypes.h>
#include <stdio.h>

#include "cmd/ctl/binary_data.h"
#include "cmd/ctl/json_result.h"
#include "cmd/ctl/message.h"
#include "cmd/history/changeset_kinds.h"
#include "cmd/history/page_task.h"
#include "cmd/history/revert_commit.h"
#include "cmd/history/trial_attributes.h"
#include "lib/base/hash/crc32c.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"

/* The plan is never freed, nor are the responses that it points into. */
static struct revert_plan plan;

static void begin_plan(const Keelfspb__HistoryRequest *q, struct selection s)
{
    if (q->to <= 0 || q->compared < 0) {
        ctl_fail(CTL_ERROR, "a revision must be 1 or greater");
    }
    plan.selection = s;
    plan.to = q->to;
    plan.changes_max = SIZE_MAX;
}

static void print_warnings(void)
{
    (void)fputs(buf_text(&plan.warnings), stderr);
}

/* --- comparing --- */

static int64_t differences_count;

static void add_difference(const struct revert_entry *e)
{
    const Mvccpb__KeyValue *old = e->old.kv, *now = e->now.kv;
    if (++differences_count > PAGE_KEYS_MAX) {
        return;
    }
    result_open_object(NULL);
    result_bytes("key", e->key);
    result_number("old", old != NULL ? old->mod_revision : 0);
    result_number("now", now != NULL ? now->mod_revision : 0);
    result_bool("has_lease", (now != NULL ? now : old)->lease != 0);
    result_close();
}

void page_compare(const Keelfspb__HistoryRequest *q, struct selection s)
{
    int64_t deleted = 0;
    begin_plan(q, s);
    plan.compared = q->compared;
    plan.on_difference = add_difference;
    result_open_array("differences");
    revert_plan_make(&plan);
    result_close();
    for (size_t i = 0; i < plan.count; i++) {
        deleted += plan.entries[i].action == REVERT_DELETE;
    }
    result_number("count", differences_count);
    result_number("compared", plan.now);
    result_number("restored", (int64_t)plan.changes_count - deleted);
    result_number("deleted", deleted);
    result_number("spared", (int64_t)plan.spared_count);
    result_number("reports", (int64_t)plan.reports_count);
    result_bool("is_atomic", revert_fits_transaction(&plan));
    print_warnings();
}

/* --- restoring --- */

/* An interrupted run of the same restore is no other client's change. */
static bool refuse_unseen_write(struct history *h, const struct change *c)
{
    const struct bytes key = bytes_in(c->event->kv->key);
    const struct revert_entry *e = revert_plan_find(&plan, key);
    struct change_numbers revert;
    scoped_buf name = {0};
    (void)h;
    const bool is_written =
        e != NULL && e->is_selected && e->action != REVERT_NOTHING;
    const bool is_own =
        author_is_revert(c->author, &revert) && revert.lowest == plan.to;
    if (!is_written || change_is_trial(c) || is_own) {
        return true;
    }
    quote_put(&name, key, QUOTE_NAME);
    ctl_fail(CTL_ERROR,
             "another client changed %s in revision %" PRId64
             ", so this restore changed nothing. Review that change, and retry",
             buf_text(&name), c->event->kv->mod_revision);
}

/* The user has agreed to replace only what the page had shown. */
static void check_nothing_unseen(int64_t compared)
{
    struct history h = {.no_values = true,
                        .attributes = true,
                        .authors = true,
                        .after = compared,
                        .visit = refuse_unseen_write};
    if (compared < plan.now) {
        history_read(plan.selection.from, plan.selection.end, plan.now, &h);
    }
    if (h.from > compared + 1) {
        ctl_fail(CTL_ERROR, "the history was compacted meanwhile: retry");
    }
}

/* Saves an edit of a file that was deleted meanwhile. The file and its
 * directories get their old attributes, so a private file stays private. */
static void replace_value(struct bytes value)
{
    struct revert_entry *e = revert_plan_find(&plan, plan.selection.key);
    if (plan.selection.kind != SELECT_KEY || e == NULL ||
        e->action != REVERT_PUT) {
        ctl_fail(CTL_ERROR, "another client changed this key meanwhile, so "
                            "the edit was not saved");
    }
    struct fs_record *r = &e->old.record;
    const bool is_link = r->kind == DT_LNK && r->kind_sum == e->old.sum;
    e->value = value;
    r->given &= ~(uint32_t)(FS_GIVEN_TIMES | FS_GIVEN_WRITTEN);
    r->kind_sum = is_link ? crc32c(0, value) : r->kind_sum;
}

void page_restore(const Keelfspb__HistoryRequest *q, struct selection s)
{
    struct revert_result done = {0};
    begin_plan(q, s);
    plan.on_progress = page_report_progress;
    revert_plan_make(&plan);
    if (q->has_value) {
        replace_value(bytes_in(q->value));
    }
    if (plan.changes_count > 0) {
        check_nothing_unseen(q->compared);
        if (plan.changes_count > REVERTS_MAX || !revert_at_once(&plan, &done)) {
            revert_set_author(&plan);
            done = revert_in_batches(&plan, "Restore again to finish it");
        }
    }
    result_number("keys", (int64_t)done.keys);
    result_number("began_at", plan.now);
    result_number("revision", done.revision);
    print_warnings();
}
