/* `history-budget` shows or changes whether the cluster compacts old revisions
 * automatically when the store nears its quota. */

#include <stdio.h>
#include <string.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/print.h"
#include "cmd/ctl/rpc.h"
#include "lib/kv/budget.h"
#include "lib/proto/wire.h"

const struct ctl_flag ctl_history_budget_flags[] = {
    {"min-age", 0, CTL_TIME, "0s",
     "Keep old revisions for at least this long, such as 24h, even if the "
     "store reaches its size quota as a result"},
    {0},
};

static struct kv_budget_change change_of(const struct args *a)
{
    struct kv_budget_change c = {.sets_min_age = args_given(a, "min-age")};
    const int64_t ms = args_ms(a, "min-age");
    if (a->words_count == 1 && strcmp(a->words[0], "on") == 0) {
        c.mode = KV_BUDGET_ON;
    } else if (a->words_count == 1 && strcmp(a->words[0], "off") == 0) {
        c.mode = KV_BUDGET_OFF;
    } else if (a->words_count > 0) {
        ctl_fail(CTL_BAD_ARGS,
                 "history-budget takes 'on', 'off' or no argument; for the "
                 "history of a key or file, run 'keelfs log %s'",
                 a->words[0]);
    }
    c.min_age_s = (ms + 999) / 1000;
    if (ms < 0 || c.min_age_s > KV_BUDGET_AGE_MAX_S) {
        ctl_fail(CTL_BAD_ARGS,
                 "--min-age must be a duration from 0s to 100 years");
    }
    return c;
}

static const Etcdserverpb__StatusResponse *request_status(void)
{
    const Etcdserverpb__StatusResponse *r = RPC(status, 0);
    if (r->historybudget[0] == '\0') {
        ctl_fail(CTL_BAD_FEATURE,
                 "the server at %s does not support 'keelfs history-budget': "
                 "the server must run keelfs",
                 session_current_endpoint());
    }
    return r;
}

static void set(const struct kv_budget_change *c)
{
    scoped_buf request = {0};
    wire_add_number(&request, 1, c->mode);
    wire_add_number(&request, 2, c->sets_min_age);
    wire_add_number(&request, 3, (uint64_t)c->min_age_s);
    (void)request_status();
    (void)session_request_bytes("/keelfspb.Maintenance/HistoryBudget",
                                buf_bytes(&request),
                                &etcdserverpb__compaction_response__descriptor);
}

int ctl_history_budget(const struct args *a)
{
    const struct kv_budget_change c = change_of(a);
    const enum form form = print_form(a);
    if (form != FORM_SIMPLE && form != FORM_JSON) {
        print_unsupported(a);
    }
    session_begin(a);
    if (c.mode != KV_BUDGET_UNSET || c.sets_min_age) {
        set(&c);
    } else {
        /* A linearizable read makes the member catch up, so that the status
         * below has the current setting. */
        (void)session_members(true);
    }
    const Etcdserverpb__StatusResponse *r = request_status();
    if (form == FORM_JSON) {
        struct json_writer w = {.to = &(struct buf){0}};
        json_add_bool(&w, "budget", strcmp(r->historybudget, "on") == 0);
        json_add_int(&w, "minAge", r->historyminage);
        json_add_int(&w, "since", r->historysince);
        print_document(&w);
    } else {
        (void)printf("history budget: %s, minimum age %llds\n",
                     r->historybudget, (long long)r->historyminage);
    }
    return 0;
}
