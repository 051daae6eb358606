/* Deduplication of request IDs at the leader. */

#include "node/replica/dedup.h"

#include "lib/base/must.h"
#include "lib/base/prng.h"
#include "tests/support/test.h"

TEST(taken, a_ticket_is_new_once)
{
    struct taken t = {.count = 0};
    EXPECT(taken_add(&t, 8, 100));
    EXPECT(!taken_add(&t, 8, 100));
    EXPECT(taken_add(&t, 9, 100)); /* another member's */
    EXPECT(taken_add(&t, 8, 98));  /* one that came late */
    EXPECT(!taken_add(&t, 8, 98));
    taken_remove(&t, 8, 98);
    EXPECT(taken_add(&t, 8, 98));
    taken_clear(&t);
    EXPECT(taken_add(&t, 8, 100));
    taken_clear(&t);
}

/* Danger: an ID older than the window is accepted again. This tests the
 * window's edge and the wraparound of IDs. */
TEST(taken, what_is_too_old_was_taken)
{
    static const uint64_t firsts[] = {5, DEDUP_WINDOW_SIZE - 1, UINT64_MAX - 2};
    for (size_t i = 0; i < count_of(firsts); i++) {
        const uint64_t first = firsts[i];
        struct taken t = {.count = 0};
        EXPECT(taken_add(&t, 8, first));
        EXPECT(taken_add(&t, 8, first + DEDUP_WINDOW_SIZE - 1));
        EXPECT(!taken_add(&t, 8, first));
        EXPECT(taken_add(&t, 8, first + 1));
        EXPECT(taken_add(&t, 8, first + DEDUP_WINDOW_SIZE));
        EXPECT(!taken_add(&t, 8, first));
        EXPECT(taken_add(&t, 8, first + 5 * DEDUP_WINDOW_SIZE));
        EXPECT(!taken_add(&t, 8, first + DEDUP_WINDOW_SIZE));
        EXPECT(!taken_add(&t, 8, first + 2));
        EXPECT(taken_add(&t, 8, first + 5 * DEDUP_WINDOW_SIZE - 1));
        EXPECT_INT(t.count, 1);
        taken_clear(&t);
    }
}

/* After a restart the IDs begin at any value, even below the old ones. */
TEST(taken, lives_of_a_member_are_apart)
{
    const uint64_t far = (uint64_t)1 << 40;
    struct taken t = {.count = 0};
    EXPECT(taken_add(&t, 8, 3 * far));
    EXPECT(taken_add(&t, 8, far));
    EXPECT(taken_add(&t, 8, 2 * far));
    EXPECT(!taken_add(&t, 8, 3 * far));
    EXPECT(!taken_add(&t, 8, far));
    EXPECT(taken_add(&t, 8, far + 1));
    /* The number of windows is limited, and the active ones are retained. */
    for (uint64_t i = 0; i < 3 * DEDUP_WINDOWS_MAX; i++) {
        EXPECT(taken_add(&t, 9, i * far));
        EXPECT(!taken_add(&t, 8, far));
    }
    EXPECT_INT(t.count, DEDUP_WINDOWS_MAX);
    taken_clear(&t);
}

/* Compares with a plain array of the added IDs. */
TEST(taken, is_a_set_of_what_is_near)
{
    static bool has[4 * DEDUP_WINDOW_SIZE];
    struct taken t = {.count = 0};
    struct prng p;
    uint64_t highest = 0;
    prng_init(&p, test_seed());
    for (int i = 0; i < 300000; i++) {
        const uint64_t reach = prng_chance(&p, 1, 1000) ? 50000 : 300;
        uint64_t ticket = highest + prng_below(&p, reach);
        ticket -= prng_below(&p, ticket < 5000 ? ticket + 1 : 5000);
        if (ticket >= count_of(has)) {
            break;
        }
        EXPECT_INT(taken_add(&t, 8, ticket), !has[ticket]);
        has[ticket] = true;
        highest = ticket > highest ? ticket : highest;
    }
    taken_clear(&t);
}
