#include "cmd/share/merge.h"

#include <stdlib.h>

#include "lib/base/file.h"
#include "lib/base/prng.h"
#include "lib/base/text.h"
#include "tests/support/test.h"

static bool second_yields;

struct texts {
    const char *base, *first, *second;
};

static void put(const char *dir, const char *name, const char *text)
{
    struct fault fault;
    EXPECT_INT(file_write(dir, name, 0600, bytes_of(text), &fault), ST_OK);
}

static struct bytes get(const char *dir, const char *name, struct buf *ret)
{
    struct fault fault;
    EXPECT_INT(file_read(dir, name, ret, &fault), ST_OK);
    return buf_bytes(ret);
}

/* Merges with the hunks of diff(1). If diff3(1) merges the texts too, the
 * results must be equal. */
static bool merge(struct texts t, struct buf *ret, bool *ret_has_diff3)
{
    static const char *dir;
    scoped_buf command = {0}, first = {0}, second = {0}, wanted = {0};
    dir = dir != NULL ? dir : test_directory();
    put(dir, "base", t.base);
    put(dir, "first", t.first);
    put(dir, "second", t.second);
    buf_printf(&command,
               "cd '%s' || exit 2; diff -U0 base first >1; "
               "diff -U0 base second >2; diff3 -m -E first base second >3",
               dir);
    /* NOLINTNEXTLINE(cert-env33-c): it runs diff and diff3 */
    const int status = system(buf_text(&command));
    EXPECT(WIFEXITED(status) && WEXITSTATUS(status) < 2);
    const bool is_merged = merge_texts(
        bytes_of(t.base),
        (struct edited_text){bytes_of(t.first), get(dir, "1", &first), false},
        (struct edited_text){bytes_of(t.second), get(dir, "2", &second),
                             second_yields},
        ret);
    *ret_has_diff3 = WEXITSTATUS(status) == 0;
    if (is_merged && *ret_has_diff3) {
        EXPECT_BYTES(buf_bytes(ret), get(dir, "3", &wanted));
    }
    return is_merged;
}

/* NULL stands for a conflict. */
static void expect_merge(struct texts t, const char *wanted)
{
    scoped_buf merged = {0};
    bool has_diff3;
    EXPECT_INT(merge(t, &merged, &has_diff3), wanted != NULL);
    if (wanted != NULL) {
        EXPECT_TEXT(buf_text(&merged), wanted);
    }
}

TEST(merge, edits_of_different_lines_are_combined)
{
    expect_merge((struct texts){"a\nb\nc\n", "A\nb\nc\n", "a\nb\nC\n"},
                 "A\nb\nC\n");
    expect_merge((struct texts){"a\nb\nc\n", "b\nc\n", "a\nb\nc\nd\n"},
                 "b\nc\nd\n");
    expect_merge((struct texts){"a\nb\n", "A\nb\n", "a\nB\n"}, "A\nB\n");
    expect_merge((struct texts){"a\nb\n", "b\n", "a\n"}, "");
}

TEST(merge, two_additions_at_one_place_both_stay)
{
    expect_merge((struct texts){"a\n", "a\nx\n", "a\ny\n"}, "a\nx\ny\n");
    expect_merge((struct texts){"", "y\n", "x\n"}, "y\nx\n");
    expect_merge((struct texts){"a\n", "a\nx {\n}\n\n", "a\ny {\n}\n\n"},
                 "a\nx {\n}\n\ny {\n}\n\n");
}

TEST(merge, a_change_that_yields_is_overwritten_but_loses_no_added_line)
{
    second_yields = true;
    expect_merge((struct texts){"a\nb\nc\n", "x\nb\nc\n", "A\nb\nC\n"},
                 "x\nb\nC\n");
    expect_merge((struct texts){"a\nb\nc\n", "a\nx\n", "a\nb\n"}, "a\nx\n");
    expect_merge((struct texts){"a\nb\n", "a\nx\n", "a\nB\nc\n"}, NULL);
    expect_merge((struct texts){"a\nb\n", "a\nx\n", "A\nB\n"}, NULL);
    second_yields = false;
}

