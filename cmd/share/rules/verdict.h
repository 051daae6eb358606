/* The record of a share's trials, as text. This module does no I/O. */
#ifndef CMD_SHARE_RULES_VERDICT_H
#define CMD_SHARE_RULES_VERDICT_H

#include "lib/kv/trial_outcome.h"

/* Names a state of the files in the same way on every machine. Unlike a hash of
 * their contents, it reveals nothing about private files. */
struct share_version {
    uint64_t names;   /* a hash of paths, link targets and directories' modes */
    uint64_t scope;   /* a hash of what decides which paths count */
    int64_t revision; /* of the newest file */
};

#define VERDICT_NAME_SIZE 65

struct verdict {
    /* A record in another lane than 0 is only claimed, for a restart. */
    unsigned lane;
    uint64_t serial; /* of the last claim; 0 if there is no record */

    /* The last verdict, which stands during a claim. */
    enum outcome outcome; /* never OUTCOME_TRYING */
    char machine[VERDICT_NAME_SIZE];
    uint64_t cluster; /* revisions mean nothing in another one */
    struct share_version version;
    bool is_confirmed; /* a second machine has survived these files */

    char holder[VERDICT_NAME_SIZE]; /* of the claim; "" if there is none */
    bool tries_edit;                /* the holder's own, unpublished one */
    uint64_t beats;                 /* how often the value was replaced */
};

/* Reduces a machine's name to the characters that a verdict may have. */
void verdict_name(const char *machine, char ret[VERDICT_NAME_SIZE]);
void verdict_format(const struct verdict *v, struct buf *to);
/* Keeps the lane and serial. A malformed value counts as OUTCOME_NONE. */
void verdict_parse(const char *text, struct verdict *ret);

/* Stands for the mark of that machine (parts.h) in the eyes of 0.12.0, which
 * takes it for a bad verdict on all files. verdict_parse() finds no verdict. */
void verdict_hold_back(struct verdict *v, const char *machine);

/* Returns the lane in which the machine restarts its service, given the number
 * of other machines. A small fleet has only the verdict's. */
unsigned verdict_lane(const char *machine, size_t others);

/* Whether the verdict is about these files, or a later state of them. */
bool verdict_covers(const struct verdict *v, struct share_version files);

#endif
