#include "cmd/share/rules/path_rules.h"

#include "cmd/share/rules/acl_masks.h"
#include "cmd/share/rules/ignore.h"
#include "cmd/share/rules/obstacles.h"
#include "cmd/share/rules/own_writes.h"

static bool has_local_change(const struct share_path *p)
{
    return !entry_equal(&p->local, &p->base) && p->package == PACKAGE_NONE;
}

static bool has_shared_change(const struct share_path *p)
{
    return !entry_equal(&p->shared, &p->base);
}

static bool is_being_written(const struct share_path *p)
{
    return p->is_open || p->hold != HOLD_NONE;
}

bool path_has_edit(const struct share_path *p)
{
    return p->state != PATH_OWN && p->state != PATH_BUSY &&
           p->state != PATH_STUCK && has_local_change(p);
}

static void note_version(struct share_path *p)
{
    if (entry_equal(&p->local, &p->base)) {
        p->seen.count = 0;
    } else if (!p->is_open) {
        versions_add(&p->seen, entry_fingerprint(p->key, &p->local));
    }
}

void paths_observe(struct ledger *l)
{
    ledger_each(p, l)
    {
        const struct share_path *parent = ledger_parent(l, p);
        const bool is_own = p->is_foreign || ignore_matches(l, p->key) ||
                            (parent != NULL && parent->state == PATH_OWN);
        p->state = is_own ? PATH_OWN : PATH_EQUAL;
        if (p->is_displaced) {
            continue;
        }
        if (is_own) {
            ledger_agree(l, p, ENTRY_MISSING);
            p->own = (struct own_writes){0};
            p->local = p->loaded = *ENTRY_MISSING;
        }
        note_version(p);
    }
}

/* --- what other machines may learn --- */

bool path_is_public(struct ledger *l, const struct share_path *p)
{
    bool is_open = p->local.kind != ENTRY_FILE || (p->local.mode & 04) != 0;
    while (is_open && (p = ledger_parent(l, p)) != NULL) {
        is_open = p->local.kind != ENTRY_DIRECTORY || (p->local.mode & 01) != 0;
    }
    return is_open;
}

/* Every reader of the share sees the records, and could test guesses against a
 * hash. So only the size stands for the contents of a private file. */
uint64_t path_failure_print(struct ledger *l, const struct share_path *p)
{
    struct entry shown = p->local;
    if (!path_is_public(l, p)) {
        memset(shown.hash, 0, sizeof shown.hash);
    }
    return entry_fingerprint(p->key, &shown);
}

/* Returns 0 for a change that is never published without a command, such as a
 * key that a package has generated. */
static uint64_t package_print(struct ledger *l, const struct share_path *p)
{
    const bool may_be_recorded =
        p->package == PACKAGE_PRISTINE ||
        (p->package == PACKAGE_EDITED && path_is_public(l, p));
    return may_be_recorded ? entry_fingerprint(p->key, &p->packaged) : 0;
}

/* If there are more, the first ones make room once they are published. */
void paths_record(struct ledger *l, struct machine_record *ret)
{
    ledger_each(p, l)
    {
        const uint64_t packaged = package_print(l, p);
        if (packaged != 0 && ret->packaged.count < VERSIONS_MAX) {
            versions_add(&ret->packaged, packaged);
        }
        if (p->failed != 0 && ret->failed.count < VERSIONS_MAX) {
            versions_add(&ret->failed, p->failed);
        }
    }
}

/* --- bases that move without an action --- */

static bool have_all_packaged(struct ledger *l, const struct share_path *p,
                              const struct facts *f)
{
    const uint64_t print = package_print(l, p);
    bool have_all = print != 0 && f->others_count > 0;
    for (size_t i = 0; have_all && i < f->others_count; i++) {
        have_all = versions_have(&f->others[i].packaged, print);
    }
    return have_all;
}

static bool merge(struct share_path *p, const struct facts *f);

/* Whether a received edit replaces what a package has left. A file that the
 * package has generated, such as a key, may have to differ. */
static bool package_yields(struct share_path *p, const struct facts *f)
{
    const bool is_rewritten = p->base.kind == ENTRY_FILE &&
                              p->local.kind == ENTRY_FILE &&
                              p->shared.kind == ENTRY_FILE;
    return p->package == PACKAGE_PRISTINE || (is_rewritten && !merge(p, f));
}

/* An edit on either side ends a package's change. */
static void settle_package(struct ledger *l, struct share_path *p,
                           const struct facts *f)
{
    const bool is_unedited = entry_equal(&p->local, &p->packaged);
    if (is_unedited) {
        p->loaded = p->local; /* the package has reloaded the service */
    }
    if (is_unedited && has_shared_change(p) && package_yields(p, f)) {
        const bool is_only_here = p->package == PACKAGE_EDITED;
        ledger_agree(l, p, &p->local);
        p->keeps_copy = is_only_here;
    } else if (!is_unedited || has_shared_change(p) ||
               have_all_packaged(l, p, f)) {
        p->package = PACKAGE_NONE;
    }
}

/* When a playbook makes the same edits on several machines, one of them is
 * ahead. A merge would bring an intermediate version back. A directory may have
 * this machine's own files, and so does not give way to a file. */
static void skip_earlier_version(struct ledger *l, struct share_path *p)
{
    const bool may_be_occupied =
        p->local.kind == ENTRY_DIRECTORY && entry_has_contents(&p->shared);
    if (versions_have(&p->seen, entry_fingerprint(p->key, &p->shared)) &&
        entry_fingerprint(p->key, &p->shared) !=
            entry_fingerprint(p->key, &p->local)) {
        ledger_agree(l, p, &p->shared);
    } else if (!p->is_open && !may_be_occupied &&
               versions_have(&p->earlier,
                             entry_fingerprint(p->key, &p->local))) {
        ledger_agree(l, p, &p->local);
    }
}

