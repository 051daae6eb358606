/* Adds and removes the cluster's witness, and lists the members' keys for it.
 */

#include <inttypes.h>
#include <stdio.h>

#include "admin/enroll/agent.h"
#include "lib/base/text.h"
#include "node/witness/call.h"

/* `ret` has the learners too, so that the witness knows them before they vote.
 * A member without a machine record is left out. */
static enum status list_keys(struct agent *a, struct witness_members *ret)
{
    scoped_buf ids = {0}, record = {0};
    struct registry_status before, after;
    enum status st = registry_barrier(a->registry);
    if (st == ST_OK) {
        st = registry_status(a->registry, &before);
    }
    if (st != ST_OK) {
        return st;
    }
    *ret = (struct witness_members){.version = before.applied};
    st = registry_list_members(a->registry, &ids);
    registry_each (id, &ids) {
        struct registry_member member;
        char pin[PKI_HASH_SIZE];
        enum status found =
            registry_get(a->registry, RECORD_MACHINE, id, &record, NULL);
        if (found == ST_OK) {
            found = machine_own_member(a, id, &record, &member);
        }
        if (found == ST_OK) {
            witness_pin(fields_get(&record, "key"), pin);
            (void)witness_members_add(ret, member.id, pin);
        } else if (found != ST_NOT_FOUND) {
            return found;
        }
    }
    if (st == ST_OK) {
        st = registry_status(a->registry, &after);
    }
    /* The list must be the one that the cluster had at its version. */
    return st == ST_OK && after.version != before.version ? ST_BUSY : st;
}

enum status witness_publish_keys(struct agent *a)
{
    struct witness_members members;
    const enum status st = list_keys(a, &members);
    return st == ST_OK ? registry_set_witness_members(a->registry, &members)
                       : st;
}

static enum status check_voters(struct agent *a,
                                const struct witness_members *known,
                                struct fault *reterr)
{
    const struct registry_member *all;
    size_t count, voters = 0;
    const enum status st = registry_members(a->registry, &all, &count);
    for (size_t i = 0; i < count; i++) {
        bool has_key = false;
        for (size_t k = 0; k < known->count; k++) {
            has_key |= known->all[k].id == all[i].id;
        }
        if (!all[i].is_learner && !has_key) {
            return fault_set(reterr, ST_INVALID,
                             "member %" PRIx64 " was not set up with 'keelfs "
                             "init' or 'keelfs join', so a witness could not "
                             "recognize it",
                             all[i].id);
        }
        voters += !all[i].is_learner;
    }
    if (st != ST_OK || voters == 2) {
        return st;
    }
    return fault_set(reterr, ST_INVALID,
                     "a witness is for a cluster of two voting members, and "
                     "this one has %zu: %s",
                     voters,
                     voters < 2 ? "let the second member join first"
                                : "it already survives the loss of one");
}

static void name_previous(const struct membership_witness *w, struct buf *to)
{
    fields_set(to, "previous-address", w->address);
    fields_set(to, "previous-key", w->key);
}

/* Makes the witness serve this cluster, or checks that it still does. */
static enum status introduce(struct agent *a, struct operation *op,
                             bool is_enrolled)
{
    char key_file[PATH_MAX];
    struct witness_message m = {.type = is_enrolled ? WITNESS_MEMBERS
                                                    : WITNESS_ENROLL};
    (void)snprintf(m.text, sizeof m.text, "%s",
                   fields_get(&op->request, "secret"));
    enum status st = list_keys(a, &m.members);
    if (st == ST_OK && !is_enrolled) {
        st = check_voters(a, &m.members, &op->why);
    }
    if (st != ST_OK) {
        return st;
    }
    const struct witness_target to = {
        .address = fields_get(&op->request, "address"),
        .key = fields_get(&op->request, "key"),
        .key_file = path_join(a->dir, PKI_KEY, key_file),
        .timeout_ms = 5000};
    struct fault why;
    st = witness_tell(&to, &m, &why);
    return st == ST_OK ? ST_OK
                       : fault_set(&op->why, ST_INVALID, "%s%s", why.text,
                                   st == ST_IO ? "; check that it runs, and "
                                                 "that its port is open"
                                               : "");
}

enum status operation_witness_add(struct agent *a, struct operation *op)
{
    const char *address = fields_get(&op->request, "address");
    const char *key = fields_get(&op->request, "key");
    struct registry_status now;
    uint64_t id = 0;
    /* The ID is the start of the pin, so a repeated request has the same. */
    if (strlen(key) != PKI_HASH_SIZE - 1 ||
        !text_number((struct bytes){(const uint8_t *)key, 16}, 16, UINT64_MAX,
                     &id) ||
        strlen(address) > MEMBERSHIP_WITNESS_TEXT_MAX) {
        return fault_set(&op->why, ST_INVALID,
                         "the witness's address or token is malformed");
    }
    enum status st = registry_status(a->registry, &now);
    const bool is_same = strcmp(now.witness.key, key) == 0;
    if (st == ST_OK) {
        st = introduce(a, op, is_same);
    }
    if (st == ST_OK &&
        (!is_same || strcmp(now.witness.address, address) != 0)) {
        st = registry_change_witness(a->registry, ADMIN_MEMBER_SET_WITNESS, id,
                                     address, key);
    }
    if (st == ST_OLD_MEMBER) {
        return fault_set(&op->why, ST_INVALID,
                         "a member runs a release without witnesses, or is not "
                         "connected: upgrade and start both members, then "
                         "repeat this command");
    }
    if (st == ST_INVALID && op->why.text[0] == '\0') {
        return fault_set(&op->why, st,
                         "the cluster cannot use a witness now: check that it "
                         "has exactly two voting members");
    }
    if (!is_same) {
        name_previous(&now.witness, &op->response);
    }
    return st;
}

enum status operation_witness_remove(struct agent *a, struct operation *op)
{
    struct registry_status now;
    enum status st = registry_status(a->registry, &now);
    if (st == ST_OK && now.witness.id != 0) {
        st = registry_change_witness(a->registry, ADMIN_MEMBER_REMOVE_WITNESS,
                                     now.witness.id, "", "");
    }
    if (st == ST_UNHEALTHY) {
        return fault_set(&op->why, ST_INVALID,
                         "one member works alone, and would stop without the "
                         "witness: start the other member first, or remove it "
                         "with 'keelfs machine remove'");
    }
    name_previous(&now.witness, &op->response);
    return st;
}
