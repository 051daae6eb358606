#include "cmd/history/revert_commit.h"

#include <inttypes.h>
#include <stdlib.h>

#include "cmd/common/progress.h"
#include "cmd/ctl/binary_data.h"
#include "cmd/ctl/commands/keys.h"
#include "cmd/ctl/json_result.h"
#include "cmd/ctl/own_author.h"
#include "cmd/ctl/print.h"
#include "cmd/ctl/rpc.h"
#include "cmd/ctl/wait_progress.h"
#include "cmd/history/trial_attributes.h"
#include "lib/base/array.h"
#include "lib/base/plural.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"

/* The most retries of a transaction that a share's trial has delayed. */
#define TRIAL_RETRIES_MAX 100
/* The most transactions in flight. Their number begins at one, and doubles. */
#define CONCURRENT_MAX 32

#define TXN_PATH "/etcdserverpb.KV/Txn"

/* One operation of a transaction. */
struct step {
    struct revert_entry *entry;
    /* If set, the step does not restore the directory, but temporarily makes it
     * accessible only to root. */
    bool closes;
};

struct steps {
    struct step *list;
    size_t count, capacity;
};

enum outcome { COMMITTED, TOO_LARGE, CONFLICT, FAILED };

/* Copies bytes for a request. Freeing the request with protobuf-c frees the
 * copy. */
static ProtobufCBinaryData copy_of(struct bytes b)
{
    struct buf copy = {0};
    buf_append(&copy, b);
    return data_of(buf_bytes(&copy));
}

/* --- building and committing one transaction --- */

static void add_compare(const struct revert_plan *plan,
                        Etcdserverpb__TxnRequest *t,
                        const struct revert_entry *e)
{
    for (size_t i = 0; i < t->n_compare; i++) {
        const ProtobufCBinaryData key = t->compare[i]->key;
        if (bytes_equal((struct bytes){key.data, key.len}, e->key)) {
            return;
        }
    }
    Etcdserverpb__Compare *c = xcalloc(1, sizeof *c);
    etcdserverpb__compare__init(c);
    c->key = copy_of(e->key);
    c->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    c->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    c->mod_revision = e->revision;
    if (e->must_stay_empty) {
        c->range_end = copy_of(bytes_in(keys_prefix_end(c->key)));
        c->result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS;
        c->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE;
        c->target_union_case =
            ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION;
        c->create_revision = plan->now + 1;
    }
    t->compare = xrealloc(t->compare, (t->n_compare + 1) * sizeof(void *));
    t->compare[t->n_compare++] = c;
}

static Etcdserverpb__PutRequest *put_for(const struct revert_plan *plan,
                                         struct step step)
{
    const struct revert_entry *e = step.entry;
    Etcdserverpb__PutRequest *put = xcalloc(1, sizeof *put);
    struct revert_version version = e->old, now = e->now;
    struct buf record = {0};
    if (step.closes) {
        version.record.given |= FS_GIVEN_MODE | FS_GIVEN_UID;
        version.record.mode = 0700;
        version.record.uid = 0;
    }
    if (e->new_number != 0) {
        /* Mounts take a put with another inode number for a replacement. */
        now.record.number = e->new_number;
    }
    revert_record(&version, &now, &record);
    etcdserverpb__put_request__init(put);
    put->key = copy_of(e->key);
    put->value = copy_of(e->value);
    put->ignore_value = e->action == REVERT_ATTRIBUTES;
    put->ignore_lease = e->now.kv != NULL;
    put->set_attrs = plan->has_records;
    put->attrs = data_of(buf_bytes(&record));
    return put;
}

