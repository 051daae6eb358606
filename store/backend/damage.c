#include "store/backend/damage.h"

#include "store/internal.h"

void damage_note(struct damage *d, const struct fault *what)
{
    if (d != NULL && !atomic_exchange(&d->is_claimed, true)) {
        d->first = *what;
        atomic_store(&d->is_described, true);
    }
}

const char *store_damage(const struct store *s)
{
    const struct damage *d = s->env.damage;
    return d != NULL && atomic_load(&d->is_described) ? d->first.text : NULL;
}

void store_note_damage(struct store *s, const struct fault *what)
{
    damage_note(s->env.damage, what);
}
