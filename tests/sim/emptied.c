/* A member that starts with an empty disk and its old flags, before the members
 * that could tell it so, and beside one that lags.
 *
 * Its real disk comes back at its next start, as if it had not been mounted, so
 * that the run can end with all members. */

#include <stdio.h>

#include "lib/base/hmap.h"
#include "lib/base/must.h"
#include "node/peer/admission.h"
#include "tests/sim/internal.h"

/* --- the IDs of data directories, as node/peer/links.c uses them --- */

void emptied_init_directory(struct member *m)
{
    m->directories = (struct directories){
        .own = hash_u64(member_number(m) ^ (m->life << 32)) | 1};
}

static uint64_t presented(void *arg, uint64_t member)
{
    const struct member *m = arg;
    return network_connected_ms(arg, member) >= 0
               ? network_member(m->sim, member)->directories.own
               : 0;
}

void emptied_record_others(struct member *m)
{
    m->directories.member_id = m->id;
    directories_update(&m->directories, replica_membership(m->replica),
                       presented, m);
}

bool emptied_admits(struct member *m, const struct member *from,
                    struct peer_directories given,
                    const struct raft_message *message)
{
    if (!m->up || m->paused) {
        return true; /* it takes no notice anyway */
    }
    m->directories.member_id = m->id;
    enum admission verdict =
        admission_check(m->replica, &m->directories, from->id, given);
    if (verdict == ADMISSION_GRANTED &&
        admission_is_contradicted_by(m->replica, &m->directories, message)) {
        verdict = ADMISSION_CONTRADICTED;
    }
    if (verdict == ADMISSION_GRANTED || verdict == ADMISSION_UNDECIDED) {
        return verdict == ADMISSION_GRANTED;
    }
    sim_count(m->sim, SIM_FAULT_EMPTIED_REFUSED);
    if (verdict != ADMISSION_PEER_EMPTIED && m->real_disk == NULL) {
        sim_fail(m->sim, "member %u is refused with its own data directory",
                 member_number(m));
    }
    return false;
}

/* --- the fault --- */

static void aside_name(const struct member *m, char to[320])
{
    (void)snprintf(to, 320, "%s-real", m->directory);
}

void emptied_exchange_disk(struct member *m, struct disk_sim *take)
{
    char aside[320];
    aside_name(m, aside);
    must(rename(m->directory, aside) == 0);
    m->real_disk = m->disk_sim;
    m->real_losses = m->losses;
    m->real_directories = m->directories;
    m->real_shown = m->shown;
    m->disk_sim = take;
    m->losses = disk_sim_losses(take);
    m->shown = 0;
}

static void take_disk_away(struct member *m)
{
    emptied_exchange_disk(m, disk_sim_new(prng_next(&m->sim->machine_prng)));
    emptied_init_directory(m);
    sim_count(m->sim, SIM_FAULT_DISK_EMPTIED);
    sim_note(m->sim, "%u has an empty disk", member_number(m));
}

void emptied_put_back(struct member *m)
{
    char aside[320];
    if (m->real_disk == NULL) {
        return;
    }
    if (m->up) {
        member_stop(m);
    }
    aside_name(m, aside);
    files_remove(m->directory);
    must(rename(aside, m->directory) == 0);
    disk_sim_free(m->disk_sim);
    m->disk_sim = m->real_disk;
    m->losses = m->real_losses;
    m->directories = m->real_directories;
    m->shown = m->real_shown;
    m->real_disk = NULL;
    disk_calm(m);
    sim_note(m->sim, "%u has its disk again", member_number(m));
}

static bool is_recorded_by_all(const struct member *m)
{
    const struct sim *s = m->sim;
    bool all = !m->harmed && m->lost_index == 0;
    for (uint32_t i = 0; i < s->members_count; i++) {
        const struct member *by = &s->members[i];
        all &= by->real_disk == NULL &&
               (by == m || directories_for(&by->directories, m->id).receiver);
    }
    return all;
}

static void lag(struct sim *s, struct event *e);

/* The emptied member and those that lag are a quorum. */
static void cut_power(struct sim *s, struct event *e)
{
    struct member *m = NULL;
    for (uint32_t i = 0; i < s->members_count && !s->healed; i++) {
        if (s->members[i].up && is_recorded_by_all(&s->members[i])) {
            m = &s->members[i];
        }
    }
    for (uint32_t i = 0; m != NULL && i < s->members_count; i++) {
        sim_crash(&s->members[i], 4000 * MS);
    }
    if (m != NULL) {
        network_heal(s);
        take_disk_away(m);
        member_start(m);
    }
    sim_at(s, e, s->now_ns + 12000 * MS, lag);
}

static void lag(struct sim *s, struct event *e)
{
    if (s->healed) {
        return;
    }
    const uint64_t first = prng_below(&s->machine_prng, s->members_count);
    for (uint32_t i = 0; i < s->members_count / 2; i++) {
        sim_crash(&s->members[(first + i) % s->members_count], 1100 * MS);
    }
    sim_at(s, e, s->now_ns + 1000 * MS, cut_power);
}

void emptied_begin(struct sim *s)
{
    if (s->options.bad_machines && !s->options.changes &&
        s->options.members >= 3) {
        sim_at(s, &s->emptying, 4000 * MS, lag);
    }
}

/* --- the first member of a cluster that grew --- */

bool emptied_grows(const struct sim *s)
{
    return s->options.bad_machines && s->options.changes &&
           s->options.members == 1;
}

/* The others dial it, as their links do after each back-off. */
static void dial_first(struct sim *s, struct member *m)
{
    for (uint32_t i = 1; i < s->members_count && m->up; i++) {
        const struct member *by = &s->members[i];
        if (!by->up || !admission_listens(m->replica, &m->directories, true)) {
            continue;
        }
        const enum admission verdict =
            admission_check(m->replica, &m->directories, by->id,
                            directories_for(&by->directories, m->id));
        if (verdict == ADMISSION_CONTRADICTED) {
            sim_count(s, SIM_FAULT_FIRST_CONTRADICTED);
            member_stop(m);
        }
    }
}

/* Its flags name no other member, so it elects itself. That breaks every other
 * check until it stops, so this comes last, and it counts as gone meanwhile. */
void emptied_check_first(struct sim *s)
{
    struct member *m = &s->members[0];
    if (!emptied_grows(s) || sim_failed(s) || !m->up ||
        replica_is_alone(m->replica)) {
        return;
    }
    member_end(m);
    take_disk_away(m);
    m->directories.member_id = m->id;
    if (prng_chance(&s->machine_prng, 1, 2)) { /* reset to its first state */
        m->directories.own = m->real_directories.own;
    }
    member_start(m);
    for (int round = 0; round < 4 && m->up; round++) {
        dial_first(s, m);
        sim_run_until(s, s->now_ns + 500 * MS);
    }
    if (m->up && replica_leads(m->replica)) {
        sim_fail(s, "member 1 lost its data, and leads a second cluster");
    }
}
