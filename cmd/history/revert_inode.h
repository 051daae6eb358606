/* Decides whether a revert may write into a file's current inode.
 *
 * Whoever has opened the inode, or has another name for it, reads what is
 * written there, whatever permissions the revert restores. So the old data goes
 * to a new inode if the inode, its names or its permissions have admitted more
 * users at any time since the target revision. */
#ifndef CMD_HISTORY_REVERT_INODE_H
#define CMD_HISTORY_REVERT_INODE_H

#include "cmd/history/revert_plan.h"

/* `e` is a file that exists at both revisions. The plan's entries are sorted,
 * and include the parent directories. */
bool revert_needs_new_inode(struct revert_plan *plan,
                            const struct revert_entry *e);
/* Returns a random inode number, as a mount chooses for a new file. */
uint64_t revert_new_inode_number(void);
/* Requests the earlier versions that revert_needs_new_inode() is likely to read
 * for PREFETCH_KEYS entries, from the one at `first` on. */
void revert_prefetch_versions(struct revert_plan *plan, size_t first,
                              struct prefetch *p);

#endif
