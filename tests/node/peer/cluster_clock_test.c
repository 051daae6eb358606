/* The median of the members' clocks. */

#include "node/peer/cluster_clock.h"

#include "lib/base/codec.h"
#include "lib/base/must.h"
#include "lib/base/prng.h"
#include "tests/support/test.h"

#define SECOND INT64_C(1000000000)
#define EPOCH  (1700000000 * SECOND)
#define SILENT INT64_MIN

/* The member under test has the ID 1; the others are simulated. */
static struct cluster_clock *clock_under_test;
static int64_t now_ns;
static uint64_t requests[4];

static bool note_request(void *arg, uint64_t to, struct buf *take)
{
    (void)arg;
    if (take->data[0] == TOPIC_CLOCK_REQUEST) {
        requests[to - 2] = get_u64(take->data + 1);
    }
    buf_fini(take);
    return true;
}

/* Returns the error of the cluster's clock, in seconds. */
static int64_t read_with(int64_t error_s)
{
    const int64_t wall_ns = EPOCH + now_ns + error_s * SECOND;
    const int64_t ns = cluster_clock_read(clock_under_test, now_ns, wall_ns);
    return (ns - EPOCH - now_ns) / SECOND;
}

/* errors_s[0] is the error of the member's own clock. */
static int64_t exchange(const int64_t *errors_s, size_t count, int64_t delay_s)
{
    static const uint64_t others[] = {2, 3, 4, 5};
    now_ns += SECOND;
    (void)read_with(errors_s[0]);
    cluster_clock_tick(clock_under_test, others, count - 1);
    const int64_t answered_ns = EPOCH + now_ns;
    now_ns += delay_s * SECOND;
    (void)read_with(errors_s[0]);
    for (size_t i = 1; i < count; i++) {
        uint8_t body[16];
        if (errors_s[i] != SILENT) {
            put_u64(body, requests[i - 1]);
            put_u64(body + 8, (uint64_t)(answered_ns + errors_s[i] * SECOND));
            cluster_clock_receive(clock_under_test, others[i - 1],
                                  TOPIC_CLOCK_RESPONSE,
                                  (struct bytes){body, sizeof body});
        }
    }
    return read_with(errors_s[0]);
}

TEST(cluster_clock, a_minority_with_wrong_clocks_is_outvoted)
{
    static const struct {
        size_t count;
        int64_t errors_s[5], delay_s, cluster_s, warning_s;
    } cases[] = {
        {1, {900}, 0, 900, 0},
        {2, {900, 0}, 0, 900, 900},
        {2, {0, 900}, 0, 0, -900},
        {3, {900, 0, 0}, 0, 0, 900},
        {3, {-900, 0, 0}, 0, 0, -900},
        {3, {0, 900, 0}, 0, 0, 0},
        {3, {900, 0, -900}, 0, 0, 900},
        {3, {0, 900, SILENT}, 0, 0, 0},
        {3, {0, 0, 0}, 60, 0, 0}, /* a paused process */
        {4, {900, 0, 0, 0}, 0, 0, 900},
        {5, {900, 900, 0, 0, 0}, 0, 0, 900},
        {5, {0, 900, 900, 0, 0}, 0, 0, 0},
    };
    for (size_t i = 0; i < count_of(cases); i++) {
        clock_under_test = cluster_clock_new(note_request, NULL);
        EXPECT_INT(
            exchange(cases[i].errors_s, cases[i].count, cases[i].delay_s),
            cases[i].cluster_s);
        EXPECT_INT(cluster_clock_error_s(clock_under_test), cases[i].warning_s);
        cluster_clock_free(clock_under_test);
    }
}

TEST(cluster_clock, a_correction_takes_effect_at_once)
{
    clock_under_test = cluster_clock_new(note_request, NULL);
    EXPECT_INT(exchange((int64_t[]){900, 0, 0}, 3, 0), 0);
    EXPECT_INT(read_with(0), 0);
    EXPECT_INT(cluster_clock_error_s(clock_under_test), 0);
    EXPECT_INT(exchange((int64_t[]){900, 900, 900}, 3, 0), 900);
    EXPECT_INT(read_with(0), 0);
    cluster_clock_free(clock_under_test);
}

TEST(cluster_clock, random_messages_of_one_member_change_nothing)
{
    struct prng random;
    prng_init(&random, 1);
    clock_under_test = cluster_clock_new(note_request, NULL);
    EXPECT_INT(exchange((int64_t[]){0, 0, 0}, 3, 0), 0);
    for (int i = 0; i < 10000; i++) {
        uint8_t body[24] = {0};
        put_u64(body, prng_next(&random) >> prng_below(&random, 64));
        put_u64(body + 8, prng_next(&random) >> prng_below(&random, 64));
        cluster_clock_receive(
            clock_under_test, 2,
            i % 2 == 0 ? TOPIC_CLOCK_RESPONSE : TOPIC_CLOCK_REQUEST,
            (struct bytes){body, prng_below(&random, sizeof body)});
        EXPECT_INT(read_with(0), 0);
    }
    cluster_clock_free(clock_under_test);
}
