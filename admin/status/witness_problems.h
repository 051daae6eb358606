/* What the members' reports (witness_report.h) say about a cluster with a
 * witness, where one of two members can be a quorum. */
#ifndef ADMIN_STATUS_WITNESS_PROBLEMS_H
#define ADMIN_STATUS_WITNESS_PROBLEMS_H

#include "admin/status/overview.h"

/* Returns the witness's address, or NULL if the cluster has no witness. */
const char *witness_address(const struct overview *o);
/* Returns "ready" if either member could continue without the other, and
 * otherwise "in use" (a member works alone), "not ready" or "unused". */
const char *witness_state_text(const struct overview *o);
/* Returns the member that leads alone, or NULL. */
const struct machine_row *witness_lone_leader(const struct overview *o);

/* A silent member is not down if the witness hears it lead. Call this before
 * the voters are counted. */
void witness_correct_states(struct overview *o);
/* Adds the problem of a cluster without a leader, and returns true, if the
 * witness changes its cause or its remedy. */
bool witness_explains_outage(struct overview *o);
/* Adds all other problems. */
void witness_diagnose(struct overview *o);

#endif
