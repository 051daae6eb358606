/* What the web page shows of a share, as words for the trial attributes
 * (README.md). In a key, "%", spaces and unprintable bytes are written as %XX.
 */
#ifndef CMD_SHARE_CLUSTER_SUMMARY_H
#define CMD_SHARE_CLUSTER_SUMMARY_H

#include "cmd/share/cluster/source.h"
#include "cmd/share/rules/round.h"

/* Appends the share's name and the keys of its roots. */
void summary_put_paths(struct buf *to, const char *name,
                       const struct source *s);
/* Appends KIND:KEY for the files of which this machine keeps another version
 * than the shared one. Whoever may read the trial attributes may also list
 * those keys: for any other file, it names a directory above it (cmd-H3). */
void summary_put_files(struct buf *to, struct share_world *w,
                       const struct source *s);

#endif
