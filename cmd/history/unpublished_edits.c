#include "cmd/history/unpublished_edits.h"

#include <stdlib.h>

#include "cmd/ctl/binary_data.h"
#include "cmd/ctl/message.h"
#include "cmd/ctl/rpc.h"
#include "cmd/history/trial_attributes.h"
#include "cmd/history/undo_advice.h"
#include "lib/base/hash/sha256.h"
#include "lib/base/plural.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"
#include "lib/kv/trial.h"
#include "lib/kv/xattr_codec.h"

#define SCOPE_SIZE (sizeof "f01234567." - 1)
#define KEYS_MAX   2000 /* of the path are listed to find its shares */
#define EDITS_MAX  10   /* are shown */
#define WORD_MAX   255  /* bytes of a name are shown */
#define SHARE_CHARACTERS                                                       \
    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-:@"

struct edit {
    struct bytes marker, machine;
    struct bytes share; /* empty if it is unknown */
    bool has_failed;    /* otherwise it is being tried */
};

struct edits {
    struct edit shown[EDITS_MAX];
    size_t count; /* may exceed EDITS_MAX */
};

/* The verdict with the highest serial number. */
struct last_verdict {
    struct omap_node node; /* the scope */
    uint64_t serial;
    struct bytes value;
};

struct search {
    const struct undo_plan *undo;
    struct edits edits;
};

/* The markers that either check has examined. */
static struct omap examined;
static struct arena examined_arena;

/* --- reading a marker's records --- */

/* Returns the text up to the separator, and removes both. */
static struct bytes take_until(struct bytes *text, char separator)
{
    struct bytes word = {text->data, 0};
    while (word.size < text->size &&
           text->data[word.size] != (uint8_t)separator) {
        word.size++;
    }
    *text = bytes_after(*text, word.size + (word.size < text->size));
    return word;
}

static bool take_prefix(struct bytes *text, const char *prefix)
{
    const bool has_prefix = bytes_starts_with(*text, bytes_of(prefix));
    *text = has_prefix ? bytes_after(*text, strlen(prefix)) : *text;
    return has_prefix;
}

static struct bytes take_scope(struct bytes *name)
{
    uint64_t unused;
    const bool has_scope =
        name->size >= SCOPE_SIZE && name->data[0] == 'f' &&
        name->data[SCOPE_SIZE - 1] == '.' &&
        text_number((struct bytes){name->data + 1, SCOPE_SIZE - 2}, 16,
                    UINT32_MAX, &unused);
    const struct bytes scope = {name->data, has_scope ? SCOPE_SIZE : 0};
    *name = bytes_after(*name, scope.size);
    return scope;
}

/* Above the path, a share of a single file counts only if that is the path. */
static bool concerns(struct bytes directory, struct bytes marker,
                     struct bytes scope)
{
    if (bytes_starts_with(marker, directory)) {
        return true;
    }
    if (!bytes_starts_with(directory, marker)) {
        return false;
    }
    struct bytes below = bytes_after(directory, marker.size);
    uint8_t sum[SHA256_SIZE];
    scoped_buf own = {0};
    sha256(take_until(&below, '/'), sum);
    buf_printf(&own, "f%02x%02x%02x%02x.", sum[0], sum[1], sum[2], sum[3]);
    return scope.size == 0 || bytes_equal(scope, buf_bytes(&own));
}

static void add_edit(struct edits *edits, struct edit e)
{
    if (e.machine.size > 0 && edits->count++ < EDITS_MAX) {
        edits->shown[edits->count - 1] = e;
    }
}

static void add_if_claimed(struct edits *edits, struct bytes marker,
                           struct bytes verdict)
{
    const bool is_claimed = take_prefix(&verdict, KV_TRIAL_CLAIM " ");
    const struct bytes machine = take_until(&verdict, ' ');
    struct bytes last = BYTES_NONE;
    while (verdict.size > 0) {
        last = take_until(&verdict, ' ');
    }
    if (is_claimed && bytes_equal(last, bytes_of(KV_TRIAL_EDIT))) {
        add_edit(edits, (struct edit){.marker = marker, .machine = machine});
    }
}

/* The edits point into `marker` and `xattrs`. */
static void add_edits(struct edits *edits, struct bytes directory,
                      struct bytes marker, struct bytes xattrs)
{
    scoped_arena arena = {0};
    struct omap verdicts = {0};
    struct reader r = reader_of(xattrs);
    struct fs_xattr x;
    while (fs_xattrs_next(&r, &x)) {
        if (!take_prefix(&x.name, KV_TRIAL_ATTRIBUTE)) {
            continue;
        }
        const struct bytes scope = take_scope(&x.name);
        uint64_t serial;
        if (!concerns(directory, marker, scope)) {
            continue;
        }
        if (text_number(x.name, 10, INT64_MAX, &serial)) {
            struct last_verdict *v =
                changeset_entry_for(&verdicts, scope, sizeof *v, &arena);
            if (serial > v->serial) {
                v->serial = serial;
                v->value = x.value;
            }
        } else if (take_prefix(&x.name, KV_TRIAL_MACHINE) &&
                   bytes_equal(take_until(&x.value, ' '),
                               bytes_of(KV_TRIAL_FAILED))) {
            add_edit(edits, (struct edit){.marker = marker,
                                          .machine = take_until(&x.name, '@'),
                                          .share = take_until(&x.value, ' '),
                                          .has_failed = true});
        }
    }
    for (struct omap_node *n = omap_first(&verdicts); n != NULL;
         n = omap_next(n)) {
        add_if_claimed(edits, marker, ((struct last_verdict *)n)->value);
    }
}