static void add_operation(const struct revert_plan *plan,
                          Etcdserverpb__TxnRequest *t, struct step step)
{
    const struct revert_entry *e = step.entry, *parent;
    Etcdserverpb__RequestOp *op = xcalloc(1, sizeof *op);
    size_t at = 0;
    etcdserverpb__request_op__init(op);
    t->success[t->n_success++] = op;
    add_compare(plan, t, e);
    if (e->action == REVERT_DELETE) {
        op->request_case =
            ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        op->request_delete_range = xcalloc(1, sizeof *op->request_delete_range);
        etcdserverpb__delete_range_request__init(op->request_delete_range);
        op->request_delete_range->key = copy_of(e->key);
        return;
    }
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op->request_put = put_for(plan, step);
    while ((parent = revert_plan_parent(plan, e->key, &at)) != NULL) {
        if (revert_is_private(&parent->old) ||
            revert_is_private(&parent->now)) {
            add_compare(plan, t, parent);
        }
    }
}

/* Builds the transaction for these steps. The largest value goes first, because
 * a member lets only the first large value of a transaction exceed the request
 * size limit. */
static Etcdserverpb__TxnRequest *request_for(const struct revert_plan *plan,
                                             const struct step *steps,
                                             size_t count)
{
    Etcdserverpb__TxnRequest *t = xcalloc(1, sizeof *t);
    size_t largest = 0;
    etcdserverpb__txn_request__init(t);
    t->success = xcalloc(count, sizeof(void *));
    for (size_t i = 1; i < count; i++) {
        if (steps[i].entry->value.size > steps[largest].entry->value.size) {
            largest = i;
        }
    }
    add_operation(plan, t, steps[largest]);
    for (size_t i = 0; i < count; i++) {
        if (i != largest) {
            add_operation(plan, t, steps[i]);
        }
    }
    return t;
}

static bool is_too_large(enum status st)
{
    return st == ST_TOO_LARGE || st == ST_TOO_MANY_OPS;
}

/* If only a share's trial has written the directory since the revision that the
 * plan expects, updates the entry and returns true. */
static bool follow_trial(const struct revert_plan *plan, struct revert_entry *d)
{
    struct key_version expected = {0}, now;
    struct fs_record record;
    const bool is_written = revert_is_marker(d->key) &&
                            key_version_read(d->key, 0, &now) &&
                            now.kv != NULL && now.extra != NULL &&
                            now.kv->mod_revision != d->revision;
    if (!is_written ||
        (d->revision != 0 &&
         !key_version_read(d->key, d->revision, &expected)) ||
        !versions_differ_only_in_trial(d->key, expected, now)) {
        return false;
    }
    (void)fs_record_read(bytes_in(now.extra->attrs), &record);
    d->now.record.xattrs = record.xattrs;
    d->revision = now.kv->mod_revision;
    if (d->action == REVERT_DELETE && !d->must_stay_empty &&
        revert_directory_stays(plan, d->key)) {
        d->action = REVERT_ATTRIBUTES;
    }
    return true;
}

/* Calls follow_trial() for each key that the steps' transaction compares. */
static bool follow_trials(const struct revert_plan *plan,
                          const struct step *steps, size_t count)
{
    Etcdserverpb__TxnRequest *t = request_for(plan, steps, count);
    bool has_followed = false;
    for (size_t i = 0; i < t->n_compare; i++) {
        has_followed |= follow_trial(
            plan, revert_plan_find(plan, bytes_in(t->compare[i]->key)));
    }
    protobuf_c_message_free_unpacked(&t->base, NULL);
    return has_followed;
}

static void note_commit(const struct step *steps, size_t count,
                        int64_t revision)
{
    for (size_t i = 0; i < count; i++) {
        struct revert_entry *e = steps[i].entry;
        e->revision = e->action == REVERT_DELETE ? 0 : revision;
    }
}

