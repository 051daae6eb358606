#include "lib/base/line_diff.h"

#include "lib/base/buf.h"
#include "lib/base/prng.h"
#include "lib/base/text.h"
#include "tests/support/test.h"

#define LINES_MAX 24

static void put_lines(struct buf *to, struct prng *random, uint64_t count,
                      uint64_t kinds)
{
    for (uint64_t i = 0; i < count; i++) {
        buf_printf(to, "%d\n", (int)prng_below(random, kinds));
    }
}

/* Returns the number of unchanged lines, which must be equal in both texts. */
static size_t count_common(const struct text_lines *a,
                           const struct text_lines *b)
{
    for (size_t x = 0, y = 0, count = 0;; count++) {
        while (a->is_changed[x]) {
            x++;
        }
        while (b->is_changed[y]) {
            y++;
        }
        EXPECT((x == a->count) == (y == b->count));
        if (x == a->count) {
            return count;
        }
        EXPECT(bytes_equal(a->lines[x++], b->lines[y++]));
    }
}

/* The textbook's table for the longest common subsequence. */
static size_t most_common(const struct text_lines *a,
                          const struct text_lines *b)
{
    size_t most[LINES_MAX + 1][LINES_MAX + 1] = {{0}};
    for (size_t x = 1; x <= a->count; x++) {
        for (size_t y = 1; y <= b->count; y++) {
            const size_t up = most[x - 1][y], left = most[x][y - 1];
            most[x][y] = bytes_equal(a->lines[x - 1], b->lines[y - 1])
                             ? most[x - 1][y - 1] + 1
                         : up > left ? up
                                     : left;
        }
    }
    return most[a->count][b->count];
}

TEST(line_diff, short_texts_keep_as_many_lines_as_possible)
{
    struct prng random;
    prng_init(&random, 1);
    for (uint64_t i = 0; i < 10000; i++) {
        scoped_arena arena = {0};
        scoped_buf old = {0}, new = {0};
        struct text_lines a, b;
        put_lines(&old, &random, prng_below(&random, LINES_MAX), 2 + i % 9);
        put_lines(&new, &random, prng_below(&random, LINES_MAX), 2 + i % 7);
        line_diff(buf_bytes(&old), buf_bytes(&new), &a, &b, &arena);
        EXPECT_INT(count_common(&a, &b), most_common(&a, &b));
    }
}

TEST(line_diff, texts_beyond_the_search_limit_get_a_correct_result)
{
    struct prng random;
    scoped_arena arena = {0};
    scoped_buf old = {0}, new = {0};
    struct text_lines a, b;
    prng_init(&random, 1);
    put_lines(&old, &random, 6000, 100);
    put_lines(&new, &random, 3000, 100);
    line_diff(buf_bytes(&old), buf_bytes(&new), &a, &b, &arena);
    EXPECT(count_common(&a, &b) > 500);
}