/* --- finding the markers --- */

static void examine(struct search *s, struct bytes key, struct bytes xattrs)
{
    if (revert_is_marker(key) && omap_find(&examined, key) == NULL) {
        (void)changeset_entry_for(&examined, key, sizeof(struct omap_node),
                                  &examined_arena);
        add_edits(&s->edits, s->undo->reader.directory, key, xattrs);
    }
}

/* Does nothing if the user may not read the keys. */
static void read_and_examine(struct search *s, struct bytes key,
                             enum selection_kind kind)
{
    const struct selection keys = select_keys("", key, kind);
    Etcdserverpb__RangeRequest request = {0};
    const char *why;
    request.key = keys.from;
    request.range_end = keys.end;
    request.limit = KEYS_MAX;
    request.keys_only = request.extended = request.count_bounded = true;
    const Etcdserverpb__RangeResponse *r = rpc_try_range(request, &why);
    if (r == NULL && session_error().status != ST_DENIED) {
        ctl_fail(CTL_ERROR, "%s", why);
    }
    for (size_t i = 0; r != NULL && i < r->n_kvs; i++) {
        examine(s, bytes_in(r->kvs[i]->key),
                key_version_record(key_version_at(r, i)).xattrs);
    }
}

static void read_parents(struct search *s, struct bytes key)
{
    for (size_t size = 1; size <= key.size; size++) {
        const struct bytes parent = {key.data, size};
        if (revert_is_marker(parent) && omap_find(&examined, parent) == NULL) {
            read_and_examine(s, parent, SELECT_KEY);
            examine(s, parent, BYTES_NONE); /* so that it is not read again */
        }
    }
}

/* The edit may have been resolved since that event. */
static void read_if_unpublished(struct bytes key, struct bytes xattrs,
                                void *arg)
{
    struct search *s = arg;
    struct edits then = {0};
    add_edits(&then, s->undo->reader.directory, key, xattrs);
    if (then.count > 0 && omap_find(&examined, key) == NULL) {
        read_and_examine(s, key, SELECT_KEY);
    }
}

/* --- messages --- */

static bool is_share_name(struct bytes name)
{
    for (size_t i = 0; i < name.size; i++) {
        if (memchr(SHARE_CHARACTERS, name.data[i],
                   sizeof SHARE_CHARACTERS - 1) == NULL) {
            return false;
        }
    }
    return name.size > 0 && name.size <= WORD_MAX && name.data[0] != '-';
}

static void describe(struct buf *to, const struct edit *e)
{
    const size_t size = e->machine.size < WORD_MAX ? e->machine.size : WORD_MAX;
    buf_puts(to, "an edit of the share in ");
    quote_put(to, e->marker, QUOTE_NAME);
    buf_puts(to, e->has_failed ? " has failed on " : " is being tried on ");
    quote_put(to, (struct bytes){e->machine.data, size}, QUOTE_NAME);
    buf_printf(
        to,
        ", and is not in the history. %s the file there, or run 'keelfs share ",
        e->has_failed ? "Correct" : "If it fails, correct");
    buf_append(to, is_share_name(e->share) ? e->share : bytes_of("NAME"));
    buf_puts(to, " --reset' there.");
}

static void report(const struct undo_plan *u, const struct edits *edits)
{
    const bool refuses = u->args->words_count == 1;
    for (size_t i = 0; i < edits->count && i < EDITS_MAX; i++) {
        scoped_buf text = {0};
        describe(&text, &edits->shown[i]);
        if (refuses) {
            ctl_note("Error: %s", buf_text(&text));
        } else {
            ctl_warn("%s", buf_text(&text));
        }
    }
    if (edits->count > EDITS_MAX) {
        const size_t more = edits->count - EDITS_MAX;
        ctl_note("... and %zu more %s.", more, plural(more, "edit", "edits"));
    }
    if (edits->count == 0 || !refuses) {
        return;
    }
    if (u->count > 0) {
        scoped_buf command = {0};
        undo_put_same_command(&command, u, args_bool(u->args, "skip-changed"));
        ctl_note("Nothing was undone. A number still undoes a published "
                 "change. For the last one, run: %s",
                 buf_text(&command));
    }
    exit(CTL_ERROR);
}

/* A large path is not listed whole. The history has the edits that are newer
 * than the change, so the two checks miss only an older edit of a share which
 * the undo does not touch. */
void undo_check_unpublished(const struct undo_plan *u)
{
    struct search s = {.undo = u};
    if (history_is_from_keelfs()) {
        read_and_examine(&s, u->reader.directory, SELECT_PREFIX);
        read_parents(&s, u->reader.directory);
        trials_each_seen(read_if_unpublished, &s);
        report(u, &s.edits);
    }
}

void undo_check_unpublished_in_plan(const struct undo_plan *u)
{
    struct search s = {.undo = u};
    if (history_is_from_keelfs()) {
        for (size_t i = 0; i < u->revert.count; i++) {
            const struct revert_entry *e = &u->revert.entries[i];
            examine(&s, e->key, e->now.record.xattrs);
        }
        read_parents(&s, u->revert.selection.key);
        report(u, &s.edits);
    }
}
