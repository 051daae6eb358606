/* The part of rules.c that compares the versions of each path. */
#ifndef CMD_SHARE_RULES_PATH_RULES_H
#define CMD_SHARE_RULES_PATH_RULES_H

#include "cmd/share/rules/rules.h"

/* Merges two changes of a version. Returns false if they conflict. */
bool entries_merge(const struct facts *f, struct merge_input in,
                   struct entry *ret);

/* Gives each path PATH_OWN or PATH_EQUAL, and notes its local version. */
void paths_observe(struct ledger *l);
/* Then moves the bases that need no action, and sets every state. */
void paths_classify(struct ledger *l, const struct facts *f);
/* Fills the lists of this machine's record. */
void paths_record(struct ledger *l, struct machine_record *ret);
/* Whether all users may read the local version. */
bool path_is_public(struct ledger *l, const struct share_path *p);
/* Names the local version in a record of a failure. */
uint64_t path_failure_print(struct ledger *l, const struct share_path *p);

#endif
