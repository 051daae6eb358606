/* Applies large commands in steps, so that they do not block the event loop
 * (store-S17).
 *
 * A command that may touch many keys runs on a fiber. It yields in steps_pass()
 * when it has done enough work, and resumes in a later iteration of the loop.
 * Until the command ends, readers see the old state: the command's versions
 * belong to a revision that does not exist yet, directory and lease rows keep
 * their previous state (memtable.h), and the updated counters are held back in
 * steps.numbers. The data that the command reads stays in place: no flush
 * begins, and the end of a running flush is deferred until the command is
 * done. */
#ifndef STORE_MVCC_STEPS_H
#define STORE_MVCC_STEPS_H

#include "store/backend/stalls.h"
#include "store/command.h"
#include "store/internal.h"

/* Reading this many bytes of a value costs about as much as finding a key. */
#define STEP_BYTES 4096u

struct steps {
    struct store *s;
    struct fiber *fiber;
    const struct command *command; /* NULL if none is in progress */
    uint64_t term;
    /* The store's counters, as the command has changed them so far. */
    struct state_numbers numbers;
    /* How many more keys may be processed before the next yield. The count
     * carries over to the next command. */
    uint32_t keys_left;
    bool runs; /* the fiber is running now */
    bool aborted;
    bool flushed; /* store_flush_end() has been deferred */

    enum status status;
    struct store_outcome outcome;
    struct fault fault;
};

/* Whether the command could touch more than a few keys. */
bool steps_are_for(const struct command *c);
/* Starts the command. *c must stay valid until it is done, or until
 * steps_free(). */
void steps_begin(struct store *s, const struct command *c, uint64_t term);
/* Runs the next step. Returns true if the command is done. */
bool steps_go_on(struct store *s);
/* Aborts a command in progress, and frees the fiber. */
void steps_free(struct store *s);

enum status steps_wait(struct steps *t) MUST_USE;
/* Records that the command has processed `keys` more keys, and yields to the
 * event loop once steps.keys_left is used up, or at a stall. Returns ST_STOPPED
 * if the command was aborted. Outside the command's fiber, a stall ends a read
 * that does not probe its pages, with ST_BUSY. */
static inline enum status steps_pass(const struct store *s, uint64_t keys)
{
    struct steps *t = s->steps;
    const struct file_map *map = &s->view.map;
    if (map->reader != NULL && map->memory == NULL && stalls_peek(map, 1)) {
        map->reader->lacked = true;
        return ST_BUSY;
    }
    if (t == NULL || !t->runs) {
        return ST_OK;
    }
    if (keys < t->keys_left && !stalls_take(map, 1)) {
        t->keys_left -= (uint32_t)keys;
        return ST_OK;
    }
    return steps_wait(t);
}

#endif
