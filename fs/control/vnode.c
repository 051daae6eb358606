/* The kinds of virtual inodes, and the table of the virtual inodes that the
 * kernel has looked up. */

#include "fs/control/vnode.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "fs/control/renames.h"
#include "fs/core/access/owners.h"
#include "fs/core/path.h"

#define DIRECTORY (S_IFDIR | 0555)
#define TEXT      (S_IFREG | 0444)

const struct fs_vkind_row fs_vkinds[FS_VKINDS] = {
    [FS_V_CONTROL] = {.ops = &fs_control_ops, .mode = DIRECTORY},
    [FS_V_STATUS] = {&fs_control_ops, TEXT, FS_V_CONTROL, "status"},
    [FS_V_LEADER] = {&fs_control_ops, TEXT, FS_V_CONTROL, "leader"},
    [FS_V_MEMBERS] = {&fs_control_ops, TEXT, FS_V_CONTROL, "members"},
    [FS_V_REVISION] = {&fs_control_ops, TEXT, FS_V_CONTROL, "revision"},
    [FS_V_HEALTH] = {&fs_control_ops, TEXT, FS_V_CONTROL, "health"},
    [FS_V_LOCKS] = {&fs_control_ops, TEXT, FS_V_CONTROL, "locks"},
    [FS_V_METRICS] = {&fs_control_ops, TEXT, FS_V_CONTROL, "metrics"},
    [FS_V_TXN] = {&fs_control_ops, S_IFREG | 0600, FS_V_CONTROL, "txn"},
    [FS_V_LEASES] = {&fs_lease_ops, S_IFDIR | 0755, FS_V_CONTROL, "leases"},
    [FS_V_GRANT] = {&fs_lease_ops, S_IFREG | 0644, FS_V_LEASES, "grant"},
    [FS_V_LEASE] = {.ops = &fs_lease_ops, .mode = S_IFDIR | 0755},
    [FS_V_TTL] = {&fs_lease_ops, TEXT, FS_V_LEASE, "ttl"},
    [FS_V_GRANTED_TTL] = {&fs_lease_ops, TEXT, FS_V_LEASE, "granted_ttl"},
    [FS_V_KEYS] = {&fs_lease_ops, TEXT, FS_V_LEASE, "keys"},
    [FS_V_AT] = {&fs_past_ops, DIRECTORY, FS_V_CONTROL, "at"},
    [FS_V_PAST_DIRECTORY] = {.ops = &fs_past_ops, .mode = DIRECTORY},
    [FS_V_PAST_FILE] = {.ops = &fs_past_ops, .mode = TEXT},
    [FS_V_LOG_DIRECTORY] = {&fs_log_ops, DIRECTORY, FS_V_CONTROL, "log"},
    [FS_V_LOG_FILE] = {.ops = &fs_log_ops, .mode = TEXT},
    /* This log shows every user's files and directories. Only the user that
     * runs the mount, who can read the store's data anyway, may read it. */
    [FS_V_LOG_ALL] = {&fs_log_ops, S_IFREG | 0400, FS_V_LOG_DIRECTORY, "%all"},
};

/* --- the table of virtual inodes --- */

static bool is_of_lease(enum fs_vkind kind)
{
    return kind >= FS_V_LEASE && kind <= FS_V_KEYS;
}

bool fs_vkind_is_stream(enum fs_vkind kind)
{
    return kind == FS_V_TXN || kind == FS_V_GRANT || kind == FS_V_LOG_FILE ||
           kind == FS_V_LOG_ALL;
}

static uint64_t hash_of(const struct fs_vnode *v)
{
    return hash_bytes(v->key, hash_u64((uint64_t)v->number) + v->kind % 16);
}

uint64_t fs_vnode_ino(const struct fs_vnode *v)
{
    /* The inode numbers of real files are below 2^53, so setting bit 61 rules
     * out a collision with them. */
    return hash_of(v) >> 2 | UINT64_C(1) << 61;
}

