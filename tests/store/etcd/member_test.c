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

TEST(member, every_id_and_every_byte_of_a_name_is_read_back)
{
    static const uint64_t ids[] = {0, INT64_MAX, UINT64_C(1) << 63,
                                   UINT64_MAX - 1, UINT64_MAX};
    for (size_t i = 0; i < count_of(ids); i++) {
        struct etcd_member m = {.id = ids[i], .is_learner = i % 2}, got = {0};
        struct buf json = {0};
        for (unsigned byte = 0; byte < 256; byte++) {
            buf_append_byte(&m.name, (uint8_t)byte);
        }
        buf_append(&m.peer_urls, bytes_of("http://a:1,http://b:2"));
        etcd_member_write(&json, &m);
        EXPECT(etcd_member_read(buf_bytes(&json), &got));
        EXPECT(got.id == m.id && got.is_learner == m.is_learner);
        EXPECT(bytes_equal(buf_bytes(&got.name), buf_bytes(&m.name)));
        EXPECT(bytes_equal(buf_bytes(&got.peer_urls), buf_bytes(&m.peer_urls)));
        etcd_member_fini(&got);
        etcd_member_fini(&m);
        buf_fini(&json);
    }
}

TEST(member, a_promotion_has_null_urls_and_an_unknown_field)
{
    static const char json[] =
        "{\"id\":10276657743932975437,\"peerURLs\":null,\"isPromote\":true}";
    struct etcd_member m = {0};
    EXPECT(etcd_member_read(bytes_of(json), &m));
    EXPECT(m.id == UINT64_C(0x8e9e05c52164694d) && m.peer_urls.size == 0);
    etcd_member_fini(&m);
}

TEST(member, a_value_of_the_wrong_type_is_refused)
{
    static const char *const texts[] = {"",
                                        "[]",
                                        "{\"id\":1",
                                        "{\"id\":-1}",
                                        "{\"id\":1.5}",
                                        "{\"id\":\"1\"}",
                                        "{\"id\":null}",
                                        "{\"name\":null}",
                                        "{\"peerURLs\":\"a\"}",
                                        "{\"clientURLs\":[1]}"};
    for (size_t i = 0; i < count_of(texts); i++) {
        struct etcd_member m = {0};
        EXPECT(!etcd_member_read(bytes_of(texts[i]), &m));
        etcd_member_fini(&m);
    }
}
