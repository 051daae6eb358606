/* A histogram of durations, in which each bucket's upper bound is twice the
 * previous one. counts[0] counts durations up to first_ns, counts[1] those up
 * to twice that, and so on. The last of the `rows` buckets counts all longer
 * ones. */
#ifndef LIB_BASE_TIMES_H
#define LIB_BASE_TIMES_H

#include <stdint.h>

#define TIMES_ROWS_MAX 20

struct times {
    int64_t first_ns;
    unsigned rows;
    uint64_t counts[TIMES_ROWS_MAX];
    int64_t sum_ns;
};

static inline struct times times_of(int64_t first_ns, unsigned rows)
{
    return (struct times){.first_ns = first_ns, .rows = rows};
}

static inline void times_note(struct times *t, int64_t took_ns)
{
    unsigned row = 0;
    while (row < t->rows - 1 && took_ns > t->first_ns << row) {
        row++;
    }
    t->counts[row]++;
    t->sum_ns += took_ns;
}

#endif