static struct fs_vnode_slot *slot_of(const struct fs_vnodes *t, fuse_ino_t id)
{
    id -= id >= t->leases.first ? id % t->leases.step : 0;
    for (struct hmap_node *n = hmap_first(&t->by_id, hash_u64(id)); n != NULL;
         n = hmap_next(n)) {
        struct fs_vnode_slot *s = container_of(n, struct fs_vnode_slot, by_id);
        if (s->v.id == id) {
            return s;
        }
    }
    return NULL;
}

void fs_vnode_insert(struct fs *fs, struct fs_vnode_slot *s)
{
    struct fs_vnodes *t = fs->vnodes;
    s->v.key = buf_bytes(&s->key);
    hmap_insert(&t->by_id, &s->by_id, hash_u64(s->v.id));
    hmap_insert(&t->by_identity, &s->by_identity, hash_of(&s->v));
    list_push(s->v.kind == FS_V_LEASE ? &t->leases.slots : &t->past.slots,
              &s->link);
}

/* Returns the inode's slot, and creates it if there is none. A change log gets
 * a new one for each look-up, so that its readers do not share a size. */
static struct fs_vnode_slot *slot_for(struct fs *fs, struct fs_vnode v)
{
    struct fs_vnodes *t = fs->vnodes;
    struct fs_vnode_range *r = is_of_lease(v.kind) ? &t->leases : &t->past;
    struct fs_vnode_slot *s;
    v.kind = is_of_lease(v.kind) ? FS_V_LEASE : v.kind;
    for (struct hmap_node *n = hmap_first(&t->by_identity, hash_of(&v));
         n != NULL && !fs_vkind_is_stream(v.kind); n = hmap_next(n)) {
        s = container_of(n, struct fs_vnode_slot, by_identity);
        if (s->v.kind == v.kind && s->v.number == v.number &&
            bytes_equal(s->v.key, v.key)) {
            return s;
        }
    }
    do {
        r->place_last = r->place_last % (FS_CONTROL_RANGE / r->step - 1) + 1;
        v.id = r->first + r->place_last * r->step;
    } while (slot_of(t, v.id) != NULL);
    s = xcalloc(1, sizeof *s);
    s->v = v;
    buf_append(&s->key, v.key);
    fs_vnode_insert(fs, s);
    return s;
}

void fs_control_forget(struct fs *fs, fuse_ino_t id, uint64_t lookups)
{
    struct fs_vnode_slot *s = slot_of(fs->vnodes, id);
    if (s != NULL && s->lookups > lookups) {
        s->lookups -= lookups;
    } else if (s != NULL) {
        hmap_remove(&fs->vnodes->by_id, &s->by_id);
        hmap_remove(&fs->vnodes->by_identity, &s->by_identity);
        list_remove(&s->link);
        buf_fini(&s->key);
        free(s);
    }
}

void fs_control_init(struct fs *fs)
{
    struct fs_vnodes *t = fs->vnodes = xmalloc(sizeof *t);
    *t = (struct fs_vnodes){.leases = {.first = FS_LEASES_ID_FIRST, .step = 4},
                            .past = {.first = FS_PAST_ID_FIRST, .step = 1}};
    list_init(&t->leases.slots);
    list_init(&t->past.slots);
    list_init(&fs->controls);
    fs_work_init(&t->work);
}

void fs_control_fini(struct fs *fs)
{
    struct hmap_node *n;
    while (!list_is_empty(&fs->controls)) {
        fs_vfile_free(fs,
                      container_of(fs->controls.next, struct fs_vfile, link));
    }
    while ((n = hmap_any(&fs->vnodes->by_id)) != NULL) {
        fs_control_forget(
            fs, container_of(n, struct fs_vnode_slot, by_id)->v.id, UINT64_MAX);
    }
    if (fs->vnodes->renames != NULL) {
        fs_renames_free(fs->vnodes->renames);
    }
    hmap_fini(&fs->vnodes->values);
    hmap_fini(&fs->vnodes->by_id);
    hmap_fini(&fs->vnodes->by_identity);
    free(fs->vnodes);
}

/* --- attributes and entries --- */

