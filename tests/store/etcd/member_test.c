/* Members as etcd stores them.  The escapes are those of RFC 8259, section 7;
 * unpaired surrogates are read as Go's encoding/json reads them. */

#include "store/etcd/member.h"
#include "tests/support/test.h"

#include <stdio.h>

static bool read_name(const char *escaped, struct etcd_member *ret)
{
    char json[100];
    (void)snprintf(json, sizeof json, "{\"name\":\"%s\"}", escaped);
    return etcd_member_read(bytes_of(json), ret);
}

TEST(member, escapes_in_a_name_are_decoded)
{
    static const char *const names[][2] = {
        {"\\b\\f\\n\\r\\t\\\"\\\\\\/", "\b\f\n\r\t\"\\/"},
        {"\\u003c\\u00E9\\u2028", "<\xc3\xa9\xe2\x80\xa8"},
        {"\\ud834\\udd1e", "\xf0\x9d\x84\x9e"},
        {"\\ud834\\u0041", "\xef\xbf\xbd\x41"},
        {"\\udd1e\\ud834", "\xef\xbf\xbd\xef\xbf\xbd"}};
    for (size_t i = 0; i < count_of(names); i++) {
        struct etcd_member m = {0};
        EXPECT(read_name(names[i][0], &m));
        EXPECT(bytes_equal(buf_bytes(&m.name), bytes_of(names[i][1])));
        etcd_member_fini(&m);
    }
}

TEST(member, an_incomplete_escape_is_refused)
{
    static const char *const names[] = {"\\", "\\u12", "\\ud834\\udd1"};
    for (size_t i = 0; i < count_of(names); i++) {
        struct etcd_member m = {0};
        EXPECT(!read_name(names[i], &m));
        etcd_member_fini(&m);
    }
}
