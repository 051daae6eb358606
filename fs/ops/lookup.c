/* LOOKUP: (directory, name) -> entry.
 *
 * A name that is there may be answered from applied state: the call that ends
 * the walk confirms it.  But for a system call that makes a name the kernel
 * ends there by itself, so for that one what is found is confirmed with the
 * leader, once in a walk, unless a read lease vouches for it.  That there is
 * none is confirmed always.
 */

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/core/attr.h"
#include "fs/core/target.h"
#include "fs/notify/empty_dirs.h"
#include "fs/ops/getattr.h"
#include "fs/ops/handlers.h"
#include "fs/ops/names.h"

/* How often, and how long, a thread's system call is waited for. */
#define SIGHTS_MAX 5
#define SIGHT_NS   1000000

static void ask(struct fs_call *c, bool serializable);

/* A directory whose last key has gone, if somebody holds it. */
static bool finds_empty(struct fs_call *c)
{
    struct fs_node *n = fs_node_find(c->fs, true, buf_bytes(&c->target.below));
    if (n == NULL || !n->empty) {
        return false;
    }
    if (fs_linger_is_sure(c->fs, n)) {
        fs_reply_entry(c, n);
        return true;
    }
    fs_call_hold_node(c, n);
    fs_call_locks(c, c->target.parent); /* shared, in the kernel */
    fs_call_wait(c, &n->waiters, fs_call_resend);
    return true;
}

/* The kernel opens fifos, and connects to sockets, without asking us.  Where it
 * does not know the modes either, who may not do that does not find them then;
 * the system call says what it is for.  Who has a fifo open may open it again
 * in any way by way of /proc, so others than its owner need all rights.  True:
 * the call has ended, or is asked again. */
static bool is_closed(struct fs_call *c, const struct fs_node *n)
{
    const struct fs *fs = c->fs;
    const int all = S_ISSOCK(n->special) ? W_OK : R_OK | W_OK;
    struct stat attr;
    if ((!S_ISFIFO(n->special) && !S_ISSOCK(n->special)) || fs->kernel_checks ||
        !fs->options.allow_other || fs_may(fs, n, &c->who, all)) {
        return false;
    }
    const int opens = fs->system.opens == NULL
                          ? FS_OPENS_UNSEEN
                          : fs->system.opens(c->who.thread);
    fs_attr_of(fs, n, &attr);
    if (opens == FS_OPENS_UNSEEN && c->who.uid != attr.st_uid &&
        c->op.lookup.sights < SIGHTS_MAX && fs->system.opens != NULL) {
        c->op.lookup.sights++; /* the thread is not asleep yet */
        fs_request_retry_in(&c->request, SIGHT_NS);
        return true;
    }
    const bool may =
        opens == 0 ||
        (c->who.uid == attr.st_uid &&
         (opens == FS_OPENS_UNSEEN || fs_may(fs, n, &c->who, opens)));
    return fs_call_fails(c, may ? 0 : EACCES);
}

static void confirm(struct fs_call *c)
{
    fs_intent_begin(c);
    ask(c, false);
}

/* Whether the kernel judges by itself what was found, which may have gone.  Who
 * goes on from the directory that he was told of just before is in the same
 * system call: what that is for was asked at its first step. */
static bool is_judged_there(struct fs_call *c, bool is_directory)
{
    const struct fs *fs = c->fs;
    const struct kv_status status = fs_status(fs);
    if (c->by_path || fs->system.makes == NULL || status.members_count == 1) {
        return false; /* alone, what is applied is all that was acknowledged */
    }
    if (status.current && status.header.revision == fs_call_revision(c)) {
        return false; /* nor does it matter what the system call is */
    }
    const enum fs_makes makes = fs->system.makes(c->who.thread);
    c->by_path = makes != FS_MAKES_PATH;
    return makes == FS_MAKES_NAME || makes == FS_MAKES_UNSEEN ||
           (makes == FS_MAKES_MOVE && c->op.lookup.previous != 0 &&
            S_ISDIR(c->op.lookup.previous) !=
                is_directory); /* than what moves */
}

static void looked(struct fs_call *c)
{
    struct fs *fs = c->fs;
    const struct fs_found found =
        fs_target_found(&c->target, c->txn.result.results);
    const bool may_be_old = c->success[0].range.serializable &&
                            fs->options.consistency == FS_LINEARIZABLE;
    if ((found.directory != NULL || found.file != NULL) && may_be_old &&
        is_judged_there(c, found.directory != NULL)) {
        confirm(c);
        return;
    }
    if (found.directory != NULL) {
        fs_reply_entry(c, fs_node_of_directory(fs, buf_bytes(&c->target.below),
                                               found.directory));
        return;
    }
    if (found.file != NULL) {
        struct fs_node *n = fs_node_hold(fs_node_of_item(fs, found.file));
        if (!is_closed(c, n)) {
            fs_reply_entry(c, n);
        }
        fs_node_drop(fs, n); /* nobody else may want it */
        return;
    }
    struct fs_node *here = fs_target_file(fs, &c->target);
    if (here != NULL && here->life == FS_NEW) {
        fs_reply_entry(c, here); /* created here, not yet published */
        return;
    }
    if (c->target.kind == FS_TARGET_KEY && finds_empty(c)) {
        return;
    }
    if (may_be_old) {
        confirm(c);
        return;
    }
    fs_reply_errno(c, ENOENT);
}

static void ask(struct fs_call *c, bool serializable)
{
    struct kv_txn_spec *txn = fs_call_txn(c);
    txn->success_count = fs_target_look(&c->target, c->success);
    c->success[0].range.serializable = serializable;
    fs_call_ask_or_fail(c, looked);
}

void fs_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    struct fs *fs = fuse_req_userdata(req);
    bool known;
    const struct fs_node *before =
        fs_last_looked_up(fs, fs_asker_of(req).thread, &known);
    struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
    if (c == NULL) {
        return;
    }
    c->by_path = before != NULL && known && before->id == parent;
    c->op.lookup.previous = before == NULL      ? 0
                            : before->directory ? S_IFDIR
                                                : S_IFREG;
    const int error = fs_target_resolve(c, &c->target, parent, name);
    if (error != 0) {
        fs_reply_errno(c, error == EINVAL ? ENOENT : error);
        return;
    }
    if (!fs_may(c->fs, c->target.parent, &c->who, X_OK)) {
        fs_reply_errno(c, EACCES);
        return;
    }
    if (c->target.kind == FS_TARGET_DIRECTORY && c->target.below.size > 0) {
        fs_continued_lookup(c);
        return;
    }
    if (c->target.kind == FS_TARGET_DIRECTORY) {
        /* %root: always there, so that keys can be created below it. */
        fs_reply_entry(
            c, fs_node_of_directory(c->fs, buf_bytes(&c->target.below), NULL));
        return;
    }
    ask(c, c->fs->options.consistency == FS_SERIALIZABLE ||
               !fs_call_walks_again(c));
}
