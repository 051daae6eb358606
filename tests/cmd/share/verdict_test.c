#include "cmd/share/rules/verdict.h"

#include "lib/base/text.h"
#include "tests/support/test.h"

static struct verdict parse(const char *text)
{
    struct verdict v = {.serial = 7, .outcome = OUTCOME_GOOD, .machine = "old"};
    verdict_parse(text, &v);
    EXPECT_INT(v.serial, 7);
    return v;
}

/* Other releases read these values, so they must not change. */
TEST(verdict, each_code_and_field_is_read)
{
    const struct verdict v = parse("good web-1.a_b ff 1a 2b 300 4 later words");
    EXPECT_INT(v.outcome, OUTCOME_GOOD);
    EXPECT_TEXT(v.machine, "web-1.a_b");
    EXPECT_INT(v.cluster, 0xff);
    EXPECT_INT(v.version.names, 0x1a);
    EXPECT_INT(v.version.scope, 0x2b);
    EXPECT_INT(v.version.revision, 300);
    EXPECT_INT(v.beats, 4);
    EXPECT(!v.is_confirmed);
    EXPECT_TEXT(v.holder, "");
    EXPECT_INT(parse("none a 0 0 0 0 0").outcome, OUTCOME_NONE);
    EXPECT_INT(parse("check-failed a 0 0 0 0 0").outcome, OUTCOME_CHECK_FAILED);
    EXPECT_INT(parse("reload-failed a 0 0 0 0 0").outcome,
               OUTCOME_RELOAD_FAILED);
    EXPECT_INT(parse("stopped a 0 0 0 0 0").outcome, OUTCOME_STOPPED);
    EXPECT_INT(parse("timed-out a 0 0 0 0 0").outcome, OUTCOME_TIMED_OUT);
}

/* That is all that 0.11.0 has stored. */
TEST(verdict, a_claim_may_lack_the_last_verdict)
{
    const struct verdict v = parse("trying web-1 ff 1a 2b 300 4");
    EXPECT_TEXT(v.holder, "web-1");
    EXPECT_INT(v.beats, 4);
    EXPECT_INT(v.outcome, OUTCOME_NONE);
    EXPECT_TEXT(v.machine, "");
    EXPECT(!v.tries_edit);
    EXPECT_INT(parse("trying a 0 0 0 0 0 - trying b -").outcome, OUTCOME_NONE);
}

static void expect_format(const struct verdict *v, const char *wanted)
{
    scoped_buf text = {0}, again = {0};
    verdict_format(v, &text);
    EXPECT_TEXT(buf_text(&text), wanted);
    const struct verdict read = parse(wanted);
    verdict_format(&read, &again);
    EXPECT_TEXT(buf_text(&again), wanted);
}

TEST(verdict, the_last_verdict_stands_during_a_claim)
{
    struct verdict v = {.outcome = OUTCOME_GOOD,
                        .machine = "a",
                        .cluster = 0xff,
                        .version = {0x1a, 0x2b, 300},
                        .is_confirmed = true,
                        .beats = 4};
    expect_format(&v, "good a ff 1a 2b 300 4 confirmed");
    v.holder[0] = 'b';
    v.tries_edit = true;
    expect_format(&v, "trying b ff 1a 2b 300 4 confirmed good a edit");
    expect_format(&(struct verdict){.holder = "b"},
                  "trying b 0 0 0 0 0 - none _ -");
}

TEST(verdict, a_malformed_value_says_nothing)
{
    static const char *const values[] = {"",
                                         "good",
                                         "good a 1 1 1 1",
                                         "great a 1 1 1 1 1",
                                         "good  1 1 1 1 1",
                                         "good a\033[2J 1 1 1 1 1",
                                         "good $(a) 1 1 1 1 1",
                                         "good a g 1 1 1 1",
                                         "good a 10000000000000000 1 1 1 1",
                                         "good a 1 1 1 -1 1",
                                         "good a 1 1 1 9223372036854775808 1"};
    for (size_t i = 0; i < count_of(values); i++) {
        const struct verdict v = parse(values[i]);
        EXPECT_INT(v.outcome, OUTCOME_NONE);
        EXPECT_TEXT(v.machine, "");
        EXPECT_INT(v.cluster, 0);
        EXPECT_INT(v.version.revision, 0);
    }
}

TEST(verdict, any_name_is_reduced_to_one_that_can_be_read)
{
    char name[VERDICT_NAME_SIZE], given[100] = "";
    scoped_buf fits = {0}, overflows = {0};
    verdict_name("a b/\303\244\n.9", name);
    EXPECT_TEXT(name, "a_b____.9");
    verdict_name("", name);
    EXPECT_TEXT(name, "_");
    memset(given, 'x', sizeof given - 1);
    verdict_name(given, name);
    buf_printf(&fits, "good %s 1 1 1 1 1", name);
    EXPECT_INT(strlen(parse(buf_text(&fits)).machine), 64);
    buf_printf(&overflows, "good %sx 1 1 1 1 1", name);
    EXPECT_INT(parse(buf_text(&overflows)).outcome, OUTCOME_NONE);
}

TEST(verdict, it_covers_the_same_names_up_to_its_revision)
{
    static const struct {
        struct share_version files;
        bool by_good, by_bad;
    } rows[] = {{{1, 2, 10}, true, true},   {{1, 2, 9}, true, true},
                {{1, 2, 11}, false, false}, {{3, 2, 10}, false, false},
                {{1, 4, 10}, true, true},   {{3, 4, 10}, false, true},
                {{3, 4, 11}, false, false}};
    const struct verdict good = parse("good a 0 1 2 10 0");
    const struct verdict bad = parse("stopped a 0 1 2 10 0");
    for (size_t i = 0; i < count_of(rows); i++) {
        EXPECT_INT(verdict_covers(&good, rows[i].files), rows[i].by_good);
        EXPECT_INT(verdict_covers(&bad, rows[i].files), rows[i].by_bad);
    }
}
