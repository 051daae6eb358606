/* Reads a share's files on the mount into its ledger. The change log says when,
 * and a list of the keys' revisions which of them. So an idle share makes no
 * request, and a restart costs a few. Calls on the mount block. */
#ifndef CMD_SHARE_CLUSTER_SOURCE_H
#define CMD_SHARE_CLUSTER_SOURCE_H

#include "cmd/share/cluster/trial_attrs.h"
#include "cmd/share/files/side.h"
#include "lib/base/fault.h"

/* The name of the mark (rules/parts.h), in the directory that has the trial
 * attributes. For a first root that is a file, "-" and its name follow. */
#define MARK_NAME    ".#keelfs-incomplete"
#define MARK_UNKNOWN "_" /* for a mark that names no machine */

struct source {
    struct side side;
    char mount[PATH_MAX];
    /* For each root: the directory whose change log has it, and its key without
     * a final slash. */
    struct source_root {
        const char *directory, *key;
        bool is_file, is_first_of_directory;
    } roots[SHARE_ROOTS_MAX];
    struct arena arena;
    const char *mark_key;
    char mark[VERDICT_NAME_SIZE]; /* the machine that it names, or "" */
    struct trial_attrs attrs;
    bool has_read_attrs;
    int64_t attrs_revision; /* at that time */
    uint64_t changes; /* counts those of the paths and the trial attributes */
    /* A transaction of the pending edit has timed out. The link may be too slow
     * for a large one, so the rest of that edit is sent in small parts. */
    bool needs_small_parts;
    /* If set, is called after each path. */
    void (*on_path)(void *arg);
    void *arg;
};

/* Whether the mount at this point works, and has a quorum. */
bool source_is_reachable(const char *mount);
/* `s->side` must be set. ST_NO_LEADER: the mount does not work now. */
enum status source_open(struct source *s, struct fault *reterr) MUST_USE;
void source_close(struct source *s);
/* Brings the ledger's shared versions and the trial attributes up to date. */
enum status source_refresh(struct source *s, struct fault *reterr) MUST_USE;

/* Whether the machine's accounts have changed since source_refresh(). */
bool source_has_new_accounts(const struct source *s);

/* Starts threads that make the eventfd readable whenever source_refresh() may
 * find a change. They run until the process ends. Returns 0 or an errno. */
int source_watch(const struct source *s, int eventfd);

#endif
