/* Lists the paths that a root has on the mount, for source.c. */
#ifndef CMD_SHARE_CLUSTER_SOURCE_LIST_H
#define CMD_SHARE_CLUSTER_SOURCE_LIST_H

#include "cmd/share/cluster/source.h"

#define REVISION_UNKNOWN 0
#define REVISION_NONE    (-1) /* of a directory without a marker */

struct listed_path {
    struct omap_node node; /* by the ledger's key, which ends with a NUL */
    int64_t revision;
    bool is_directory;       /* or it is not known to be a file */
    struct share_path *path; /* in the ledger; source.c sets it */
};

/* A zeroed struct is empty. It has the directories above each path too. */
struct source_list {
    struct arena arena;
    struct omap paths;
    struct listed_path *recent; /* the directory that was added last */
    int64_t newest_revision;    /* of all keys that were listed */
    int64_t attrs_revision;  /* of the marker that has the trial attributes */
    bool is_of_one_revision; /* one request has listed all keys */
    enum { MARK_ABSENT, MARK_LISTED, MARK_POSSIBLE } mark;
};

/* Takes one request for each directory that holds roots. Where that fails, it
 * walks the tree, which finds no revisions. Returns 0 or an errno. */
int source_list_all(const struct source *s, struct source_list *to);

#endif
