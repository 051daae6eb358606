/* What a share tells other machines and the web page about its files.
 * admin/status/share_problem.h has the words of a summary. */
#ifndef CMD_SHARE_CLUSTER_SUMMARY_H
#define CMD_SHARE_CLUSTER_SUMMARY_H

#include "cmd/share/cluster/suspects.h"

/* Who can read a summary. It names a file only if they may list that file, and
 * otherwise a directory above it (cmd-H3). */
enum summary_readers {
    READERS_OF_SHARE, /* the record, which has the rights of the first root */
    READERS_LOCAL     /* the report, which all users of this machine can read */
};

/* Appends the share's name and the keys of its roots. */
void summary_put_paths(struct buf *to, const char *name,
                       const struct source *s);
/* Appends the summary of the files of which this machine keeps another version
 * than the shared one. That for READERS_LOCAL is short. */
void summary_put_files(struct buf *to, struct share_world *w,
                       const struct source *s, const struct suspects *suspects,
                       enum summary_readers readers);
/* Sets the outcome and the judge for p->kind. */
void summary_find_cause(const struct share_world *w, struct share_problem *p);

#endif
