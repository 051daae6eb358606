/* A follower with a lease, or without. */

#include "node/replica/lease/read_lease.h"

#define IDLE_WORDS 3 /* without a read between them: no lease is wanted */

void read_lease_reader_init(struct read_lease_reader *r, int64_t lease_ns,
                            uint64_t life)
{
    *r = (struct read_lease_reader){
        .lease_ns = lease_ns, .life = life, .idle = IDLE_WORDS};
}

/* What this member has acknowledged may be committed, and its writer answered,
 * before it hears of that: such a read is for the leader. */
bool read_lease_covers(const struct read_lease_reader *r,
                       const struct read_lease_log *log, int64_t now_ns)
{
    return now_ns < r->until_ns && log->term == r->term &&
           log->conf_index <= r->index && log->applied >= r->index &&
           log->applied == log->last;
}

bool read_lease_may_read(struct read_lease_reader *r,
                         const struct read_lease_log *log, int64_t now_ns)
{
    r->has_read = true;
    return read_lease_covers(r, log, now_ns);
}

static struct read_lease_message next(struct read_lease_reader *r,
                                      enum read_lease_word word)
{
    r->asks = word == READ_LEASE_WANTED;
    if (!r->asks) {
        r->until_ns = 0;
    }
    return (struct read_lease_message){
        .word = word, .life = r->life, .number = ++r->number};
}

struct read_lease_message read_lease_say(struct read_lease_reader *r,
                                         int64_t now_ns)
{
    r->idle = r->has_read             ? 0
              : r->idle == IDLE_WORDS ? IDLE_WORDS
                                      : r->idle + 1;
    r->has_read = false;
    r->asked_ns = now_ns;
    return next(r, r->idle < IDLE_WORDS ? READ_LEASE_WANTED : READ_LEASE_IDLE);
}

struct read_lease_message read_lease_give_back(struct read_lease_reader *r,
                                               bool leaves)
{
    return next(r, leaves ? READ_LEASE_LEFT : READ_LEASE_IDLE);
}

/* It counts from when it was asked for: the leader's count began later. */
void read_lease_granted(struct read_lease_reader *r,
                        const struct read_lease_message *m)
{
    if (r->asks && m->life == r->life && m->number == r->number) {
        r->until_ns = r->asked_ns + r->lease_ns;
        r->term = m->term;
        r->index = m->index;
    }
}
