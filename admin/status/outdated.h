/* Machines whose release is too old to work beside this one. */
#ifndef ADMIN_STATUS_OUTDATED_H
#define ADMIN_STATUS_OUTDATED_H

#include "lib/base/oldest_release.h"

struct machine_row;
struct overview;

/* "" counts as outdated, because the first releases sent no version. */
bool release_is_outdated(const char *version);
bool member_is_outdated(const struct machine_row *m);
/* Whether outdated and current members both run. They refuse each other, which
 * explains missing connections and leaders. */
bool outdated_splits_cluster(const struct overview *o);
void outdated_diagnose(struct overview *o);

#endif
