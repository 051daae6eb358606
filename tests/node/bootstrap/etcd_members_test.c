/* The members that a migration finds in etcd's files. Which changes etcd
 * refuses is decided by its ValidateConfigurationChange(). */

#include "node/bootstrap/etcd_members.h"

#include <stdlib.h>

#include "lib/base/text.h"
#include "tests/support/test.h"

#define SELF 1

/* Entry 10 is the first change. The Raft snapshot has the members 1 and 2. */
struct files {
    struct etcd_logged_change changes[8];
    size_t changes_count;
    struct etcd_member stored[4];
    uint64_t removed[2];
    struct etcd_stored_members db;
};

static void log_change(struct files *f, enum etcd_conf_op op, uint64_t id,
                       const char *urls)
{
    struct etcd_logged_change *c = &f->changes[f->changes_count];
    c->at = (struct etcd_position){2, 10 + f->changes_count++};
    c->conf = (struct etcd_conf_change){.op = op, .id = id};
    buf_puts(&c->conf.member.peer_urls, urls);
}

static void store_member(struct files *f, uint64_t id, const char *urls)
{
    struct etcd_member *m = &f->stored[f->db.count++];
    m->id = id;
    buf_puts(&m->peer_urls, urls);
}

static void store_both(struct files *f)
{
    store_member(f, 1, "a");
    store_member(f, 2, "b");
}

static void expect_at(struct files *f, uint64_t index, const char *expected)
{
    static const struct etcd_member first[] = {{.id = 1}, {.id = 2}};
    const struct etcd_log_members log = {first, count_of(first), f->changes,
                                         f->changes_count};
    scoped_buf text = {0};
    size_t count;
    f->db.index = index;
    f->db.members = f->stored;
    f->db.removed = f->removed;
    struct etcd_member *m = etcd_members_replay(log, &f->db, SELF, &count);
    for (size_t i = 0; i < count; i++) {
        buf_printf(&text, "%s%d=", i > 0 ? " " : "", (int)m[i].id);
        buf_append(&text, buf_bytes(&m[i].peer_urls));
        buf_puts(&text, m[i].is_learner ? "(learner)" : "");
        etcd_member_fini(&m[i]);
    }
    free(m);
    buf_append_byte(&text, 0);
    EXPECT_TEXT((const char *)text.data, expected);
}

static void end(struct files *f)
{
    for (size_t i = 0; i < f->changes_count; i++) {
        etcd_member_fini(&f->changes[i].conf.member);
    }
    for (size_t i = 0; i < f->db.count; i++) {
        etcd_member_fini(&f->stored[i]);
    }
}

/* The result must not depend on the index that the database has recorded. */
static void expect_members(struct files *f, const char *expected)
{
    expect_at(f, 9, expected);
    expect_at(f, 99, expected);
    end(f);
}

TEST(etcd_members, a_url_in_use_is_refused)
{
    struct files f = {0};
    store_both(&f);
    log_change(&f, ETCD_CONF_ADD, 3, "c,b");
    log_change(&f, ETCD_CONF_UPDATE, 2, "a");
    expect_members(&f, "1=a 2=b");
}

TEST(etcd_members, a_change_of_an_unknown_member_is_refused)
{
    struct files f = {0};
    store_both(&f);
    log_change(&f, ETCD_CONF_ADD, 3, ""); /* a promotion */
    log_change(&f, ETCD_CONF_UPDATE, 4, "d");
    log_change(&f, ETCD_CONF_REMOVE, 5, "");
    expect_members(&f, "1=a 2=b");
}

TEST(etcd_members, a_refused_addition_stays_refused_when_its_url_becomes_free)
{
    struct files f = {.removed = {2}, .db.removed_count = 1};
    store_member(&f, 1, "a");
    log_change(&f, ETCD_CONF_ADD, 3, "b");
    log_change(&f, ETCD_CONF_REMOVE, 2, "");
    expect_at(&f, 9, "1=a");
    store_member(&f, 4, "b");
    log_change(&f, ETCD_CONF_ADD, 4, "b");
    expect_members(&f, "1=a 4=b");
}

TEST(etcd_members, a_learner_is_not_added_twice)
{
    struct files f = {0};
    store_both(&f);
    store_member(&f, 3, "c");
    log_change(&f, ETCD_CONF_ADD_LEARNER, 3, "c");
    log_change(&f, ETCD_CONF_ADD, 3, "c");
    log_change(&f, ETCD_CONF_ADD_LEARNER, 4, "d");
    expect_members(&f, "1=a 2=b 3=c(learner)");
}

TEST(etcd_members, valid_changes_count_before_the_database_has_them)
{
    struct files f = {0};
    store_both(&f);
    log_change(&f, ETCD_CONF_UPDATE, 2, "x");
    log_change(&f, ETCD_CONF_ADD_LEARNER, 3, "b");
    log_change(&f, ETCD_CONF_ADD, 3, "");
    log_change(&f, ETCD_CONF_ADD_LEARNER, 4, "d");
    expect_at(&f, 9, "1=a 2=x 3=b 4=d(learner)");
    end(&f);
}

TEST(etcd_members, a_restore_replaces_the_members_of_the_database)
{
    struct files f = {0};
    store_member(&f, 1, "old");
    store_member(&f, 7, "b");
    log_change(&f, ETCD_CONF_ADD, 1, "a");
    log_change(&f, ETCD_CONF_ADD, 2, "b");
    f.changes[0].at.term = f.changes[1].at.term = ETCD_TERM_BEFORE_ELECTION;
    expect_members(&f, "1=a 2=b");
}
