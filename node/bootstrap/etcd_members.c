/* Replays the membership changes of etcd's WAL, without the refused ones. */

#include "node/bootstrap/etcd_members.h"

#include <stdlib.h>

#include "lib/base/array.h"
#include "node/replica/members/membership.h"

static void set_text(struct buf *to, const struct buf *from)
{
    buf_clear(to);
    buf_append(to, buf_bytes(from));
}

static void copy_texts(struct etcd_member *to, const struct etcd_member *from)
{
    set_text(&to->name, &from->name);
    set_text(&to->peer_urls, &from->peer_urls);
    set_text(&to->client_urls, &from->client_urls);
}

static struct etcd_member *find(struct etcd_member *members, size_t count,
                                uint64_t id)
{
    for (size_t i = 0; i < count; i++) {
        if (members[i].id == id) {
            return &members[i];
        }
    }
    return NULL;
}

/* --- etcd's database --- */

static void on_member(void *arg, const struct etcd_member *m)
{
    struct etcd_stored_members *s = arg;
    array_grow(s->members, s->count, s->capacity);
    s->members[s->count] = (struct etcd_member){.id = m->id};
    copy_texts(&s->members[s->count++], m);
}

static void on_removed(void *arg, uint64_t id)
{
    struct etcd_stored_members *s = arg;
    array_grow(s->removed, s->removed_count, s->removed_capacity);
    s->removed[s->removed_count++] = id;
}

enum status etcd_stored_members_read(const struct etcd_db *db,
                                     struct etcd_stored_members *ret,
                                     struct fault *reterr)
{
    *ret = (struct etcd_stored_members){.index = db->info.index};
    const enum status st =
        etcd_db_members(db, (struct etcd_db_members){on_member, ret}, reterr);
    return st == ST_OK ? etcd_db_removed(
                             db, (struct etcd_db_ids){on_removed, ret}, reterr)
                       : st;
}

void etcd_stored_members_fini(struct etcd_stored_members *s)
{
    for (size_t i = 0; i < s->count; i++) {
        etcd_member_fini(&s->members[i]);
    }
    free(s->members);
    free(s->removed);
}

static bool was_removed(const struct etcd_stored_members *db, uint64_t id)
{
    for (size_t i = 0; i < db->removed_count; i++) {
        if (db->removed[i] == id) {
            return true;
        }
    }
    return false;
}

/* Whether the database has the result of this change. */
static bool is_stored(const struct etcd_stored_members *db,
                      const struct etcd_conf_change *c)
{
    const struct etcd_member *m = find(db->members, db->count, c->id);
    if (c->op == ETCD_CONF_REMOVE) {
        return was_removed(db, c->id);
    }
    return m != NULL && bytes_equal(buf_bytes(&m->peer_urls),
                                    buf_bytes(&c->member.peer_urls));
}

/* Returns the index up to which the database has the changes. etcd 3.4 records
 * its index only with a write to the keys, so the members can be newer. */
static uint64_t applied_index(struct etcd_log_members log,
                              const struct etcd_stored_members *db)
{
    uint64_t index = db->index;
    for (size_t i = 0; i < log.changes_count; i++) {
        const struct etcd_logged_change *c = &log.changes[i];
        if (c->at.index > index && is_stored(db, &c->conf)) {
            index = c->at.index;
        }
    }
    return index;
}

/* --- replaying the changes --- */

struct replay {
    const struct etcd_stored_members *db;
    uint64_t applied_index, self;
    struct etcd_member *members;
    size_t count;
};

/* The new member has the name and the URLs that the database has for it. */
static struct etcd_member *add_member(struct replay *r, uint64_t id)
{
    const struct etcd_member *stored = find(r->db->members, r->db->count, id);
    struct etcd_member *m = &r->members[r->count++];
    *m = (struct etcd_member){.id = id};
    if (stored != NULL) {
        copy_texts(m, stored);
    }
    return m;
}

/* etcd's checks of an addition or update (ValidateConfigurationChange). Later
 * versions can allow a second learner, but their database has an exact index,
 * so this check sees only a learner that was added just as etcd stopped. */
static bool is_valid(const struct replay *r, const struct etcd_conf_change *c)
{
    for (size_t i = 0; i < r->count; i++) {
        const struct etcd_member *m = &r->members[i];
        const bool is_second_learner =
            c->op == ETCD_CONF_ADD_LEARNER && m->is_learner;
        if (is_second_learner ||
            membership_share_a_url(buf_bytes(&m->peer_urls),
                                   buf_bytes(&c->member.peer_urls))) {
            return false;
        }
    }
    return true;
}

static void replay_addition(struct replay *r, struct etcd_member *m,
                            const struct etcd_logged_change *change)
{
    const struct etcd_conf_change *c = &change->conf;
    /* etcdctl 3.4 does not write a restore's members to the database. */
    const bool is_initial = change->at.term == ETCD_TERM_BEFORE_ELECTION;
    const bool was_accepted =
        change->at.index <= r->applied_index
            ? find(r->db->members, r->db->count, c->id) != NULL
            : is_valid(r, c);
    if (m == NULL && (is_initial || was_accepted || c->id == r->self)) {
        m = add_member(r, c->id);
    } else if (!is_initial) {
        return;
    }
    m->is_learner = c->op == ETCD_CONF_ADD_LEARNER;
    if (is_initial || m->peer_urls.size == 0) {
        set_text(&m->peer_urls, &c->member.peer_urls);
    }
    if (c->member.name.size > 0) {
        set_text(&m->name, &c->member.name);
    }
}

static void replay_update(const struct replay *r, struct etcd_member *m,
                          const struct etcd_logged_change *change)
{
    const struct etcd_member *stored =
        find(r->db->members, r->db->count, m->id);
    if (change->at.index <= r->applied_index && stored != NULL) {
        set_text(&m->peer_urls, &stored->peer_urls);
    } else if (is_valid(r, &change->conf)) {
        set_text(&m->peer_urls, &change->conf.member.peer_urls);
    }
}

static void replay_change(struct replay *r,
                          const struct etcd_logged_change *change)
{
    const struct etcd_conf_change *c = &change->conf;
    const bool has_urls = c->member.peer_urls.size > 0;
    const bool adds = c->op == ETCD_CONF_ADD || c->op == ETCD_CONF_ADD_LEARNER;
    struct etcd_member *m = find(r->members, r->count, c->id);
    if (adds && has_urls) {
        replay_addition(r, m, change);
    } else if (m == NULL) {
        return; /* etcd refuses every other change of an unknown member */
    } else if (c->op == ETCD_CONF_ADD) {
        m->is_learner = false; /* a promotion */
    } else if (c->op == ETCD_CONF_REMOVE) {
        etcd_member_fini(m);
        *m = r->members[--r->count];
    } else if (c->op == ETCD_CONF_UPDATE && has_urls) {
        replay_update(r, m, change);
    }
}

struct etcd_member *etcd_members_replay(struct etcd_log_members log,
                                        const struct etcd_stored_members *db,
                                        uint64_t self, size_t *ret_count)
{
    struct replay r = {.db = db,
                       .applied_index = applied_index(log, db),
                       .self = self,
                       .members =
                           xcalloc(log.first_count + log.changes_count + 1,
                                   sizeof *r.members)};
    for (size_t i = 0; i < log.first_count; i++) {
        add_member(&r, log.first[i].id)->is_learner = log.first[i].is_learner;
    }
    for (size_t i = 0; i < log.changes_count; i++) {
        replay_change(&r, &log.changes[i]);
    }
    *ret_count = r.count;
    return r.members;
}
