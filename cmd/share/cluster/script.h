/* A *script* is the text of a transaction for the mount's .keelfs/txn
 * (docs/reference/CONTROL.md). The functions that return an int return 0 or an
 * errno. */
#ifndef CMD_SHARE_CLUSTER_SCRIPT_H
#define CMD_SHARE_CLUSTER_SCRIPT_H

#include "cmd/share/cluster/source.h"
#include "cmd/share/rules/steps.h"

/* Of the text. A default cluster accepts requests of 1.5 MiB. */
#define SCRIPT_SIZE_MAX ((size_t)1400 << 10)
/* A link of 128 kbit/s carries this much within a mount's default timeout. */
#define SCRIPT_SIZE_SMALL ((size_t)64 << 10)

/* A zeroed struct is empty. */
struct script {
    struct buf compares, operations;
};
void script_fini(struct script *t);
#define scoped_script __attribute__((cleanup(script_fini))) struct script

static inline size_t script_size(const struct script *t)
{
    return t->compares.size + t->operations.size;
}

/* A path's name in the store. A directory's own key ends with a slash. */
struct store_key {
    const char *top; /* the root's key, or that of its first copy */
    const char *key; /* the ledger's */
    bool is_directory;
};

/* `relation` is '=' or '>'. A missing key has the revision 0. */
void script_compare(struct script *t, struct store_key k, char relation,
                    int64_t revision);
/* Requires that no key in that directory is newer than the revision. */
void script_compare_below(struct script *t, struct store_key k,
                          int64_t revision);
/* Writes the step's new version. A directory also needs a comparison with '='.
 */
int script_put(struct script *t, const struct side *s, struct store_key k,
               const struct step *step);
/* Changes only the mode, owners and mask of a directory that has a key. */
void script_put_access(struct script *t, const struct side *s,
                       struct store_key k, const struct step *step);
void script_delete(struct script *t, struct store_key k);
void script_stat(struct script *t, struct store_key k, bool wants_contents);
/* Requires the source's mark (rules/parts.h) to name the machine `from`, and
 * lets it name `to`. "" stands for no mark. */
void script_change_mark(struct script *t, const struct source *s,
                        const char *from, const char *to);
/* Lets the transaction have more than --max-txn-ops operations. A mount of
 * 0.12.0 then refuses it. */
void script_allow_many(struct script *t, const struct source *s);

/* Nothing has changed after EAGAIN, which means that a comparison has failed,
 * and after E2BIG: the transaction is too large for this cluster, or the mount
 * is too old for it. `response` may be NULL. */
int script_run(const struct script *t, const char *mount, struct buf *response);
/* On a slow link, a large transaction that has timed out is still in transit,
 * and later requests time out behind it. This repeats a small read until it
 * gets a response, for a minute at most. */
int script_await_late_response(const struct source *s);

/* The result of one script_stat(). */
struct script_stat {
    int64_t revision;             /* 0 if the key is missing */
    bool has_contents;            /* or the fields below are not set */
    uint32_t mode, uid, gid;      /* the mode includes the type */
    struct buf contents, earlier; /* the latter is KV_TRIAL_EARLIER */
    uint64_t closure;             /* SIDE_ACL_CLOSURE, or 0 */
};
void script_stat_fini(struct script_stat *s);
#define scoped_script_stat                                                     \
    __attribute__((cleanup(script_stat_fini))) struct script_stat
/* Parses the next result. *at begins at the response's text. */
bool script_next_stat(const char **at, struct script_stat *ret);

#endif
