/* Expected names are those of `git ls-files` with core.quotePath=false, and of
 * git's default for bytes above 127. Expected Go strings are those of
 * strconv.Quote. */

#include "lib/base/quote.h"
#include "tests/support/test.h"

static void expect_quoted(const char *text, enum quote_style style,
                          const char *wanted)
{
    struct buf b = {0};
    quote_put(&b, bytes_of(text), style);
    buf_append_byte(&b, 0);
    EXPECT_TEXT((const char *)b.data, wanted);
    buf_fini(&b);
}

TEST(quote, only_unsafe_names_are_quoted)
{
    expect_quoted("", QUOTE_NAME, "");
    expect_quoted("/a b/caf\xc3\xa9", QUOTE_NAME, "/a b/caf\xc3\xa9");
    expect_quoted("x\033[2K\n\"\\", QUOTE_NAME, "\"x\\033[2K\\n\\\"\\\\\"");
    expect_quoted("\xc2\x9b\xff\x7f", QUOTE_NAME, "\"\\302\\233\\377\\177\"");
    expect_quoted("\"a\\n\"", QUOTE_NAME, "\"\\\"a\\\\n\\\"\"");
}

TEST(quote, go_strings)
{
    expect_quoted("", QUOTE_GO, "\"\"");
    expect_quoted("\a\t\033\x7f\xff\xc3\xa9", QUOTE_GO,
                  "\"\\a\\t\\x1b\\x7f\\xff\xc3\xa9\"");
    expect_quoted("\xc2\x9b\xe2\x80\xa8\xe2\x80", QUOTE_GO,
                  "\"\\u009b\\u2028\\xe2\\x80\"");
}

TEST(quote, only_lines_keep_their_layout)
{
    expect_quoted("a\t\"b\"\r\nc\rd\b\n", QUOTE_LINES,
                  "a\t\"b\"\r\nc\\rd\\b\n");
    expect_quoted("a\t\"b\"\r\n", QUOTE_LINE, "a\\t\"b\"\\r\\n");
}
