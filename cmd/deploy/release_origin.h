/* What a release takes from its source besides the files: the owners, and a
 * message. */
#ifndef CMD_DEPLOY_RELEASE_ORIGIN_H
#define CMD_DEPLOY_RELEASE_ORIGIN_H

#include "admin/deploy/records.h"
#include "cmd/deploy/release.h"
#include "cmd/flags/args.h"

/* Ends the process if --owner is invalid. */
void origin_check_owner(const struct args *a);
/* Applies --owner, if it was given. */
enum status origin_set_owner(const struct args *a, struct release *r,
                             struct fault *reterr) MUST_USE;
/* Names the owners that `new` has and `old` lacks, other than root. */
void origin_print_owners(const struct release *old, const struct release *new);
/* Warns if the source is a directory that an agent's link points to. */
void origin_warn_if_live(const char *source);
/* Returns --message, or else the source's git commit, or else "". */
void origin_message(const struct args *a, char ret[RELEASE_MESSAGE_SIZE]);

#endif
