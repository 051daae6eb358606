/* Tickets as bits in rings. */

#include "node/replica/dedup.h"

#include <stdlib.h>
#include <string.h>

#include "lib/base/must.h"

/* Two tickets of one life are nearer to each other than this, and two lives
 * begin farther apart. */
#define LIFE_REACH ((uint64_t)1 << 32)

#define WORD_BITS 64u

struct taken_life {
    uint64_t member;
    uint64_t end; /* the highest ticket, and one more */
    uint64_t bits[TAKEN_WINDOW / WORD_BITS];
};

static uint64_t *word_of(struct taken_life *l, uint64_t ticket)
{
    return &l->bits[ticket % TAKEN_WINDOW / WORD_BITS];
}

static uint64_t bit_of(uint64_t ticket)
{
    return (uint64_t)1 << ticket % WORD_BITS;
}

static bool is_of(const struct taken_life *l, uint64_t member, uint64_t ticket)
{
    return l->member == member &&
           (ticket - l->end < LIFE_REACH || l->end - ticket <= LIFE_REACH);
}

/* The life that the ticket is of comes to the front. */
static struct taken_life *life_of(struct taken *t, uint64_t member,
                                  uint64_t ticket)
{
    size_t at = 0;
    while (at < t->count && !is_of(t->lives[at], member, ticket)) {
        at++;
    }
    struct taken_life *l;
    if (at < t->count) {
        l = t->lives[at];
    } else if (t->count < TAKEN_LIVES_MAX) {
        t->count++;
        l = xcalloc(1, sizeof *l);
    } else {
        l = t->lives[--at];
        memset(l, 0, sizeof *l);
    }
    if (l->member == 0) {
        l->member = member;
        l->end = ticket;
    }
    memmove(t->lives + 1, t->lives, at * sizeof t->lives[0]);
    t->lives[0] = l;
    return l;
}

/* The window ends behind this ticket; nothing new in it is taken. */
static void move_on(struct taken_life *l, uint64_t ticket)
{
    if (ticket - l->end >= TAKEN_WINDOW) {
        memset(l->bits, 0, sizeof l->bits);
        l->end = ticket;
    }
    while (l->end != ticket + 1) {
        *word_of(l, l->end) &= ~bit_of(l->end);
        l->end++;
    }
}

bool taken_add(struct taken *t, uint64_t member, uint64_t ticket)
{
    struct taken_life *l = life_of(t, member, ticket);
    if (ticket - l->end < LIFE_REACH) {
        move_on(l, ticket);
    }
    uint64_t *word = word_of(l, ticket);
    if (l->end - ticket > TAKEN_WINDOW || (*word & bit_of(ticket)) != 0) {
        return false;
    }
    *word |= bit_of(ticket);
    return true;
}

void taken_remove(struct taken *t, uint64_t member, uint64_t ticket)
{
    struct taken_life *l = life_of(t, member, ticket);
    if (l->end - ticket <= TAKEN_WINDOW) {
        *word_of(l, ticket) &= ~bit_of(ticket);
    }
}

void taken_clear(struct taken *t)
{
    while (t->count > 0) {
        free(t->lives[--t->count]);
    }
}
