#include "node/snapshot/restore_members.h"

#include <stdlib.h>

#include "lib/base/must.h"
#include "lib/base/text.h"
#include "node/replica/members/membership.h"

#define DEFAULT_NAME    "default"
#define DEFAULT_CLUSTER "default=http://localhost:2380"

void restore_members_fini(struct restore_members *m)
{
    for (size_t i = 0; i < m->count; i++) {
        buf_fini(&m->found[i].name);
        buf_fini(&m->found[i].peer_urls);
    }
    buf_fini(&m->list);
}

static const char *text_of(const struct buf *b)
{
    return (const char *)b->data;
}

static void add_voter(struct restore_members *m, struct bytes name,
                      struct bytes peer_urls)
{
    if (name.size == 0 || m->count == count_of(m->found)) {
        return;
    }
    buf_append(&m->found[m->count].name, name);
    buf_append_byte(&m->found[m->count].name, '\0');
    buf_append(&m->found[m->count].peer_urls, peer_urls);
    buf_append_byte(&m->found[m->count].peer_urls, '\0');
    m->count++;
}

enum status restore_members_of_record(struct restore_members *m,
                                      struct bytes record, struct fault *reterr)
{
    struct membership *all = xcalloc(1, sizeof *all);
    const enum status st =
        record.size == 0 || membership_read(record, all) == ST_OK
            ? ST_OK
            : fault_set(reterr, ST_CORRUPT,
                        "the snapshot's member list cannot be read: list the "
                        "new cluster's members with --initial-cluster");
    for (size_t i = 0; st == ST_OK && i < all->count; i++) {
        const struct membership_member *one = &all->members[i];
        if (!membership_is_learner(all, one->id) &&
            !membership_was_removed(all, one->id)) {
            add_voter(m, bytes_of(one->name), bytes_of(one->peer_urls));
        }
    }
    free(all);
    return st;
}

static void on_member(void *arg, const struct etcd_member *one)
{
    if (!one->is_learner) {
        add_voter(arg, buf_bytes(&one->name), buf_bytes(&one->peer_urls));
    }
}

enum status restore_members_of_db(struct restore_members *m,
                                  const struct etcd_db *db,
                                  struct fault *reterr)
{
    return etcd_db_members(db, (struct etcd_db_members){on_member, m}, reterr);
}

static void write_list(struct restore_members *m)
{
    for (size_t i = 0; i < m->count; i++) {
        for (const char *at = text_of(&m->found[i].peer_urls); *at != '\0';) {
            const size_t size = strcspn(at, ",");
            buf_printf(&m->list, "%s%s=%.*s", m->list.size > 0 ? "," : "",
                       text_of(&m->found[i].name), (int)size, at);
            at += size + (at[size] == ',');
        }
    }
    buf_append_byte(&m->list, '\0');
}

/* Returns a name that two members share, or NULL. A "name=url" list would merge
 * them into one member with several URLs. */
static const char *repeated_name(const struct restore_members *m)
{
    for (size_t i = 0; i < m->count; i++) {
        for (size_t k = 0; k < i; k++) {
            if (strcmp(text_of(&m->found[i].name),
                       text_of(&m->found[k].name)) == 0) {
                return text_of(&m->found[i].name);
            }
        }
    }
    return NULL;
}

static bool is_selected(const struct restore_members *m, size_t i,
                        const struct restore_options *o)
{
    if (o->name != NULL) {
        return strcmp(o->name, text_of(&m->found[i].name)) == 0;
    }
    return o->peer_urls != NULL ? membership_share_a_url(
                                      bytes_of(o->peer_urls),
                                      bytes_of(text_of(&m->found[i].peer_urls)))
                                : m->count == 1;
}

enum status restore_members_choose(struct restore_members *m,
                                   const struct restore_options *o,
                                   struct fault *reterr)
{
    m->name = o->name != NULL ? o->name : DEFAULT_NAME;
    m->cluster = o->initial_cluster;
    if (m->cluster != NULL) {
        return ST_OK;
    }
    write_list(m);
    for (size_t i = 0; i < m->count; i++) {
        if (is_selected(m, i, o)) {
            m->name = text_of(&m->found[i].name);
            m->cluster = text_of(&m->list);
            return repeated_name(m) == NULL
                       ? ST_OK
                       : fault_set(reterr, ST_INVALID,
                                   "several members in the snapshot are named "
                                   "'%s': list the new cluster's members with "
                                   "--initial-cluster",
                                   repeated_name(m));
        }
    }
    m->cluster = DEFAULT_CLUSTER;
    return strcmp(m->name, DEFAULT_NAME) == 0
               ? ST_OK
               : fault_set(reterr, ST_INVALID,
                           "the snapshot has no voting member '%s': list the "
                           "new cluster's members with --initial-cluster, or "
                           "set --name to one of '%s'",
                           m->name, text_of(&m->list));
}