static enum outcome commit_once(const struct revert_plan *plan,
                                const struct step *steps, size_t count,
                                int64_t *ret_revision, const char **ret_why)
{
    Etcdserverpb__TxnRequest *t = request_for(plan, steps, count);
    Etcdserverpb__TxnResponse *r = rpc_try_txn(*t, ret_why);
    bool is_refused = r == NULL && is_too_large(session_error().status);
    if (is_refused && plan->has_records) {
        r = session_try("/keelfspb.Mount/Txn", &t->base,
                        &etcdserverpb__txn_response__descriptor, ret_why);
        if (r == NULL && session_error().is_unknown_method) {
            *ret_why = "this server accepts no value larger than a request";
        } else {
            is_refused = r == NULL && is_too_large(session_error().status);
        }
    }
    protobuf_c_message_free_unpacked(&t->base, NULL);
    if (r == NULL) {
        return is_refused ? TOO_LARGE : FAILED;
    }
    if (!r->succeeded) {
        *ret_why = "another client changed the keys during the revert";
        return CONFLICT;
    }
    *ret_revision = session_revision(r->header);
    protobuf_c_message_free_unpacked(&r->base, NULL);
    note_commit(steps, count, *ret_revision);
    return COMMITTED;
}

/* Sets *ret_revision if the outcome is COMMITTED, and *ret_why otherwise. */
static enum outcome commit(const struct revert_plan *plan,
                           const struct step *steps, size_t count,
                           int64_t *ret_revision, const char **ret_why)
{
    for (int retries = 0;; retries++) {
        const enum outcome outcome =
            commit_once(plan, steps, count, ret_revision, ret_why);
        if (outcome != CONFLICT || retries == TRIAL_RETRIES_MAX ||
            !follow_trials(plan, steps, count)) {
            return outcome;
        }
    }
}

/* --- ordering the changes and grouping them into transactions --- */

static void add_step(struct steps *s, struct revert_entry *e, bool closes)
{
    array_grow(s->list, s->count, s->capacity);
    s->list[s->count++] = (struct step){e, closes};
}

[[noreturn]] static void refuse_value(const struct revert_plan *plan,
                                      const struct revert_entry *e,
                                      const char *why, const char *state)
{
    ctl_fail(CTL_ERROR,
             "cannot restore the %zu bytes of %.*s (%s): raise the server's "
             "%s; %s",
             e->value.size, (int)e->key.size, (const char *)e->key.data, why,
             plan->has_records ? "--max-value-bytes" : "--max-request-bytes",
             state);
}

bool revert_fits_transaction(const struct revert_plan *plan)
{
    uint64_t count = 0, bytes = 0;
    for (size_t i = 0; i < plan->count; i++) {
        const struct revert_entry *e = &plan->entries[i];
        count += e->action != REVERT_NOTHING;
        if (e->action == REVERT_PUT) {
            /* A comparison has no values, and stock etcd reports no sizes. */
            bytes += e->value.size > 0 ? e->value.size : e->old.size;
        }
    }
    return count <= REVERTS_MAX && (count <= 1 || bytes <= REVERT_BATCH_BYTES);
}

bool revert_at_once(struct revert_plan *plan, struct revert_result *ret)
{
    struct steps s = {0};
    int64_t revision = 0;
    const char *why;
    for (size_t i = 0; i < plan->count; i++) {
        if (plan->entries[i].action != REVERT_NOTHING) {
            add_step(&s, &plan->entries[i], false);
        }
    }
    must(s.count > 0);
    const enum outcome outcome = commit(plan, s.list, s.count, &revision, &why);
    switch (outcome) {
    case COMMITTED:
        *ret = (struct revert_result){s.count, 1, revision};
        break;
    case TOO_LARGE:
        if (s.count == 1) {
            refuse_value(plan, s.list[0].entry, why, "nothing was changed");
        }
        break;
    case CONFLICT:
        ctl_fail(CTL_ERROR,
                 "%s, so nothing was reverted: check the keys' new values, "
                 "then retry",
                 why);
    case FAILED:
        ctl_fail(CTL_ERROR, "%s", why);
    }
    free(s.list);
    return outcome == COMMITTED;
}

/* Returns true if the directory must be restored before the files in it: either
 * it is missing, or its current permissions would expose their old contents. */
