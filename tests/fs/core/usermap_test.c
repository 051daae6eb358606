/* The file of usermap=. */

#include <string.h>

#include "fs/core/access/usermap.h"
#include "tests/support/test.h"

static bool uid_of(const char *name, uint32_t *ret)
{
    *ret = 33;
    return strcmp(name, "www") == 0;
}

static const char *found(const struct fs_usermap *m, uint32_t uid)
{
    static char text[300];
    struct bytes name;
    if (!fs_usermap_find(m, uid, &name)) {
        return "(no line)";
    }
    (void)snprintf(text, sizeof text, "<%.*s>", (int)name.size,
                   name.size > 0 ? (const char *)name.data : "");
    return text;
}

static enum status parse(const char *text, struct fs_usermap *ret,
                         struct fault *fault)
{
    return fs_usermap_parse(bytes_of(text), uid_of, ret, fault);
}

TEST(usermap, the_first_matching_line_applies)
{
    struct fs_usermap m;
    struct fault fault;
    EXPECT_INT(parse("# who is who\n\n* guest\n  www\tweb  \n1007 deploy\r\n"
                     "33 other\n12 -\n* late",
                     &m, &fault),
               ST_OK);
    EXPECT_TEXT(found(&m, 33), "<web>");
    EXPECT_TEXT(found(&m, 1007), "<deploy>");
    EXPECT_TEXT(found(&m, 12), "<>"); /* no store user */
    EXPECT_TEXT(found(&m, 0), "<guest>");
    fs_usermap_fini(&m);
    EXPECT_INT(parse("", &m, &fault), ST_OK);
    EXPECT_TEXT(found(&m, 0), "(no line)");
    fs_usermap_fini(&m);
}

/* A typo must not map a local user to the wrong store user. */
TEST(usermap, malformed_lines_are_refused)
{
    static const char *const bad[] = {
        "www",     "www web more", "nobody-here web",  "-1 web",
        "12x web", "4294967295 w", "99999999999999 w", "www web\n1007",
    };
    struct fs_usermap m;
    struct fault fault;
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        if (parse(bad[i], &m, &fault) != ST_INVALID) {
            fail_msg("'%s' was taken", bad[i]);
        }
        EXPECT_INT(m.lines_count, 0);
    }
    EXPECT(strstr(fault.text, "line 2, '1007'") != NULL);
    EXPECT_INT(fs_usermap_parse((struct bytes){(const uint8_t *)"1 a\0b", 5},
                                uid_of, &m, &fault),
               ST_INVALID);
}

TEST(usermap, line_ends_and_a_byte_order_mark_change_nothing)
{
    static const char *const texts[] = {"\xef\xbb\xbfwww web\r\n",
                                        "\xef\xbb\xbf# users\nwww web",
                                        "# users\rwww web\r"};
    struct fs_usermap m;
    struct fault fault;
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        EXPECT_INT(parse(texts[i], &m, &fault), ST_OK);
        EXPECT_TEXT(found(&m, 33), "<web>");
        fs_usermap_fini(&m);
    }
    EXPECT_INT(parse("\xff\xfew", &m, &fault), ST_INVALID);
    EXPECT(strstr(fault.text, "UTF-16") != NULL);
    EXPECT_INT(parse("\r\nwww web\xc2\xa0\r\n", &m, &fault), ST_INVALID);
    EXPECT(strstr(fault.text, "line 2") != NULL);
    EXPECT(strstr(fault.text, "no-break space") != NULL);
}