/* Fingerprints leave the mask out, so a skip would lose that change. */
static bool has_narrowed_mask(const struct share_path *p)
{
    return mask_narrows(&p->base, &p->local) ||
           mask_narrows(&p->base, &p->shared);
}

static void settle(struct ledger *l, struct share_path *p,
                   const struct facts *f)
{
    if (pair_differs(&p->own.last) && has_shared_change(p) &&
        entry_equal(path_on_disk(p), &p->shared)) {
        own_writes_forget(p); /* somebody has made the same changes for all */
    }
    if (p->package != PACKAGE_NONE) {
        settle_package(l, p, f);
    }
    if (entry_equal(&p->local, &p->shared)) {
        ledger_agree(l, p, &p->local);
    } else if (has_local_change(p) && has_shared_change(p) &&
               !has_narrowed_mask(p)) {
        skip_earlier_version(l, p);
    }
}

/* A directory stays if the other side has put something into it. If it has been
 * replaced by a file, that is a conflict. */
static void keep_directories(struct ledger *l, struct share_path *p,
                             bool is_local)
{
    while ((p = ledger_parent(l, p)) != NULL) {
        const struct entry *other = is_local ? &p->shared : &p->local;
        if (other->kind == ENTRY_NONE) {
            ledger_agree(l, p, ENTRY_MISSING);
        } else if (other->kind != ENTRY_DIRECTORY &&
                   p->base.kind == ENTRY_DIRECTORY) {
            p->state = PATH_CONFLICT;
        }
    }
}

/* --- the states --- */

static bool merge_number(uint32_t base, uint32_t local, uint32_t shared,
                         uint32_t *ret)
{
    *ret = local == base ? shared : local;
    return local == base || shared == base || local == shared;
}

bool entries_merge(const struct facts *f, struct merge_input in,
                   struct entry *ret)
{
    const struct entry *base = in.base, *local = in.local, *shared = in.shared;
    const bool has_local = memcmp(local->hash, base->hash, SHA256_SIZE) != 0;
    const bool has_both = has_local &&
                          memcmp(shared->hash, base->hash, SHA256_SIZE) != 0 &&
                          memcmp(shared->hash, local->hash, SHA256_SIZE) != 0;
    *ret = has_local ? *local : *shared;
    const bool is_merged =
        base->kind == local->kind && base->kind == shared->kind &&
        (!has_both || (ret->kind == ENTRY_FILE && f->merge(f->arg, in, ret))) &&
        merge_number(base->mode, local->mode, shared->mode, &ret->mode) &&
        merge_number(base->uid, local->uid, shared->uid, &ret->uid) &&
        merge_number(base->gid, local->gid, shared->gid, &ret->gid);
    mask_set(ret,
             masks_merge(base->acl_mask, local->acl_mask, shared->acl_mask));
    return is_merged;
}

/* The result is kept, because a merge reads and compares three files. */
static bool merge(struct share_path *p, const struct facts *f)
{
    const struct entry three[] = {p->base, p->local, p->shared};
    const uint64_t of =
        hash_of((struct bytes){(const uint8_t *)three, sizeof three});
    struct entry *to = &p->merged;
    if (p->merged_of != of) {
        const struct merge_input in = {&p->base, &p->local, &p->shared, false};
        const bool is_merged = entries_merge(f, in, to);
        *to = is_merged ? *to : *ENTRY_MISSING;
        p->merged_of = of;
    }
    return to->kind != ENTRY_NONE;
}

static enum path_state state_of(struct ledger *l, struct share_path *p,
                                const struct facts *f)
{
    const struct share_path *parent = ledger_parent(l, p);
    const bool is_local = has_local_change(p), is_shared = has_shared_change(p);
    if (p->state == PATH_CONFLICT ||
        (parent != NULL && parent->state == PATH_CONFLICT &&
         parent->local.kind != parent->shared.kind &&
         (is_local || is_shared))) {
        return PATH_CONFLICT;
    }
    if (p->package != PACKAGE_NONE) {
        return PATH_PACKAGED;
    }
    if (!is_local && !is_shared) {
        return PATH_EQUAL;
    }
    if (is_being_written(p) || path_may_be_cut_short(p)) {
        return PATH_BUSY;
    }
    if (is_local && (p->own.is_unclear || p->own.is_entangled)) {
        return PATH_CONFLICT;
    }
    if (!is_shared) {
        return PATH_EDITED;
    }
    if (is_local) {
        return merge(p, f) && own_writes_plan(p, f, &p->merged) ? PATH_MERGED
                                                                : PATH_CONFLICT;
    }
    return own_writes_plan(p, f, &p->shared) ? PATH_INCOMING : PATH_CONFLICT;
}

void paths_classify(struct ledger *l, const struct facts *f)
{
    ledger_each(p, l)
    {
        if (p->state != PATH_OWN) {
            p->state = PATH_EQUAL;
            settle(l, p, f);
        }
    }
    ledger_each(p, l)
    {
        if (p->state == PATH_OWN) {
            continue;
        }
        if (has_local_change(p) && p->local.kind != ENTRY_NONE) {
            keep_directories(l, p, true);
        }
        if (has_shared_change(p) && p->shared.kind != ENTRY_NONE) {
            keep_directories(l, p, false);
        }
    }
    ledger_each(p, l)
    {
        p->state = p->state == PATH_OWN ? PATH_OWN : state_of(l, p, f);
        note_version(p); /* the base may have moved */
    }
    obstacles_mark(l);
}