static bool goes_first(const struct revert_entry *e)
{
    return e->action != REVERT_DELETE &&
           (e->now.kv == NULL || revert_opens(&e->old, &e->now));
}

/* Sorts steps by key, but keeps the hard links of one file together. */
static int by_file(const void *a, const void *b)
{
    const struct revert_entry *x = ((const struct step *)a)->entry;
    const struct revert_entry *y = ((const struct step *)b)->entry;
    const uint64_t m = x->now.link.count > 1 ? x->now.link.number : 0;
    const uint64_t n = y->now.link.count > 1 ? y->now.link.number : 0;
    return m != n ? (m < n ? -1 : 1) : bytes_compare(x->key, y->key);
}

static int undo_phase(const struct step *step)
{
    const struct revert_entry *e = step->entry;
    return (e->now.kv != NULL) +
           (e->action == REVERT_DELETE && e->now.link.count <= 1);
}

/* Like by_file(), but creations come first and deletions last, so that an undo
 * of a rename that stops halfway has lost no file. */
static int by_phase(const void *a, const void *b)
{
    const int order = undo_phase(a) - undo_phase(b);
    return order != 0 ? order : by_file(a, b);
}

/* Orders the changes so that no intermediate revision exposes the old or the
 * current contents of a private directory. If a directory's old and current
 * permissions each admit users that the other excludes, only root may enter it
 * while its files change. */
static struct steps steps_in_safe_order(struct revert_plan *plan)
{
    struct steps s = {0};
    for (size_t i = 0; i < plan->count; i++) {
        struct revert_entry *e = &plan->entries[i];
        if (e->action != REVERT_NOTHING && revert_is_marker(e->key) &&
            goes_first(e)) {
            add_step(&s, e, revert_opens(&e->now, &e->old));
        }
    }
    const size_t first_file = s.count;
    for (size_t i = 0; i < plan->count; i++) {
        if (!revert_is_marker(plan->entries[i].key)) {
            add_step(&s, &plan->entries[i], false);
        }
    }
    if (s.count > first_file) {
        qsort(s.list + first_file, s.count - first_file, sizeof *s.list,
              plan->only != NULL ? by_phase : by_file);
    }
    for (size_t i = plan->count; i-- > 0;) {
        struct revert_entry *e = &plan->entries[i];
        if (e->action != REVERT_NOTHING && revert_is_marker(e->key) &&
            (!goes_first(e) || revert_opens(&e->now, &e->old))) {
            add_step(&s, e, false);
        }
    }
    return s;
}

/* Returns how many of the steps go into the next transaction. Steps that
 * restrict a directory to root (step.closes) are never mixed with others,
 * because a transaction must not write a key twice. */
static size_t batch_size(const struct step *steps, size_t count_max)
{
    size_t count = 1, bytes = steps[0].entry->value.size;
    while (count < count_max && steps[count].closes == steps[0].closes &&
           (bytes += steps[count].entry->value.size) <= REVERT_BATCH_BYTES) {
        count++;
    }
    return count;
}

/* Writing one hard link of a file also changes the mod revision of its other
 * links, and a revert writes a key only if its mod revision is as planned. So
 * after the first `done` steps, this updates the planned mod revision of the
 * last file's remaining links, whose steps come next. */
static void update_other_names(const struct steps *s, size_t done,
                               int64_t revision)
{
    const struct kv_link *last = &s->list[done - 1].entry->now.link;
    for (size_t i = done;
         i < s->count &&
         kv_link_is_same_file(last, &s->list[i].entry->now.link);
         i++) {
        s->list[i].entry->revision = revision;
    }
}

/* --- committing the transactions --- */

struct run {
    const struct revert_plan *plan;
    const char *advice;
    struct steps steps;
    size_t done;       /* these first steps are committed */
    size_t count_max;  /* of the steps in one transaction */
    size_t concurrent; /* how many transactions may be sent next */
    struct revert_result result;
};

