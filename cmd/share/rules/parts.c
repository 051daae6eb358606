#include "cmd/share/rules/parts.h"

#include "cmd/share/rules/round.h"
#include "lib/base/must.h"

#define PART_STEPS_MAX 4000 /* the most that any transaction holds */

/* A machine with a lost or older ledger does not have the rest of the edit. */
bool parts_are_own(const struct ledger *l, const struct memory *m,
                   const struct facts *f)
{
    const bool overrules = f->mark[0] != '\0' && m->forced == REQUEST_PUBLISH;
    return l->publishing != PUBLISHING_NOT &&
           (overrules || strcmp(f->mark, f->machine) == 0);
}

bool parts_were_taken_back(struct ledger *l, const struct facts *f)
{
    bool has_edits = false, has_incoming = false;
    if (f->mark[0] != '\0') {
        if (l->publishing == PUBLISHING_BEGUN &&
            strcmp(f->mark, f->machine) == 0) {
            l->publishing = PUBLISHING_PARTLY;
        }
        return false;
    }
    ledger_each(p, l)
    {
        const bool differs =
            p->state != PATH_OWN && !entry_equal(&p->local, &p->shared);
        has_edits |= differs && path_has_edit(p);
        has_incoming |= differs && !entry_equal(&p->shared, &p->base);
    }
    const bool were =
        l->publishing == PUBLISHING_PARTLY && has_edits && has_incoming;
    l->publishing = were ? PUBLISHING_PARTLY : PUBLISHING_NOT;
    return were;
}

/* After a crash, the ledger shows that the mark is this machine's. */
static bool note_beginning(struct share_world *w)
{
    if (w->ledger.publishing == PUBLISHING_NOT) {
        w->ledger.publishing = PUBLISHING_BEGUN;
    }
    return w->save(w);
}

static void adopt(struct ledger *l, const struct steps *steps)
{
    for (size_t i = 0; i < steps->count; i++) {
        const struct step *s = &steps->all[i];
        must(s->result != STEP_SKIPPED);
        ledger_agree(l, ledger_get(l, s->key),
                     s->result == STEP_DONE ? &s->to : ENTRY_MISSING);
    }
    l->publishing = PUBLISHING_NOT;
}

/* The limits depend on the members' release and settings, and on the files. So
 * a part is halved until it fits, and the next one begins twice as large. */
enum part_result parts_publish(struct share_world *w, struct steps *steps)
{
    struct part part = {.edit = steps, .old_mark = w->facts.mark};
    must(w->facts.mark[0] == '\0' ||
         parts_are_own(&w->ledger, &w->memory, &w->facts));
    for (size_t done = 0, count = PART_STEPS_MAX;;) {
        const bool is_last = count >= steps->count - done;
        count = is_last ? steps->count - done : count;
        part.steps = (struct steps){.all = count > 0 ? steps->all + done : NULL,
                                    .count = count};
        part.new_mark = is_last ? "" : w->facts.machine;
        const enum part_result result =
            is_last || note_beginning(w) ? w->publish(w, &part) : PART_FAILED;
        if (result == PART_TOO_LARGE) {
            must(count > 1);
            count /= 2;
        } else if (result != PART_PUBLISHED) {
            return result;
        } else if (is_last) {
            adopt(&w->ledger, steps);
            return result;
        } else {
            done += count;
            count = 2 * count < PART_STEPS_MAX ? 2 * count : PART_STEPS_MAX;
            part.old_mark = part.new_mark;
        }
    }
}
