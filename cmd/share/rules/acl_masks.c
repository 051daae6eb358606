#include "cmd/share/rules/acl_masks.h"

#include "lib/base/must.h"

bool mask_narrows(const struct entry *from, const struct entry *to)
{
    return to->acl_mask != 0 && (from->acl_mask & ~to->acl_mask) != 0;
}

void mask_set(struct entry *e, uint16_t mask)
{
    e->acl_mask = mask != 0 ? mask | (e->mode >> 3 & MASK_RIGHTS) : 0;
}

uint16_t masks_merge(uint16_t base, uint16_t local, uint16_t shared)
{
    if (local == 0 || shared == 0) {
        return local == base ? shared : local;
    }
    return (local & shared) | ((local | shared) & ~base);
}

/* A new path gets a closure too, because a machine that has missed the removal
 * of an earlier one would keep that one's mask. Any other edit repeats the last
 * closure, for the machines that have not read it yet. */
uint64_t mask_closure_of(const struct share_path *p, const struct entry *from,
                         const struct entry *to)
{
    const bool is_new = from->kind != to->kind;
    if (mask_narrows(from, to) || (is_new && to->acl_mask != 0)) {
        const uint64_t by_time = (uint64_t)p->changed_ns >> MASK_BITS;
        const uint64_t by_count = (p->closure >> MASK_BITS) + 1;
        return (by_time > by_count ? by_time : by_count) << MASK_BITS |
               to->acl_mask;
    }
    return is_new ? 0 : p->closure;
}

void mask_receive(struct share_path *p, const struct entry *read,
                  uint64_t closure)
{
    uint16_t mask = read->kind == p->shared.kind ? p->shared.acl_mask : 0;
    if (mask != 0 && closure != 0 && closure != p->closure) {
        mask &= MASK_PRESENT | (closure & MASK_RIGHTS);
    }
    p->shared = *read;
    mask_set(&p->shared, mask);
    p->closure = closure;
}

void masks_follow_local(struct ledger *l)
{
    ledger_each(p, l)
    {
        const uint16_t local = p->local.acl_mask;
        if (local == 0 && p->base.acl_mask == 0 && p->shared.acl_mask == 0 &&
            p->loaded.acl_mask == 0) {
            continue;
        }
        const bool has_base =
            p->base.kind == p->local.kind && p->base.acl_mask != 0;
        const uint16_t usual = has_base ? p->base.acl_mask : local;
        const uint16_t gained = local & ~usual;
        const uint16_t dropped = p->has_computed_mask ? usual & ~local : 0;
        struct entry *versions[] = {&p->base, &p->loaded, &p->shared,
                                    &p->packaged, &p->tried};
        for (size_t i = 0; i < count_of(versions); i++) {
            struct entry *e = versions[i];
            if (e->kind == p->local.kind) {
                const uint16_t known = e->acl_mask != 0 ? e->acl_mask : usual;
                mask_set(e, local != 0 ? (known | gained) & ~dropped : 0);
            }
        }
    }
}
