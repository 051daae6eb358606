/* Finds the renames that a revert in batches took back. Its events do not mark
 * them, but a renamed file has one inode number under two names: at the
 * revision that was restored, and at the one before the revert. */
#ifndef CMD_HISTORY_REVERTED_RENAMES_H
#define CMD_HISTORY_REVERTED_RENAMES_H

#include "cmd/history/changeset_reader.h"

/* `set` is a revert that `r` has read. Sets `other_name` in the events of its
 * renames, and adds their other halves below `directory` to *ret_files. Returns
 * false if the restored revision is compacted. */
bool reverted_renames_find(const struct changeset_reader *r,
                           const struct changeset *set, struct bytes directory,
                           struct omap *ret_files, struct arena *arena);

#endif