/* Counts a transaction of the next steps as committed. */
static void advance(struct run *r, size_t count, int64_t revision)
{
    r->result.keys += r->steps.list[r->done].closes ? 0 : count;
    r->result.transactions++;
    r->result.revision =
        revision > r->result.revision ? revision : r->result.revision;
    r->done += count;
    update_other_names(&r->steps, r->done, revision);
}

/* The revert has failed at the next step. */
[[noreturn]] static void stop(const struct run *r, enum outcome outcome,
                              const char *why)
{
    char state[4096];
    (void)snprintf(state, sizeof state, "the revert stopped after %zu %s. %s",
                   r->result.keys, plural(r->result.keys, "key", "keys"),
                   r->advice);
    if (outcome == TOO_LARGE) {
        refuse_value(r->plan, r->steps.list[r->done].entry, why, state);
    }
    ctl_fail(CTL_ERROR, "%s; %s", why, state);
}

static void commit_next(struct run *r)
{
    const struct step *next = r->steps.list + r->done;
    const size_t left = r->steps.count - r->done;
    const size_t count =
        batch_size(next, left < r->count_max ? left : r->count_max);
    int64_t revision = 0;
    const char *why;
    const enum outcome outcome = commit(r->plan, next, count, &revision, &why);
    if (outcome == COMMITTED) {
        advance(r, count, revision);
        r->concurrent = r->concurrent > 1 ? r->concurrent : 2;
    } else if (outcome == TOO_LARGE && count > 1) {
        /* The server has lower limits, so retry with half as many steps. */
        r->count_max = count / 2;
    } else {
        stop(r, outcome, why);
    }
}

/* Counts the next steps that may be sent together, in any order: files of one
 * phase that have one name each, and no more bytes than one transaction. */
static size_t count_independent(const struct run *r)
{
    const struct step *next = r->steps.list + r->done;
    size_t count = 0, bytes = 0;
    for (; count < r->steps.count - r->done &&
           count < r->concurrent * r->count_max;
         count++) {
        const struct revert_entry *e = next[count].entry;
        const bool is_in_phase = r->plan->only == NULL ||
                                 undo_phase(&next[count]) == undo_phase(next);
        bytes += e->value.size;
        if (revert_is_marker(e->key) || e->now.link.count > 1 || !is_in_phase ||
            bytes > REVERT_BATCH_BYTES) {
            break;
        }
    }
    return count;
}

static void swap_steps(struct step *a, struct step *b, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct step kept = a[i];
        a[i] = b[i];
        b[i] = kept;
    }
}

static bool has_had_no_effect(const struct channel_call *q)
{
    const bool is_refusal =
        q->code == GRPC_INVALID_ARGUMENT || q->code == GRPC_UNAUTHENTICATED ||
        q->code == GRPC_PERMISSION_DENIED || q->code == GRPC_RESOURCE_EXHAUSTED;
    return q->is_over && (q->answered ? is_refusal : q->unprocessed);
}

/* Commits that many full transactions of independent steps in one round trip.
 * One that changes nothing stays next, for commit_next() to retry or report. */
static void commit_concurrently(struct run *r, size_t transactions)
{
    struct step *first = r->steps.list + r->done;
    const size_t count = r->count_max;
    Etcdserverpb__TxnRequest *requests[CONCURRENT_MAX];
    struct channel_call *calls = xcalloc(transactions, sizeof *calls);
    for (size_t i = 0; i < transactions; i++) {
        requests[i] = request_for(r->plan, first + i * count, count);
        session_start(&calls[i], TXN_PATH, REVERT_TIMEOUT_MS,
                      &requests[i]->base);
    }
    r->concurrent =
        r->concurrent < CONCURRENT_MAX ? 2 * r->concurrent : CONCURRENT_MAX;
    for (size_t i = 0; i < transactions; i++) {
        const char *why;
        Etcdserverpb__TxnResponse *response =
            session_finish(&calls[i], TXN_PATH, &requests[i]->base,
                           &etcdserverpb__txn_response__descriptor, &why);
        if (response == NULL && !has_had_no_effect(&calls[i])) {
            stop(r, FAILED, why);
        }
        if (response != NULL && response->succeeded) {
            struct step *steps = first + i * count;
            const int64_t revision = session_revision(response->header);
            note_commit(steps, count, revision);
            swap_steps(steps, r->steps.list + r->done, count);
            advance(r, count, revision);
        } else {
            r->concurrent = 1;
        }
        protobuf_c_message_free_unpacked((ProtobufCMessage *)response, NULL);
        protobuf_c_message_free_unpacked(&requests[i]->base, NULL);
        buf_fini(&calls[i].reply);
    }
    free(calls);
}

