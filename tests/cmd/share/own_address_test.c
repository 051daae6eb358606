#include "cmd/share/command/own_address.h"

#include <stdio.h>

#include "lib/base/must.h"
#include "lib/base/text.h"
#include "tests/support/test.h"

/* Returns the number of the line that loses the address, or 0. */
static size_t lost_line(const char *address, const char *old, const char *now)
{
    struct subnet parsed;
    struct address_line line;
    must(subnet_parse(address, &parsed));
    return own_address_is_lost(&parsed, old, now, &line) ? line.number : 0;
}

TEST(own_address, it_is_lost_unless_it_follows_the_same_words)
{
    const char *a = "10.0.0.2";
    EXPECT_INT(lost_line(a, "peer 10.0.0.1\nsource 10.0.0.2\n",
                         "peer 10.0.0.2\nsource 10.0.0.1\n"),
               2);
    EXPECT_INT(
        lost_line(a, "from 10.0.0.2 to 10.0.0.1", "from 10.0.0.1 to 10.0.0.2"),
        1);
    EXPECT_INT(lost_line(a, "listen=10.0.0.2:80;", ""), 1);
    EXPECT_INT(lost_line(a, "bind 10.0.0.2", "bind 10.0.0.20"), 1);
    EXPECT_INT(lost_line(a, "bind 10.0.0.2", "# bind 10.0.0.2"), 1);
    EXPECT_INT(lost_line(a, "server 10.0.0.2", "x\n\tserver  10.0.0.2 backup"),
               0);
    EXPECT_INT(lost_line(a, "a 10.0.0.21 110.0.0.2 1.10.0.0.2", ""), 0);
    EXPECT_INT(lost_line(a, "# 10.0.0.2\n ; 10.0.0.2\nx # 10.0.0.2", ""), 0);
}

TEST(own_address, ipv6_has_many_spellings)
{
    const char *a = "2001:db8::2";
    EXPECT_INT(lost_line(a, "listen [2001:DB8:0::2]:80", "listen [::]:80"), 1);
    EXPECT_INT(lost_line(a, "bind:2001:db8::2/64", ""), 1);
    EXPECT_INT(lost_line(a, "bind 2001:db8::2", "bind 2001:0db8::0002"), 0);
    EXPECT_INT(lost_line(a, "bind 2001:db8::2a 2001:db8::2:1", ""), 0);
}

TEST(own_address, loopback_and_floating_ones_do_not_count)
{
    static const struct {
        const char *interface, *address;
        bool counts, is_unfit, is_default_source;
    } table[] = {
        {"lo", "127.0.0.1/8", .counts = false},
        {"lo", "192.0.2.1/32", .counts = false},
        {"eth0", "10.0.0.2/24", .counts = true},
        {"eth0", "10.0.0.100/24", .counts = false},
        {"eth0", "10.5.0.100/32", .counts = false},
        {"eth0", "10.6.0.2/24", .counts = true},
        {"eth0", "192.0.2.2/32", .counts = true, .is_default_source = true},
        {"wg0", "10.7.0.2/32", .counts = true},
        {"eth0", "2001:db8::100/128", .counts = false},
        {"eth0", "2001:db8::101/64", .counts = false, .is_unfit = true},
        {"eth0", "2001:db8::2/64", .counts = true},
        {"eth0", "fe80::2/64", .counts = true, .is_unfit = true}};
    struct interface_address all[count_of(table)] = {};
    for (size_t i = 0; i < count_of(table); i++) {
        struct interface_address *a = &all[i];
        const char *text = table[i].address;
        must(subnet_parse(text, &a->subnet));
        (void)snprintf(a->interface, sizeof a->interface, "%s",
                       table[i].interface);
        (void)snprintf(a->text, sizeof a->text, "%.*s", (int)strcspn(text, "/"),
                       text);
        a->is_loopback = ip_is_loopback(a->text);
        a->is_unfit = table[i].is_unfit;
        a->is_default_source = table[i].is_default_source;
    }
    for (size_t i = 0; i < count_of(table); i++) {
        EXPECT_TEXT(own_address_counts(all, count_of(all), i) ? all[i].text
                                                              : "",
                    table[i].counts ? all[i].text : "");
    }
}
