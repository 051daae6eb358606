#include "cmd/share/rules/steps.h"

#include <stdlib.h>

#include "cmd/share/rules/acl_masks.h"
#include "lib/base/array.h"

static void add_step(struct steps *to, struct share_path *p,
                     const struct entry *from, const struct entry *now)
{
    array_grow(to->all, to->count, to->capacity);
    to->all[to->count++] =
        (struct step){.key = p->key,
                      .from = *from,
                      .to = *now,
                      .keeps_copy = p->keeps_copy && entry_has_contents(from),
                      .earlier = &p->seen,
                      .closure = mask_closure_of(p, &p->shared, &p->tried)};
}

/* Returns the directory `from` without the rights that `now` takes away. */
static struct entry narrowed(const struct entry *from, const struct entry *now)
{
    struct entry between = *from;
    const uint32_t of_group =
        from->gid == now->gid ? now->mode & 070 : (now->mode & 07) << 3;
    between.mode &= 07700 | of_group | (now->mode & 07);
    between.acl_mask &= now->acl_mask;
    return between;
}

static bool are_directories(const struct entry *a, const struct entry *b)
{
    return a->kind == ENTRY_DIRECTORY && b->kind == ENTRY_DIRECTORY;
}

void steps_add(struct steps *to, struct share_path *p, const struct entry *from,
               const struct entry *now)
{
    struct entry between = *from;
    if (are_directories(from, now)) {
        between = narrowed(from, now);
    } else if (from->kind == ENTRY_DIRECTORY || now->kind == ENTRY_DIRECTORY) {
        between = *ENTRY_MISSING;
    }
    const bool takes_two =
        !entry_equal(from, &between) && !entry_equal(&between, now);
    if (takes_two) {
        add_step(to, p, from, &between);
    }
    add_step(to, p, takes_two ? &between : from, now);
}

void steps_add_atomic(struct steps *to, struct share_path *p,
                      const struct entry *from, const struct entry *now)
{
    (are_directories(from, now) ? steps_add : add_step)(to, p, from, now);
}

/* A directory gets wider rights only once its files have their narrower ones.
 */
enum step_rank { RANK_REMOVE, RANK_CHANGE, RANK_OPEN };

static enum step_rank rank_of(const struct step *s)
{
    const struct entry closed = narrowed(&s->from, &s->to);
    if (are_directories(&s->from, &s->to) && !entry_equal(&closed, &s->to)) {
        return RANK_OPEN;
    }
    return s->to.kind == ENTRY_NONE ? RANK_REMOVE : RANK_CHANGE;
}

/* Removals go from the leaves up. */
static int compare_steps(const void *one, const void *other)
{
    const struct step *a = one, *b = other;
    const enum step_rank rank = rank_of(a);
    if (rank != rank_of(b)) {
        return rank < rank_of(b) ? -1 : 1;
    }
    return rank == RANK_REMOVE ? strcmp(b->key, a->key)
                               : strcmp(a->key, b->key);
}

void steps_sort(struct steps *steps)
{
    if (steps->count > 0) {
        qsort(steps->all, steps->count, sizeof *steps->all, compare_steps);
    }
}