/* After a crash, a machine merges a result of its own again. */
TEST(merge, no_line_is_doubled)
{
    expect_merge((struct texts){"a\n", "a\nx\n", "a\nx\ny\n"}, "a\nx\ny\n");
    expect_merge((struct texts){"a\n", "a\nw\nx\ny\n", "a\nx\n"},
                 "a\nw\nx\ny\n");
    expect_merge((struct texts){"a\nb\nc\n", "A\nb\nc\n", "A\nb\nC\n"},
                 "A\nb\nC\n");
    expect_merge((struct texts){"a\n", "a\nx\ny\n", "a\nx\nz\n"}, NULL);
    expect_merge((struct texts){"a\n", "A\nx\n", "a\nx\n"}, NULL);
}

TEST(merge, edits_of_one_line_conflict)
{
    expect_merge((struct texts){"a\nb\n", "x\nb\n", "y\nb\n"}, NULL);
    expect_merge((struct texts){"a\nb\n", "b\n", "y\nb\n"}, NULL);
    expect_merge((struct texts){"a\nb\n", "x\nb\n", "x\ny\nb\n"}, NULL);
    expect_merge((struct texts){"a\nb\nc\n", "c\n", "a\nx\nb\nc\n"}, NULL);
}

TEST(merge, a_line_may_look_like_the_header_of_a_hunk)
{
    expect_merge((struct texts){"a\nb\n", "@@ -1 +1 @@\na\nb\n", "a\nb\nc\n"},
                 "@@ -1 +1 @@\na\nb\nc\n");
}

TEST(merge, only_whole_lines_of_text_are_accepted)
{
    EXPECT(merge_accepts(bytes_of("")));
    EXPECT(!merge_accepts((struct bytes){(const uint8_t *)"a\0b\n", 4}));
    expect_merge((struct texts){"a\nb\nc\n", "A\nb\nc\n", "a\nb\nC"}, NULL);
}

TEST(merge, a_diff_that_does_not_fit_is_refused)
{
    static const char *const diffs[] = {"",
                                        "@@ -2,0 +2 @@\n",
                                        "@@ -1,0 +3 @@\n",
                                        "@@ -0,1 +1,2 @@\n",
                                        "@@ -1,0 +1,2 @@\n",
                                        "@@ -1,-1 +2 @@\n",
                                        "@@ -1,0\n"};
    const struct edited_text good = {bytes_of("x\na\n"),
                                     bytes_of("@@ -0,0 +1 @@\n"), false};
    for (size_t i = 0; i < count_of(diffs); i++) {
        scoped_buf merged = {0};
        const struct edited_text bad = {bytes_of("a\ny\n"), bytes_of(diffs[i]),
                                        false};
        EXPECT(!merge_texts(bytes_of("a\n"), good, bad, &merged));
    }
}

static const char *edit(struct prng *p, char side, struct buf *ret)
{
    for (int i = 0; i < 20; i++) {
        const uint64_t dice = prng_below(p, 30);
        if (dice < 2) {
            buf_printf(ret, "%c %d\n", side, i);
        }
        if (dice != 1 && dice != 2) {
            buf_printf(ret, "line %d\n", i);
        }
    }
    return buf_text(ret);
}

TEST(merge, whatever_diff3_merges_has_its_result)
{
    scoped_buf base = {0};
    struct prng p;
    prng_init(&p, test_seed());
    for (int i = 0; i < 20; i++) {
        buf_printf(&base, "line %d\n", i);
    }
    for (size_t left = test_is_soak() ? 1000 : 20; left > 0;) {
        scoped_buf first = {0}, second = {0}, merged = {0};
        struct texts t = {.base = buf_text(&base)};
        bool has_diff3;
        t.first = edit(&p, 'x', &first);
        t.second = edit(&p, 'y', &second);
        if (strcmp(t.first, t.second) != 0) {
            EXPECT(merge(t, &merged, &has_diff3) || !has_diff3);
            left -= has_diff3;
        }
    }
}
