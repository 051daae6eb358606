#include "cmd/share/rules/merge.h"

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

static bool merge(struct texts t, struct buf *ret)
{
    return merge_texts((struct merge_texts){bytes_of(t.base), bytes_of(t.first),
                                            bytes_of(t.second), second_yields},
                       ret);
}

/* Returns false if diff3(1) finds a conflict. */
static bool merge_with_diff3(struct texts t, struct buf *ret)
{
    static const char *dir;
    scoped_buf command = {0};
    struct fault fault;
    dir = dir != NULL ? dir : test_directory();
    put(dir, "base", t.base);
    put(dir, "first", t.first);
    put(dir, "second", t.second);
    buf_printf(&command, "cd '%s' || exit 2; diff3 -m -E first base second >3",
               dir);
    /* NOLINTNEXTLINE(cert-env33-c): it runs diff3 */
    const int status = system(buf_text(&command));
    EXPECT(WIFEXITED(status) && WEXITSTATUS(status) < 2);
    EXPECT_INT(file_read(dir, "3", ret, &fault), ST_OK);
    return WEXITSTATUS(status) == 0;
}

/* NULL stands for a conflict. */
static void expect_merge(struct texts t, const char *wanted)
{
    scoped_buf merged = {0};
    EXPECT_TEXT(merge(t, &merged) ? buf_text(&merged) : "a conflict",
                wanted != NULL ? wanted : "a conflict");
}

