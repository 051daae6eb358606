#include "cmd/share/rules/identity.h"

#include "cmd/share/rules/ignore.h"

static bool has_other_identity(const struct share_path *p)
{
    return p->identity.found != p->identity.followed;
}

void identities_compare(struct ledger *l)
{
    l->has_displaced = false;
    ledger_each(p, l)
    {
        const bool is_new_root = key_rest(p->key)[0] == '\0' &&
                                 p->identity.followed == IDENTITY_NONE;
        if (is_new_root || (l->joined >> key_root(p->key) & 1) == 0) {
            p->identity.followed = p->identity.found;
        }
        /* A directory precedes its contents. */
        const struct share_path *parent =
            l->has_displaced ? ledger_parent(l, p) : NULL;
        p->is_displaced =
            has_other_identity(p) || (parent != NULL && parent->is_displaced);
        l->has_displaced |= p->is_displaced;
    }
}

/* A mount on an empty directory hides nothing. */
static bool is_harmless(const struct ledger *l, const struct share_path *p)
{
    const bool is_mount_point =
        p->identity.found == IDENTITY_MOUNT && p->base.kind == ENTRY_DIRECTORY;
    const bool is_packaged =
        p->package != PACKAGE_NONE && entry_equal(&p->local, &p->packaged);
    return entry_equal(&p->local, &p->base) || is_mount_point || is_packaged ||
           (entry_equal(&p->local, &p->shared) && !p->is_foreign) ||
           ignore_matches(l, p->key);
}

static void adopt_if_harmless(struct ledger *l, struct share_path *top)
{
    bool are_harmless = is_harmless(l, top);
    for (const struct share_path *p = NULL;
         are_harmless && (p = ledger_next_below(l, top->key, p)) != NULL;) {
        are_harmless = is_harmless(l, p);
    }
    for (struct share_path *p = top; are_harmless && p != NULL;
         p = ledger_next_below(l, top->key, p != top ? p : NULL)) {
        p->identity.followed = p->identity.found;
    }
}

void identities_adopt_harmless(struct ledger *l)
{
    if (!l->has_displaced) {
        return;
    }
    ledger_each(p, l)
    {
        const struct share_path *parent = ledger_parent(l, p);
        if (has_other_identity(p) &&
            (parent == NULL || !parent->is_displaced)) {
            adopt_if_harmless(l, p);
        }
    }
    identities_compare(l);
}

void identities_adopt_all(struct ledger *l)
{
    ledger_each(p, l)
    {
        p->identity.followed = p->identity.found;
    }
    identities_compare(l);
}
