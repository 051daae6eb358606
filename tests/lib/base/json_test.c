/* JSON strings: which bytes are valid text, and how they are escaped. Expected
 * values are from RFC 3629, RFC 4648 (section 10) and RFC 8259. */

#include "lib/base/json.h"
#include "lib/base/must.h"
#include "tests/support/test.h"

static const char *text_of(struct buf *b)
{
    static char text[256];
    must(b->size < sizeof text);
    memcpy(text, b->data, b->size);
    text[b->size] = '\0';
    buf_clear(b);
    return text;
}

/* Danger: a program that reads JSON lines gets an invalid one, and loses those
 * after it. */
TEST(json, only_well_formed_utf8_is_text)
{
    static const char *const good[] = {"",
                                       "a",
                                       "\xc2\x80",
                                       "\xe0\xa0\x80",
                                       "\xed\x9f\xbf",
                                       "\xef\xbf\xbf",
                                       "\xf0\x90\x80\x80",
                                       "\xf4\x8f\xbf\xbf",
                                       "caf\xc3\xa9 \xe2\x82\xac"};
    static const char *const bad[] = {"\x80",
                                      "\xc0\xaf",
                                      "\xc1\xbf",
                                      "\xc2",
                                      "\xe0\x9f\xbf",
                                      "\xed\xa0\x80",
                                      "\xe2\x82",
                                      "\xe2\x28\xa1",
                                      "\xf0\x8f\xbf\xbf",
                                      "\xf4\x90\x80\x80",
                                      "\xf5\x80\x80\x80",
                                      "\xff",
                                      "a\xe2\x82\xac\xe2"};
    for (size_t i = 0; i < count_of(good); i++) {
        EXPECT(utf8_is_valid(bytes_of(good[i])));
    }
    for (size_t i = 0; i < count_of(bad); i++) {
        EXPECT(!utf8_is_valid(bytes_of(bad[i])));
    }
}

TEST(json, what_would_end_a_string_is_escaped)
{
    struct buf b = {0};
    json_put_text(&b, bytes_of("a\"b\\c\nd\te\x7f/caf\xc3\xa9"));
    EXPECT_TEXT(text_of(&b), "\"a\\\"b\\\\c\\nd\\u0009e\\u007f/caf\xc3\xa9\"");
    json_put_text(&b, (struct bytes){(const uint8_t *)"\0", 1});
    EXPECT_TEXT(text_of(&b), "\"\\u0000\"");
    buf_fini(&b);
}

/* As Go's encoding/json, which etcdctl uses. */
TEST(json, each_byte_that_is_not_utf8_is_replaced)
{
    struct buf b = {0};
    json_put_text(&b, bytes_of("j\xfcr \xed\xa0\x80 \xc3\xa9\xe2\x82"));
    EXPECT_TEXT(text_of(&b),
                "\"j\\ufffdr \\ufffd\\ufffd\\ufffd \xc3\xa9\\ufffd\\ufffd\"");
    buf_fini(&b);
}

TEST(json, a_long_base64_text_has_no_seam)
{
    scoped_buf value = {0}, text = {0}, back = {0};
    for (size_t i = 0; i < ((size_t)3 << 20) + 1; i++) {
        buf_append_byte(&value, (uint8_t)(i % 251));
    }
    base64_put(&text, buf_bytes(&value));
    EXPECT_INT(base64_read(&back, buf_bytes(&text), NULL), ST_OK);
    EXPECT(bytes_equal(buf_bytes(&back), buf_bytes(&value)));
}

TEST(json, base64_is_that_of_the_rfc)
{
    static const char *const pairs[][2] = {{"", ""},
                                           {"f", "Zg=="},
                                           {"fo", "Zm8="},
                                           {"foo", "Zm9v"},
                                           {"foob", "Zm9vYg=="},
                                           {"fooba", "Zm9vYmE="},
                                           {"foobar", "Zm9vYmFy"},
                                           {"\xff\xfe\xfb", "//77"}};
    struct buf b = {0};
    for (size_t i = 0; i < count_of(pairs); i++) {
        base64_put(&b, bytes_of(pairs[i][0]));
        buf_append_byte(&b, '.');
        char wanted[32];
        (void)snprintf(wanted, sizeof wanted, "%s.", pairs[i][1]);
        EXPECT_TEXT(text_of(&b), wanted);
    }
    buf_fini(&b);
}