struct stat fs_vnode_default_attr(const struct fs *fs, enum fs_vkind kind)
{
    const int64_t now_ns = fs_wall_ns(fs);
    const mode_t mode = fs_vkinds[kind].mode;
    struct stat attr = {
        .st_mode = mode,
        .st_nlink = 1,
        .st_uid = (mode & S_IROTH) == 0 ? geteuid() : fs->options.uid,
        .st_gid = kind == FS_V_TXN ? getegid() : fs->options.gid,
        .st_blksize = 4096,
        .st_mtim = {now_ns / 1000000000, now_ns % 1000000000}};
    attr.st_ctim = attr.st_atim = attr.st_mtim;
    return attr;
}

bool fs_vnode_find(const struct fs *fs, fuse_ino_t id, struct fs_vnode *ret)
{
    const struct fs_vnode_slot *s = slot_of(fs->vnodes, id);
    *ret = s != NULL ? s->v : (struct fs_vnode){.number = 0};
    if (s != NULL) {
        ret->kind = (enum fs_vkind)(s->v.kind + (id - s->v.id));
    } else if (id - FS_CONTROL_ID_FIRST <= FS_V_TXN) {
        ret->kind = (enum fs_vkind)(id - FS_CONTROL_ID_FIRST);
    } else if (id - FS_LEASES_ID_FIRST <= FS_V_GRANT - FS_V_LEASES) {
        ret->kind = (enum fs_vkind)(FS_V_LEASES + (id - FS_LEASES_ID_FIRST));
    } else {
        return false;
    }
    ret->id = id;
    if (ret->kind < FS_V_PAST_FILE) {
        ret->attr = fs_vnode_default_attr(fs, ret->kind);
        ret->attr.st_ino = id;
    }
    return true;
}

void fs_vnode_entry(struct fs *fs, const struct fs_vnode *v, double cache_s,
                    struct fuse_entry_param *ret)
{
    *ret = (struct fuse_entry_param){
        .generation = FS_GENERATION,
        .attr =
            v->attr.st_mode != 0 ? v->attr : fs_vnode_default_attr(fs, v->kind),
        .attr_timeout = cache_s,
        /* With allow_other, names are not cached, so that each user's path walk
         * is checked against the present permissions (fs-F50). */
        .entry_timeout =
            fs_names_may_stay(fs) && !fs->options.allow_other ? cache_s : 0};
    if (v->kind <= FS_V_TXN) {
        ret->attr.st_ino = ret->ino = FS_CONTROL_ID_FIRST + v->kind;
        ret->entry_timeout = fs_names_cache_s(fs);
    } else if (v->kind <= FS_V_GRANT) {
        ret->attr.st_ino = ret->ino =
            FS_LEASES_ID_FIRST + (v->kind - FS_V_LEASES);
    } else {
        struct fs_vnode_slot *s = slot_for(fs, *v);
        ret->ino = s->v.id + (v->kind - s->v.kind);
        ret->attr.st_ino = is_of_lease(v->kind) ? ret->ino : fs_vnode_ino(v);
        s->v.attr = ret->attr;
        s->lookups++;
    }
    if (fs_owners_show(fs, &ret->attr)) {
        ret->attr_timeout = 0;
    }
    fs_vfile_set_size(fs, v->kind, &ret->attr);
    if (fs_vkind_is_stream(v->kind)) {
        ret->attr.st_size = FS_STREAM_SIZE;
    }
}

void fs_vnode_reply_entry(fuse_req_t req, const struct fs_vnode *v,
                          double cache_s)
{
    struct fs *fs = fuse_req_userdata(req);
    struct fuse_entry_param entry;
    fs_vnode_entry(fs, v, cache_s, &entry);
    if (fs_send_entry(req, &entry) != 0) {
        /* The kernel did not receive the entry. */
        fs_control_forget(fs, entry.ino, 1);
    }
}

void fs_vnode_lookup(fuse_req_t req, const struct fs_vnode *directory,
                     const char *name)
{
    struct fs_vnode v = {.number = directory->number, .key = directory->key};
    for (; v.kind < FS_VKINDS; v.kind++) {
        const struct fs_vkind_row *row = &fs_vkinds[v.kind];
        if (row->name != NULL && row->parent == directory->kind &&
            strcmp(name, row->name) == 0) {
            fs_vnode_reply_entry(req, &v, 0);
            return;
        }
    }
    (void)fs_send_err(req, strlen(name) > FS_NAME_MAX ? ENAMETOOLONG : ENOENT);
}
