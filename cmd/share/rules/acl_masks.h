/* Carries a narrowed mask of a POSIX ACL to the other machines. This module
 * does no I/O.
 *
 * ACLs stay local, so each machine may have other entries and another mask. But
 * on a file with an ACL, chmod changes the mask in place of the group's rights.
 * Under `u:www-data:r,g::-`, `chmod 600` changes nothing else, and must still
 * close every copy.
 *
 * So each version in a ledger has the mask that it has, or would get, on this
 * machine. A narrower local mask is then an ordinary edit. It is published with
 * a *closure*: the new mask, and a number that tells it from earlier closures.
 * A machine that reads a new closure narrows its shared version's mask, which
 * is an ordinary incoming change. A wider mask is no edit, because another
 * machine's ACL may name other accounts.
 *
 * `setfacl -x` narrows the mask too, to the rights of the remaining entries.
 * Such a *computed* mask takes nothing from any of them, so it is no edit. */
#ifndef CMD_SHARE_RULES_ACL_MASKS_H
#define CMD_SHARE_RULES_ACL_MASKS_H

#include "cmd/share/rules/ledger.h"

/* Whether both versions have a mask, and the second lacks a right of the first.
 */
bool mask_narrows(const struct entry *from, const struct entry *to);
/* Sets the mask, which always allows what the mode gives to the group. */
void mask_set(struct entry *e, uint16_t mask);
/* Keeps each side's changes of the rights. */
uint16_t masks_merge(uint16_t base, uint16_t local, uint16_t shared);

/* Returns the closure with which this change of the path is published. */
uint64_t mask_closure_of(const struct share_path *p, const struct entry *from,
                         const struct entry *to);
/* Sets the path's shared version to `read`, which has no mask. `closure` is the
 * one that was stored with it, or 0. */
void mask_receive(struct share_path *p, const struct entry *read,
                  uint64_t closure);

/* Gives all versions of a path a local ACL that has come, gone, or got a wider
 * or a computed mask. Call it after reading either side. */
void masks_follow_local(struct ledger *l);

#endif