void revert_set_author(const struct revert_plan *plan)
{
    char program[64];
    (void)snprintf(program, sizeof program,
                   REVERT_PROGRAM "%" PRId64 "..%" PRId64, plan->to, plan->now);
    session_set_author(own_author_as(program));
}

struct revert_result revert_in_batches(struct revert_plan *plan,
                                       const char *advice)
{
    struct run r = {.plan = plan,
                    .advice = advice,
                    .steps = steps_in_safe_order(plan),
                    .count_max = REVERTS_MAX,
                    .concurrent = 1};
    waiting_begin_amid_output("writing", "keys");
    while (r.done < r.steps.count) {
        progress_moved(NULL, r.done, r.steps.count);
        if (plan->on_progress != NULL) {
            plan->on_progress(r.done, r.steps.count);
        }
        const size_t transactions = count_independent(&r) / r.count_max;
        if (transactions > 1 && channel_is_ready(session_connection())) {
            commit_concurrently(&r, transactions);
        } else {
            commit_next(&r);
        }
    }
    progress_end();
    free(r.steps.list);
    return r.result;
}

/* --- output --- */

void revert_put_arguments(struct buf *to, const struct args *a,
                          const char *path)
{
    static const char *const flags[] = {"endpoints", "cacert", "cert", "key",
                                        "user"};
    for (size_t i = 0; i < sizeof flags / sizeof *flags; i++) {
        if (args_typed(a, flags[i]) || (strcmp(flags[i], "endpoints") == 0 &&
                                        getenv("ETCDCTL_ENDPOINTS") != NULL)) {
            const char *value = args_text(a, flags[i]);
            const size_t size =
                strcspn(value, strcmp(flags[i], "user") == 0 ? ":" : "");
            scoped_buf word = {0};
            buf_printf(&word, "--%s=%.*s%c", flags[i], (int)size, value, 0);
            buf_puts(to, " ");
            quote_shell_word(to, (const char *)word.data);
        }
    }
    buf_puts(to, path[0] == '-' ? " -- " : " ");
    quote_shell_word(to, path);
}

const char *revert_verb(const struct revert_entry *e)
{
    return e->action == REVERT_DELETE       ? "delete"
           : e->action == REVERT_ATTRIBUTES ? "restore the attributes of"
           : e->now.kv == NULL              ? "recreate"
                                            : "restore";
}

size_t revert_print_plan(const struct revert_plan *plan)
{
    size_t count = 0;
    result_open_array("changes");
    for (size_t i = 0; i < plan->count; i++) {
        const struct revert_entry *e = &plan->entries[i];
        if (e->action == REVERT_NOTHING) {
            continue;
        }
        const char *action = revert_verb(e);
        (void)printf("would %s ", action);
        print_name(e->key);
        (void)putchar('\n');
        result_open_object(NULL);
        result_bytes("key", e->key);
        result_text("action",
                    e->action == REVERT_ATTRIBUTES ? "attributes" : action);
        result_close();
        count++;
    }
    result_close();
    return count;
}

void revert_add_result(const struct revert_plan *plan, struct revert_result r)
{
    result_number("keys", (int64_t)r.keys);
    result_number("transactions", (int64_t)r.transactions);
    result_number("to", plan->to);
    result_number("revision", r.revision);
}
