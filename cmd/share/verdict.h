/* The record of a share's trial, which is an extended attribute of its top
 * directory (lib/kv/trial.h). It therefore has the rights of the share itself.
 *
 * The attribute's name ends with a serial number. A machine claims the next
 * trial by creating the next number, in which only one can succeed. It then
 * replaces the value: regularly to show that it is alive, and finally with its
 * verdict. The functions that return an int return 0 or an errno. */
#ifndef CMD_SHARE_VERDICT_H
#define CMD_SHARE_VERDICT_H

#include "cmd/share/inventory.h"

enum outcome {
    OUTCOME_NONE, /* the machine cannot tell, so another one should try */
    OUTCOME_TRYING,
    OUTCOME_GOOD,
    OUTCOME_CHECK_FAILED,
    OUTCOME_RELOAD_FAILED,
    OUTCOME_STOPPED,
    OUTCOME_TIMED_OUT
};

static inline bool outcome_is_bad(enum outcome o)
{
    return o >= OUTCOME_CHECK_FAILED;
}

/* Returns a clause such as "the check has failed". */
const char *outcome_text(enum outcome o);

#define VERDICT_NAME_SIZE 65

struct verdict {
    uint64_t serial; /* 0 if there is no record */
    enum outcome outcome;
    char machine[VERDICT_NAME_SIZE];
    uint64_t cluster; /* revisions mean nothing in another one */
    struct share_version version;
    uint64_t beats; /* how often the value was replaced */
};

/* Reduces a machine's name to the characters that a verdict may have. */
void verdict_name(const char *machine, char ret[VERDICT_NAME_SIZE]);
/* A malformed value counts as OUTCOME_NONE. */
void verdict_parse(const char *text, struct verdict *ret);

/* Finds the cluster's ID. ESTALE: the mount has lost the quorum. */
int verdict_cluster(const char *directory, uint64_t *ret);
int verdict_read(const char *directory, struct verdict *ret);
/* Gives a new share an empty record, which shows that it is no standby's. */
void verdict_begin(const char *directory);
/* Creates the record. EEXIST: another machine has claimed the trial. */
int verdict_claim(const char *directory, const struct verdict *v);
/* ENODATA: another machine has taken the trial over. */
int verdict_replace(const char *directory, const struct verdict *v);

/* Whether the verdict is about these files, or a later state of them. */
bool verdict_covers(const struct verdict *v, struct share_version files);

#endif
