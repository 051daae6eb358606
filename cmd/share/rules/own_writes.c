#include "cmd/share/rules/own_writes.h"

#include "cmd/share/rules/path_rules.h"

static bool is_regular_or_missing(const struct entry *e)
{
    return e->kind == ENTRY_FILE || e->kind == ENTRY_NONE;
}

static bool pair_has(const struct version_pair *pair, const struct entry *e)
{
    return pair_differs(pair) && entry_equal(&pair->on_disk, e);
}

static uint64_t hash_of_inputs(const struct version_pair *pair,
                               const struct entry *e)
{
    const struct entry three[] = {pair->plain, pair->on_disk, *e};
    return hash_of((struct bytes){(const uint8_t *)three, sizeof three});
}

/* --- taking the changes out --- */

/* The result is kept, because a merge reads and compares three files. */
static void strip_edit(struct own_writes *o, const struct facts *f)
{
    const struct entry *now = &o->scanned;
    const uint64_t of = hash_of_inputs(&o->known, now);
    if (o->stripped_of != of) {
        const struct merge_input in = {&o->known.on_disk, &o->known.plain, now,
                                       true};
        o->is_entangled = !entries_merge(f, in, &o->last.plain);
        o->last.plain = o->is_entangled ? *now : o->last.plain;
        o->stripped_of = of;
    }
}

static void strip(struct own_writes *o, const struct facts *f)
{
    const struct entry *now = &o->scanned;
    o->last.on_disk = *now;
    if (pair_has(&o->planned, now)) {
        o->last.plain = o->planned.plain;
    } else if (pair_has(&o->known, now)) {
        o->last.plain = o->known.plain;
    } else if (!pair_differs(&o->known) || now->kind != ENTRY_FILE) {
        o->last.plain = *now;
    } else {
        strip_edit(o, f);
        return;
    }
    o->is_entangled = false;
    o->stripped_of = 0;
}

/* --- who has written --- */

/* A take-back restores such a version. */
static bool is_earlier_version(const struct share_path *p)
{
    const struct own_writes *o = &p->own;
    return pair_differs(&o->known) ? entry_equal(&o->scanned, &o->known.on_disk)
                                   : entry_equal(&o->scanned, &p->base);
}

/* Whether the share has seen this version before, or has installed it. */
static bool is_on_record(const struct share_path *p)
{
    return entry_equal(&p->local, &p->shared) ||
           entry_equal(&p->local, &p->loaded) ||
           entry_equal(&p->local, &p->tried) ||
           (p->package != PACKAGE_NONE &&
            entry_equal(&p->local, &p->packaged)) ||
           versions_have(&p->seen, entry_fingerprint(p->key, &p->local));
}

static void hide(struct share_path *p, const struct facts *f)
{
    struct own_writes *o = &p->own;
    const bool may_be_daemon = is_regular_or_missing(&o->scanned) &&
                               is_regular_or_missing(&o->last.plain);
    const bool is_by_daemon =
        may_be_daemon && (o->writers & WRITER_DAEMON) != 0 &&
        !entry_equal(&o->scanned, &o->last.on_disk) && !is_earlier_version(p);
    if (is_by_daemon && o->writers == WRITER_DAEMON) {
        o->is_unclear |= o->is_entangled;
        o->known = (struct version_pair){o->last.plain, o->scanned};
    } else if (is_by_daemon) {
        o->is_unclear = true;
    }
    strip(o, f);
    p->local = o->last.plain;
    if ((o->writers & WRITER_UNSEEN) != 0 && p->local.kind == ENTRY_FILE) {
        o->is_unclear |= !is_on_record(p);
    }
    o->writers = 0;
    if (entry_equal(&p->local, &p->base) && !p->is_open) {
        o->is_unclear = false;
        o->known = o->last;
        if (entry_equal(&p->base, &p->shared)) {
            o->planned = (struct version_pair){0};
            o->planned_of = 0;
        }
    }
}

void own_writes_hide(struct ledger *l, const struct facts *f)
{
    ledger_each(p, l)
    {
        if (p->is_displaced) { /* it says nothing about the daemon's changes */
            strip(&p->own, f);
            p->local = p->own.last.plain;
        } else {
            hide(p, f);
        }
    }
}

void own_writes_forget(struct share_path *p)
{
    const struct entry on_disk = *path_on_disk(p);
    p->local = on_disk;
    p->own =
        (struct own_writes){.scanned = on_disk, .last = {on_disk, on_disk}};
}

/* A file without such lines takes the shared ones. The installation is planned
 * here, because a merge of two unrelated files would often conflict. */
void own_writes_join(struct share_path *p, const struct facts *f)
{
    own_writes_forget(p);
    const char *words = f->own_lines;
    const bool may_have_lines = words != NULL && words[0] != '\0' &&
                                p->local.kind == ENTRY_FILE &&
                                p->shared.kind == ENTRY_FILE;
    struct version_pair now = {.on_disk = p->local};
    struct version_pair planned = {.plain = p->shared};
    struct entry without;
    const bool keeps_lines =
        may_have_lines && !entry_equal(&p->local, &p->shared) &&
        f->copy_lines(f->arg, words, ENTRY_MISSING, &p->local, &without) &&
        !entry_equal(&without, &p->local) &&
        f->copy_lines(f->arg, words, &p->shared, &p->local, &now.plain) &&
        pair_differs(&now) &&
        f->copy_lines(f->arg, words, &p->local, &p->shared, &planned.on_disk);
    if (keeps_lines) {
        struct own_writes *o = &p->own;
        p->local = now.plain;
        o->known = o->last = now;
        o->planned = planned;
        o->planned_of = hash_of_inputs(&now, &p->shared);
        o->has_plan = true;
    }
}

/* --- putting them in --- */

bool own_writes_plan(struct share_path *p, const struct facts *f,
                     const struct entry *plain)
{
    struct own_writes *o = &p->own;
    if (!pair_differs(&o->last)) {
        return true;
    }
    o->known = o->last; /* for a take-back */
    if (plain->kind != ENTRY_FILE) {
        p->keeps_copy = true;
        return true;
    }
    const uint64_t of = hash_of_inputs(&o->last, plain);
    if (o->planned_of != of) {
        struct version_pair planned = {.plain = *plain};
        const struct merge_input in = {&o->last.plain, &o->last.on_disk, plain,
                                       true};
        o->has_plan = entries_merge(f, in, &planned.on_disk);
        o->planned = o->has_plan ? planned : (struct version_pair){0};
        o->planned_of = of;
    }
    return o->has_plan;
}

const struct entry *own_writes_added(const struct share_path *p,
                                     const struct entry *plain)
{
    return pair_differs(&p->own.last) && plain->kind == ENTRY_FILE
               ? &p->own.planned.on_disk
               : plain;
}

struct entry own_writes_note_installed(struct share_path *p,
                                       const struct entry *on_disk)
{
    struct own_writes *o = &p->own;
    o->last = pair_has(&o->planned, on_disk)
                  ? o->planned
                  : (struct version_pair){*on_disk, *on_disk};
    o->stripped_of = 0;
    return o->last.plain;
}
