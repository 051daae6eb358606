#include "admin/status/outdated.h"

#include <string.h>

#include "admin/status/overview.h"

struct census {
    size_t outdated, current, current_voters;
};

bool release_is_outdated(const char *version)
{
    return strverscmp(version, OLDEST_RELEASE) < 0;
}

/* A member that sends no report may have been upgraded since its record. */
static bool has_known_release(const struct machine_row *m)
{
    return m->is_member && m->report.size > 0 && m->version[0] != '\0';
}

/* A learner without data sends no report. */
bool member_is_outdated(const struct machine_row *m)
{
    return has_known_release(m) ? release_is_outdated(m->version)
                                : m->seems_outdated;
}

static struct census count_members(const struct overview *o)
{
    struct census c = {0};
    for (size_t i = 0; i < o->machines_count; i++) {
        const struct machine_row *m = &o->machines[i];
        if (member_is_outdated(m)) {
            c.outdated++;
        } else if (has_known_release(m)) {
            c.current++;
            c.current_voters += m->is_voter;
        }
    }
    return c;
}

bool outdated_splits_cluster(const struct overview *o)
{
    const struct census c = count_members(o);
    return c.outdated > 0 && c.current > 0;
}

void outdated_diagnose(struct overview *o)
{
    const bool current_have_quorum =
        2 * count_members(o).current_voters > o->voters;
    for (size_t i = 0; i < o->machines_count; i++) {
        const struct machine_row *m = &o->machines[i];
        if (member_is_outdated(m)) {
            overview_add_problem(
                o, SEVERITY_WARNING, "member_outdated",
                "%s runs keelfs %s, and this release works only beside "
                "%s or later\n%s: see \"From older releases\" in the manual's "
                "UPGRADE.md",
                m->name,
                has_known_release(m) ? m->version : "before " OLDEST_RELEASE,
                OLDEST_RELEASE,
                current_have_quorum
                    ? "stop keelfs on that machine, and upgrade it"
                    : "stop keelfs on all machines, and upgrade them");
        }
    }
}
