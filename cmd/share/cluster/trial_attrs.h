/* The verdict on a share's files, and the machines' records. They are extended
 * attributes of a directory on the mount (lib/kv/trial.h). They therefore have
 * the rights of the share itself.
 *
 * A machine claims the next trial by creating the verdict's next serial number,
 * in which only one can succeed. It then replaces the value: regularly to show
 * that it is alive, and finally with its verdict. The functions that return an
 * int return 0 or an errno. */
#ifndef CMD_SHARE_CLUSTER_TRIAL_ATTRS_H
#define CMD_SHARE_CLUSTER_TRIAL_ATTRS_H

#include "cmd/share/rules/rules.h"

struct trial_attrs {
    const char *directory, *machine;
    char prefix[32]; /* of its attributes, with the scope */
    /* The caller sets these two. */
    uint64_t cluster;
    bool is_unsupported; /* on stock etcd, no other mount would see them */

    /* The results of trial_attrs_read(). */
    struct verdict verdict;
    struct verdict turn; /* the record of this machine's lane */
    struct machine_record *others;
    size_t others_count;
    struct buf names;  /* of the records, in that order, each with a NUL */
    struct buf values; /* likewise, their values */
    struct buf own;    /* likewise, of this machine's */
};

/* `file` is the name of the share's first root if that is a file, or NULL. The
 * caller keeps the texts. */
void trial_attrs_init(struct trial_attrs *attrs, const char *directory,
                      const char *file, const char *machine);
void trial_attrs_fini(struct trial_attrs *attrs);
/* A missing directory has no attributes. */
int trial_attrs_read(struct trial_attrs *attrs);

/* Returns the value of the record others[i]. */
const char *trial_attrs_value(const struct trial_attrs *attrs, size_t i);

/* EEXIST: another machine has claimed the trial. */
int trial_attrs_claim(struct trial_attrs *attrs, const struct verdict *v);
/* ENODATA: another machine has taken the trial over. */
int trial_attrs_replace(const struct trial_attrs *attrs,
                        const struct verdict *v);
/* Gives a new share an empty verdict, which shows that it is no standby's. */
void trial_attrs_begin(struct trial_attrs *attrs);

/* Stores this machine's record, unless it is there. NULL removes it. `share` is
 * the share's name on this machine. The words of `files` follow, as far as they
 * fit (summary.h). */
int trial_attrs_store_record(struct trial_attrs *attrs,
                             const struct machine_record *record,
                             const char *share, const char *files);
/* Stores the share's name and paths (summary.h), unless they are there. */
int trial_attrs_describe(const struct trial_attrs *attrs, const char *paths);
/* Removes the record of others[i]. */
int trial_attrs_drop_record(const struct trial_attrs *attrs, size_t i);
/* Removes the records of other machines' failures. Those machines write them
 * again if they still exist. */
void trial_attrs_drop_failures(const struct trial_attrs *attrs);

#endif
