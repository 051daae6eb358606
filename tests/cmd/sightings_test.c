/* The sightings that members exchange, on a virtual clock. */

#include <stdio.h>

#include "admin/enroll/sightings.h"
#include "lib/base/time_units.h"
#include "tests/support/test.h"

#define ID       "0123456789ab"
#define AT(s)    ((1000 + (s)) * SECOND_NS)
#define ORIGINAL 1
#define COPY     2

static enum rival call(struct sightings *s, uint64_t site, int64_t uptime_ms,
                       int64_t now_ns)
{
    const struct pulse p = {
        .site = site, .uptime_ms = uptime_ms, .version = "0.11.0"};
    return sightings_note(s, ID, &p, now_ns);
}

static void call_from_many(struct sightings *s, size_t count, int64_t now_ns)
{
    for (size_t i = 0; i < count; i++) {
        char id[32];
        (void)snprintf(id, sizeof id, "%012zx", i);
        (void)sightings_note(s, id, &(struct pulse){.site = 1}, now_ns);
    }
}

static void check_version(void *arg, const char *id, const char *version)
{
    (void)arg;
    EXPECT_TEXT(id, ID);
    EXPECT_TEXT(version, "0.11.0");
}

/* Returns the size of the message. */
static size_t relay(struct sightings *from, struct sightings *to,
                    bool is_to_leader, int64_t now_ns)
{
    scoped_buf news = {0};
    sightings_take_news(from, now_ns, &news);
    const struct sightings_message m = {.news = buf_bytes(&news),
                                        .is_forwarded = is_to_leader,
                                        .on_version = check_version};
    sightings_merge(to, &m, now_ns);
    return news.size;
}

TEST(sightings, the_leader_forwards_both_sites_and_a_follower_none)
{
    struct sightings *a = sightings_new(), *b = sightings_new();
    struct sightings *leader = sightings_new();
    EXPECT_INT(call(a, ORIGINAL, 60000, AT(0)), RIVAL_NONE);
    EXPECT_INT(call(b, COPY, 0, AT(0)), RIVAL_NONE);
    (void)relay(a, leader, true, AT(1));
    (void)relay(b, leader, true, AT(1));
    (void)relay(leader, b, false, AT(2));
    EXPECT_INT(relay(b, leader, true, AT(3)), 0);
    EXPECT_INT(call(b, COPY, 3000, AT(3)), RIVAL_OLDER);
    EXPECT_INT(call(leader, ORIGINAL, 63000, AT(3)), RIVAL_NEWER);
    /* Forwarding has not prolonged the original's 3 + 5 seconds. */
    EXPECT_INT(call(b, COPY, 8000, AT(8)), RIVAL_NONE);
    sightings_free(a);
    sightings_free(b);
    sightings_free(leader);
}

TEST(sightings, further_copies_and_commands_do_not_hide_the_original)
{
    struct sightings *s = sightings_new();
    (void)call(s, ORIGINAL, 60000, AT(0));
    for (uint64_t site = COPY; site < COPY + 5; site++) {
        EXPECT_INT(call(s, site, site % 2 ? SIGHTINGS_NO_MOUNT : 0, AT(1)),
                   RIVAL_OLDER);
    }
    EXPECT_INT(call(s, ORIGINAL, SIGHTINGS_NO_MOUNT, AT(2)), RIVAL_NEWER);
    sightings_free(s);
}

TEST(sightings, a_machine_causes_one_record_however_often_it_calls)
{
    struct sightings *a = sightings_new(), *b = sightings_new();
    for (uint64_t site = 1; site < 3000; site++) {
        (void)call(a, site, 0, AT(0));
    }
    const size_t size = relay(a, b, false, AT(1));
    EXPECT(size > 0 && size < 64);
    EXPECT_INT(relay(a, b, false, AT(2)), 0);
    sightings_free(a);
    sightings_free(b);
}

TEST(sightings, a_large_fleet_is_relayed_in_small_messages)
{
    struct sightings *a = sightings_new(), *b = sightings_new();
    call_from_many(a, 10000, AT(0));
    for (size_t size; (size = relay(a, b, false, AT(1))) > 0;) {
        EXPECT(size < 66000);
    }
    EXPECT_INT(sightings_count(b), 10000);
    EXPECT_INT(sightings_interval_s(b), 30);
    sightings_free(a);
    sightings_free(b);
}

TEST(sightings, stopped_machines_do_not_lengthen_the_interval)
{
    struct sightings *s = sightings_new();
    call_from_many(s, 150, AT(0));
    EXPECT_INT(sightings_interval_s(s), 15);
    call_from_many(s, 4, AT(15));
    sightings_expire(s, AT(20));
    EXPECT_INT(sightings_count(s), 4);
    EXPECT_INT(sightings_interval_s(s), 3);
    sightings_free(s);
}
