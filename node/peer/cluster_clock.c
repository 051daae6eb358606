#include "node/peer/cluster_clock.h"

#include <stdlib.h>

#include "lib/base/codec.h"
#include "lib/base/log.h"
#include "lib/base/must.h"
#include "lib/base/time_units.h"
#include "lib/kv/skew.h"

/* A smaller difference between two clocks is left alone. */
#define TOLERANCE_NS (KV_COMMIT_SKEW_NS / 4)
#define WARNING_S    5

struct sample {
    uint64_t member;
    int64_t ahead_ns; /* its clock is at least this far ahead of ours (or, if
                         negative, behind); 0 if unknown */
    int64_t next_ns;  /* when to ask it */
};

struct cluster_clock {
    bool (*send)(void *arg, uint64_t to, struct buf *take);
    void *arg;
    int64_t now_ns, wall_ns;
    struct sample *samples; /* one for each other member */
    size_t count;
    int64_t correction_ns, error_s;
};

struct cluster_clock *cluster_clock_new(bool (*send)(void *arg, uint64_t to,
                                                     struct buf *take),
                                        void *arg)
{
    struct cluster_clock *c = xcalloc(1, sizeof *c);
    c->send = send;
    c->arg = arg;
    return c;
}

void cluster_clock_free(struct cluster_clock *c)
{
    if (c != NULL) {
        free(c->samples);
        free(c);
    }
}

/* Returns the number from `low` to `high` that is closest to 0. */
static int64_t closest_to_zero(int64_t low, int64_t high)
{
    return low > 0 ? low : high < 0 ? high : 0;
}

static int compare_samples(const void *left, const void *right)
{
    const struct sample *a = left, *b = right;
    return (a->ahead_ns > b->ahead_ns) - (a->ahead_ns < b->ahead_ns);
}

/* Returns the largest difference from our clock that at least `members` of the
 * sorted samples show in the same direction. */
static int64_t shown_by(const struct cluster_clock *c, size_t members)
{
    return members > c->count
               ? 0
               : closest_to_zero(c->samples[c->count - members].ahead_ns,
                                 c->samples[members - 1].ahead_ns);
}

static void evaluate(struct cluster_clock *c)
{
    if (c->count > 0) {
        qsort(c->samples, c->count, sizeof *c->samples, compare_samples);
    }
    const int64_t ns = shown_by(c, (c->count + 1) / 2 + 1);
    c->correction_ns = llabs(ns) > TOLERANCE_NS ? ns : 0;
    /* Our own clock has no vote here, so that two members that disagree both
     * warn. */
    const int64_t error_s = -shown_by(c, c->count / 2 + 1) / SECOND_NS;
    const bool is_wrong = llabs(error_s) >= WARNING_S;
    if (is_wrong && c->error_s == 0) {
        log_warn("this machine's clock is %lld s %s the other members'; "
                 "synchronize the clocks, for example with NTP",
                 llabs(error_s), error_s > 0 ? "ahead of" : "behind");
    }
    c->error_s = is_wrong ? error_s : 0;
}

int64_t cluster_clock_read(struct cluster_clock *c, int64_t now_ns,
                           int64_t wall_ns)
{
    const int64_t step_ns = (wall_ns - now_ns) - (c->wall_ns - c->now_ns);
    c->now_ns = now_ns;
    c->wall_ns = wall_ns;
    if (llabs(step_ns) > TOLERANCE_NS) {
        /* Our clock was set, and the others may have been set with it. */
        for (size_t i = 0; i < c->count; i++) {
            c->samples[i] = (struct sample){.member = c->samples[i].member};
        }
        evaluate(c);
    }
    return wall_ns + c->correction_ns;
}

static struct sample *find(const struct cluster_clock *c, uint64_t member)
{
    for (size_t i = 0; i < c->count; i++) {
        if (c->samples[i].member == member) {
            return &c->samples[i];
        }
    }
    return NULL;
}

static void set_members(struct cluster_clock *c, const uint64_t *others,
                        size_t count)
{
    struct sample *all = xcalloc(count + 1, sizeof *all);
    for (size_t i = 0; i < count; i++) {
        const struct sample *known = find(c, others[i]);
        all[i] = known != NULL ? *known : (struct sample){.member = others[i]};
    }
    free(c->samples);
    c->samples = all;
    c->count = count;
    evaluate(c);
}

void cluster_clock_tick(struct cluster_clock *c, const uint64_t *others,
                        size_t count)
{
    set_members(c, others, count);
    for (size_t i = 0; i < count; i++) {
        if (c->now_ns >= c->samples[i].next_ns) {
            struct buf frame = {0};
            write_u8(&frame, TOPIC_CLOCK_REQUEST);
            write_u64(&frame, (uint64_t)c->now_ns);
            if (c->send(c->arg, c->samples[i].member, &frame)) {
                c->samples[i].next_ns = c->now_ns + SECOND_NS;
            }
        }
    }
}

void cluster_clock_receive(struct cluster_clock *c, uint64_t from, enum topic t,
                           struct bytes body)
{
    struct reader r = reader_of(body);
    const uint64_t sent_ns = read_u64(&r);
    if (t == TOPIC_CLOCK_REQUEST) {
        struct buf frame = {0};
        if (reader_ok(&r)) {
            write_u8(&frame, TOPIC_CLOCK_RESPONSE);
            write_u64(&frame, sent_ns);
            write_u64(&frame, (uint64_t)c->wall_ns);
            (void)c->send(c->arg, from, &frame); /* it asks again */
        }
        return;
    }
    const uint64_t wall_ns = read_u64(&r);
    struct sample *s = find(c, from);
    if (!reader_ok(&r) || s == NULL || sent_ns > (uint64_t)c->now_ns ||
        wall_ns > INT64_MAX / 2) {
        return;
    }
    /* The member read its clock at some moment of the round trip, so a delay
     * never looks like a difference. */
    const int64_t least_ns = (int64_t)wall_ns - c->wall_ns;
    s->ahead_ns =
        closest_to_zero(least_ns, least_ns + c->now_ns - (int64_t)sent_ns);
    evaluate(c);
}

int64_t cluster_clock_error_s(const struct cluster_clock *c)
{
    return c->error_s;
}
