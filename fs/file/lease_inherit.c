/* See lease_inherit.h. */

#include "fs/file/lease_inherit.h"

#include <stdlib.h>

#include "fs/core/serialize.h"
#include "fs/file/default_lease.h"
#include "fs/file/inode_private.h"

#define KEPT_NS  2000000000LL
#define KEPT_MAX 256

struct fs_inheritance {
    struct list link;  /* in fs->inheritances, oldest first */
    struct buf key;    /* empty if a program has chosen the lease */
    struct buf backup; /* key of the backup file; empty if none */
    int64_t lease;     /* 0 if there is none, or it has expired */
    uint32_t process;
    int64_t until_ns;

    /* The transaction that detaches the lease from the backup, if the backup
     * still has it. */
    struct kv_compare has_it;
    struct kv_op detach;
    struct kv_txn_spec take;
};

void fs_inheritance_free(void *inheritance)
{
    struct fs_inheritance *b = inheritance;
    if (b != NULL) {
        buf_fini(&b->key);
        buf_fini(&b->backup);
        free(b);
    }
}

static void drop(struct fs *fs, struct fs_inheritance *b)
{
    list_remove(&b->link);
    fs->inheritances_count--;
    fs_inheritance_free(b);
}

void fs_inheritance_fini(struct fs *fs)
{
    list_each_safe (at, &fs->inheritances) {
        drop(fs, container_of(at, struct fs_inheritance, link));
    }
}

/* Returns the entry for the key, or NULL. Also drops all expired entries. */
static struct fs_inheritance *find(struct fs *fs, struct bytes key)
{
    struct fs_inheritance *found = NULL;
    list_each_safe (at, &fs->inheritances) {
        struct fs_inheritance *b =
            container_of(at, struct fs_inheritance, link);
        if (b->until_ns < fs->now_ns) {
            drop(fs, b);
        } else if (bytes_equal(buf_bytes(&b->key), key)) {
            found = b;
        }
    }
    return found;
}

void fs_inheritance_leave(struct fs_call *c)
{
    struct fs *fs = c->fs;
    const struct bytes key = buf_bytes(&c->target.key);
    const struct fs_node *n = fs_node_find(fs, false, key);
    struct fs_inheritance *b = find(fs, key);
    if (b != NULL) {
        drop(fs, b);
    }
    const bool moves = c->other.parent != NULL;
    if (n == NULL || !fs_node_exists(n) ||
        (n->lease == 0) != (fs_default_ttl(c->target.parent) > 0) ||
        (moves && strstr((const char *)c->other.name.data,
                         (const char *)c->target.name.data) == NULL)) {
        return;
    }
    if (fs->inheritances_count == KEPT_MAX) {
        drop(fs,
             container_of(fs->inheritances.next, struct fs_inheritance, link));
    }
    b = xcalloc(1, sizeof *b);
    buf_append(&b->key, key);
    if (moves) {
        buf_append(&b->backup, buf_bytes(&c->other.key));
    }
    b->lease = n->lease;
    b->process = fs_group_of(fs, c->who.thread);
    b->until_ns = fs->now_ns + KEPT_NS;
    list_push(&fs->inheritances, &b->link);
    fs->inheritances_count++;
}

struct fs_inheritance *fs_inheritance_take(struct fs *fs, struct bytes key,
                                           uint32_t thread)
{
    struct fs_inheritance *b = find(fs, key);
    if (b == NULL || b->process != fs_group_of(fs, thread)) {
        return NULL;
    }
    list_remove(&b->link);
    fs->inheritances_count--;
    return b;
}

void fs_inheritance_choose(struct fs_node *n, int64_t lease)
{
    fs_inheritance_free(n->file->inherited);
    n->file->inherited = xcalloc(1, sizeof *n->file->inherited);
    n->file->inherited->lease = lease;
}

bool fs_inheritance_is_own(const struct fs_inheritance *b)
{
    return b != NULL && b->key.size == 0 && b->lease != 0;
}

bool fs_inheritance_is_permanent(const struct fs_inheritance *b)
{
    return b != NULL && b->key.size > 0 && b->lease == 0;
}

bool fs_inheritance_replaces_permanent(struct fs_call *c)
{
    if (fs_default_ttl(c->other.parent) == 0) {
        return false;
    }
    const struct bytes key = buf_bytes(&c->other.key);
    const struct fs_node *n = fs_node_find(c->fs, false, key);
    const struct fs_inheritance *b = find(c->fs, key);
    return n != NULL && fs_node_exists(n)
               ? n->lease == 0
               : fs_inheritance_is_permanent(b) &&
                     b->process == fs_group_of(c->fs, c->who.thread);
}

size_t fs_inheritance_give(struct fs_inheritance *b, struct kv_put *put,
                           struct kv_op *ret)
{
    if (b == NULL || b->lease == 0) {
        return 0;
    }
    const struct bytes backup = buf_bytes(&b->backup);
    put->keep_lease = false;
    put->lease = b->lease;
    if (backup.size == 0 || bytes_equal(backup, put->key)) {
        return 0;
    }
    b->has_it = (struct kv_compare){.keys = {.key = backup},
                                    .target = KV_COMPARE_LEASE,
                                    .number = b->lease};
    b->detach = (struct kv_op){.type = KV_OP_PUT,
                               .put = {.key = backup, .ignore_value = true}};
    b->take = (struct kv_txn_spec){.compares = &b->has_it,
                                   .compares_count = 1,
                                   .success = &b->detach,
                                   .success_count = 1};
    *ret = (struct kv_op){.type = KV_OP_TXN, .txn = &b->take};
    return 1;
}

void fs_inheritance_end(struct fs_inheritance *b)
{
    if (b != NULL) {
        b->lease = 0;
    }
}

static void carry_one(struct fs_carry *c, struct fs_inheritance *b)
{
    CARRY(c, b->key);
    CARRY(c, b->backup);
    CARRY(c, b->lease);
    CARRY(c, b->process);
    CARRY(c, b->until_ns);
}

void fs_inheritance_carry(struct fs_carry *c)
{
    struct fs *fs = c->fs;
    const size_t count = fs_carry_list(c, &fs->inheritances);
    struct list *at = &fs->inheritances;
    for (size_t i = 0; i < count; i++) {
        at = at->next;
        struct fs_inheritance *b =
            c->loads ? xcalloc(1, sizeof *b)
                     : container_of(at, struct fs_inheritance, link);
        carry_one(c, b);
        if (c->loads) {
            list_push(&fs->inheritances, &b->link);
            fs->inheritances_count++;
            at = &b->link;
        }
    }
    /* Save or restore the leases that unpublished new files have inherited. */
    const size_t taken = fs_carry_list(c, &fs->pending);
    at = &fs->pending;
    for (size_t i = 0; i < taken; i++) {
        at = at->next;
        struct fs_node *n =
            c->loads ? NULL : container_of(at, struct fs_node, state_link);
        fs_carry_node(c, &n);
        bool has = n != NULL && n->file->inherited != NULL;
        CARRY(c, has);
        if (has && n != NULL) {
            n->file->inherited = c->loads
                                     ? xcalloc(1, sizeof *n->file->inherited)
                                     : n->file->inherited;
            carry_one(c, n->file->inherited);
        }
        at = c->loads ? &fs->pending : at;
    }
}

void fs_inheritance_attach(struct fs_node *n, struct fs_inheritance *b)
{
    n->file->inherited = b;
}
