/* Stores the accepted request IDs in circular bitmaps; see dedup.h. */

#include "node/replica/dedup.h"

#include <stdlib.h>
#include <string.h>

#include "lib/base/must.h"

/* The request IDs from one run of a member's process differ by less than this.
 * Each run starts at a random ID, so the IDs of two runs almost certainly
 * differ by more. */
#define INCARNATION_SPAN ((uint64_t)1 << 32)

#define WORD_BITS 64u

struct dedup_window {
    uint64_t member;
    uint64_t end; /* the highest request ID plus one */
    uint64_t bits[DEDUP_WINDOW_SIZE / WORD_BITS];
};

static uint64_t *word_of(struct dedup_window *w, uint64_t ticket)
{
    return &w->bits[ticket % DEDUP_WINDOW_SIZE / WORD_BITS];
}

static uint64_t bit_of(uint64_t ticket)
{
    return (uint64_t)1 << ticket % WORD_BITS;
}

static bool is_of(const struct dedup_window *w, uint64_t member,
                  uint64_t ticket)
{
    return w->member == member && (ticket - w->end < INCARNATION_SPAN ||
                                   w->end - ticket <= INCARNATION_SPAN);
}

/* Finds or creates the window for this request ID, and moves it to the front of
 * the list. */
static struct dedup_window *window_of(struct taken *t, uint64_t member,
                                      uint64_t ticket)
{
    size_t at = 0;
    while (at < t->count && !is_of(t->windows[at], member, ticket)) {
        at++;
    }
    struct dedup_window *w;
    if (at < t->count) {
        w = t->windows[at];
    } else if (t->count < DEDUP_WINDOWS_MAX) {
        t->count++;
        w = xcalloc(1, sizeof *w);
    } else {
        w = t->windows[--at];
        memset(w, 0, sizeof *w);
    }
    if (w->member == 0) {
        w->member = member;
        w->end = ticket;
    }
    memmove(t->windows + 1, t->windows, at * sizeof t->windows[0]);
    t->windows[0] = w;
    return w;
}

/* Advances the window so that `ticket` is its last ID, and clears the new
 * bits. */
static void advance(struct dedup_window *w, uint64_t ticket)
{
    if (ticket - w->end >= DEDUP_WINDOW_SIZE) {
        memset(w->bits, 0, sizeof w->bits);
        w->end = ticket;
    }
    while (w->end != ticket + 1) {
        *word_of(w, w->end) &= ~bit_of(w->end);
        w->end++;
    }
}

bool taken_add(struct taken *t, uint64_t member, uint64_t ticket)
{
    struct dedup_window *w = window_of(t, member, ticket);
    if (ticket - w->end < INCARNATION_SPAN) {
        advance(w, ticket);
    }
    uint64_t *word = word_of(w, ticket);
    if (w->end - ticket > DEDUP_WINDOW_SIZE || (*word & bit_of(ticket)) != 0) {
        return false;
    }
    *word |= bit_of(ticket);
    return true;
}

void taken_remove(struct taken *t, uint64_t member, uint64_t ticket)
{
    struct dedup_window *w = window_of(t, member, ticket);
    if (w->end - ticket <= DEDUP_WINDOW_SIZE) {
        *word_of(w, ticket) &= ~bit_of(ticket);
    }
}

void taken_clear(struct taken *t)
{
    while (t->count > 0) {
        free(t->windows[--t->count]);
    }
}