/* Each side appends one of the lines. */
static void expect_appends(const char *base, const char *one, const char *other,
                           bool are_joined)
{
    scoped_buf first = {0}, second = {0}, both = {0};
    buf_printf(&first, "%s%s\n", base, one);
    buf_printf(&second, "%s%s\n", base, other);
    buf_printf(&both, "%s%s\n%s\n", base, one, other);
    expect_merge((struct texts){base, buf_text(&first), buf_text(&second)},
                 are_joined ? buf_text(&both) : NULL);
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

TEST(merge, two_values_of_one_setting_conflict)
{
    expect_appends("a\n", "max_clients = 100", "max_clients = 200", false);
    expect_appends("", "max=1", "\tmax 2", false);
    expect_appends("max: 0\n", "max: 1", "max: 2", false);
    expect_appends("", "alice:$1$x:1", "alice:$1$y:1", false);
    expect_appends("", "Port 22", "port 23", false);
    expect_appends("#max 1\n#max 2\n", "max 1", "max 2", false);
    expect_appends("", "10.0.0.1 OK", "10.0.0.1 REJECT", false);
    expect_merge((struct texts){"a\nb\n", "max 1\na\nb\n", "a\nb\nmax 2\n"},
                 NULL);
    expect_merge(
        (struct texts){"max 0\nb\n", "max 1\nb\n", "max 0\nb\nmax 2\n"}, NULL);
}

TEST(merge, a_word_that_the_file_repeats_makes_a_list)
{
    expect_appends("ssh-ed25519 A\nssh-ed25519 B\n", "ssh-ed25519 C",
                   "ssh-ed25519 D", true);
    expect_appends("ssh-ed25519 A\n", "ssh-ed25519 C", "ssh-ed25519 D", false);
    expect_merge((struct texts){"listen 1\nb\nlisten 2\n",
                                "listen 3\nb\nlisten 2\n",
                                "listen 1\nb\nlisten 4\n"},
                 "listen 3\nb\nlisten 4\n");
    expect_merge((struct texts){"", "allow x\n", "allow x\nallow y\n"},
                 "allow x\nallow y\n");
}

TEST(merge, comments_addresses_and_times_are_not_one_setting)
{
    expect_appends("", "# by me", "# by you", true);
    expect_appends("", "#max 1", "#max 2", true);
    expect_appends("", " ;max 1", " ;max 2", true);
    expect_appends("", "//max 1", "//max 2", true);
    expect_appends("", "- one", "- two", true);
    expect_appends("", "0 3 * * * root a", "0 4 * * * root b", true);
    expect_appends("", "*/5 * * * * root a", "*/5 * * * * root b", true);
    expect_appends("", "10.0.0.1 a", "10.0.0.2 b", true);
    expect_appends("", "fd00::1 a", "fd00::2 b", true);
    expect_appends("", "https://a.example", "https://b.example", true);
    expect_appends("", "net.core.a=1", "net.core.b=1", true);
}

TEST(merge, a_daemon_keeps_its_own_line_beside_an_edit_with_the_same_word)
{
    second_yields = true;
    expect_appends("port 1\n", "user alice on", "user default on", true);
    second_yields = false;
}

TEST(merge, a_dns_zone_is_never_merged)
{
    expect_appends("@ IN SOA ns root 1 2 3 4 5\n", "a A 1", "b A 2", false);
    expect_appends("a.\t1h in\tsoa ns root (\n1 )\n", "a A 1", "b A 2", false);
    expect_appends("$ORIGIN a.\n  SOA ns root (\n", "a A 1", "b A 2", false);
    expect_appends("; SOA and NS\nnotify the SOA host\n", "a 1", "b 2", true);
    expect_appends("10.0.0.5 soa soa.example.com\n", "a 1", "b 2", true);
    expect_appends("server soa 10.0.0.5:80 check\n", "a 1", "b 2", true);
}

TEST(merge, a_missing_last_line_break_is_a_change_of_its_own)
{
    expect_merge((struct texts){"a\nb\nc", "A\nb\nc", "a\nb\nC"}, "A\nb\nC");
    expect_merge((struct texts){"a\nb", "A\nb\n", "a\nB"}, "A\nB\n");
    expect_merge((struct texts){"a\nb\n", "A\nb\n", "a\nB"}, "A\nB");
    expect_merge((struct texts){"a", "a\nx", "a\ny"}, "a\nx\ny");
    expect_merge((struct texts){"a\r\n", "a\r\nx", "a\r\ny\r\n"},
                 "a\r\nx\r\ny");
    expect_merge((struct texts){"a\n", "a\nx\n", "a\nx"}, "a\nx");
}

TEST(merge, line_breaks_neither_conflict_nor_double_a_line)
{
    expect_merge((struct texts){"a\nb\n", "A\r\nb\r\n", "a\nB\n"},
                 "A\r\nB\r\n");
    expect_merge((struct texts){"a\r\nb\r\n", "A\r\nb\r\n", "a\nB\n"},
                 "A\nB\n");
    expect_merge((struct texts){"a\r\n", "a\r\nx\r\n", "a\r\nx\n"},
                 "a\r\nx\r\n");
    expect_merge((struct texts){"a\r\nb\nc\n", "a\r\nB\nc\n", "a\r\nb\nC\r\n"},
                 "a\r\nB\nC\r\n");
    expect_merge((struct texts){"a\nb\n", "a\r\nb\r\n", "a\nb"}, "a\r\nb");
    /* One of two stray carriage returns is removed. */
    expect_merge(
        (struct texts){"a\r\nb\r\nc\n", "a\nb\r\nc\n", "a\r\nb\r\nC\n"},
        "a\nb\r\nC\n");
}

TEST(merge, a_binary_file_is_never_merged)
{
    scoped_buf merged = {0};
    const struct bytes binary = {(const uint8_t *)"a\nb\n\0\n", 6};
    EXPECT(!merge_texts((struct merge_texts){bytes_of("a\nb\n"),
                                             bytes_of("A\nb\n"), binary, false},
                        &merged));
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
        scoped_buf first = {0}, second = {0}, wanted = {0};
        struct texts t = {.base = buf_text(&base)};
        t.first = edit(&p, 'x', &first);
        t.second = edit(&p, 'y', &second);
        if (merge_with_diff3(t, &wanted)) {
            expect_merge(t, buf_text(&wanted));
            left--;
        }
    }
}

TEST(merge, a_replica_gets_the_shared_file_with_its_own_lines)
{
    /* The replica's file, the shared one, and the result. */
    static const char *const rows[][3] = {
        {"a 1\nreplicaof p 1\n", "a 2\n", "a 2\nreplicaof p 1\n"},
        {"SLAVEOF p 1", "a 2", "a 2\nSLAVEOF p 1\n"},
        {"replicaof p 1\n", "replicaof q 1\na 2\nslaveof r 1\n",
         "replicaof p 1\na 2\n"},
        {"# replicaof p 1\nreplicaofx 1\n", "a 2\n\n", "a 2\n\n"},
        {"", "a 2\r\nreplicaof q 1", "a 2\r\n"}};
    for (size_t i = 0; i < count_of(rows); i++) {
        scoped_buf result = {0};
        EXPECT(merge_copy_lines("replicaof slaveof", bytes_of(rows[i][0]),
                                bytes_of(rows[i][1]), &result));
        EXPECT_TEXT(buf_text(&result), rows[i][2]);
    }
}
