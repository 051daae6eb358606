/* Membership changes that could cost the quorum are refused, as by etcd's
 * strict reconfiguration check. */

#include <stdlib.h>

#include "node/replica/replica_internal.h"
#include "tests/support/test.h"

/* Members 1 to `members` vote, and 1 leads. The other fields count those that
 * are started and connected. */
struct group {
    size_t members, started, connected;
};

static int64_t connected_ms(void *arg, uint64_t member)
{
    return member <= ((const struct group *)arg)->connected ? 6000 : -1;
}

static enum status judge(struct group *g, const struct membership_change *c)
{
    struct replica *r = xcalloc(1, sizeof *r);
    r->membership = xcalloc(1, sizeof *r->membership);
    r->options = (struct replica_options){.member_id = 1,
                                          .strict = true,
                                          .learners_max = 9,
                                          .connected_ms = connected_ms,
                                          .host = g};
    uint64_t voters[9];
    for (size_t i = 0; i < g->members; i++) {
        char url[32];
        (void)snprintf(url, sizeof url, "http://m:%zu", i + 1);
        struct membership_member m = {.id = i + 1, .started = i < g->started};
        (void)snprintf(m.peer_urls, sizeof m.peer_urls, "%s", url);
        EXPECT(membership_add_first(r->membership, &m));
        voters[i] = i + 1;
    }
    const struct raft_conf_state conf = {.voters = voters,
                                         .voters_count = g->members};
    membership_conf_set(&r->membership->conf, &conf);
    const enum status st = replica_judge(r, c, 1);
    free(r->membership);
    free(r);
    return st;
}

/* Danger: adding a member is refused with one of four down, although three are
 * a quorum of five; or it is allowed with one of three down, and the quorum is
 * lost if the new member never starts. In etcd, the started members must be a
 * quorum of the new size when a voter is added, and the connected members when
 * any member is added. */
TEST(judge, adding_needs_a_quorum_of_the_new_size)
{
    static const struct {
        struct group group;
        enum status voter, learner;
    } cases[] = {
        {{1, 1, 1}, ST_OK, ST_OK},
        {{2, 2, 2}, ST_OK, ST_OK},
        {{2, 2, 1}, ST_UNHEALTHY, ST_UNHEALTHY},
        {{3, 3, 3}, ST_OK, ST_OK},
        {{3, 3, 2}, ST_UNHEALTHY, ST_UNHEALTHY},
        {{3, 2, 3}, ST_NOT_ENOUGH_STARTED, ST_OK},
        {{4, 4, 4}, ST_OK, ST_OK},
        {{4, 4, 3}, ST_OK, ST_OK},
        {{4, 4, 2}, ST_UNHEALTHY, ST_UNHEALTHY},
        {{5, 5, 4}, ST_OK, ST_OK},
        {{5, 5, 3}, ST_UNHEALTHY, ST_UNHEALTHY},
        {{5, 3, 5}, ST_NOT_ENOUGH_STARTED, ST_OK},
    };
    for (size_t i = 0; i < count_of(cases); i++) {
        struct group g = cases[i].group;
        struct membership_change c = {.op = MEMBERSHIP_ADD,
                                      .id = 10,
                                      .peer_urls = bytes_of("http://new:1")};
        EXPECT_INT(judge(&g, &c), cases[i].voter);
        c.is_learner = true;
        EXPECT_INT(judge(&g, &c), cases[i].learner);
    }
}
