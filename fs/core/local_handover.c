/* Saves and restores the names that exist only on this mount, and the delayed
 * renames, for a handover. They are listed by key, and loading creates any
 * missing inode. */

#include "fs/core/local.h"
#include "fs/core/serialize.h"
#include "fs/core/target.h"

static void carry_name(struct fs_carry *c, const struct fs_node *saved)
{
    struct kv_item item = {.version = 0};
    struct payload *value = NULL;
    struct buf key = {.size = 0};
    struct buf attrs = {.size = 0};
    if (saved != NULL) {
        item = saved->local->item;
        value = saved->local->value;
        buf_append(&key, item.key);
        buf_append(&attrs, item.attrs);
    }
    CARRY(c, key);
    CARRY(c, attrs);
    CARRY(c, value);
    CARRY(c, item.create_revision);
    CARRY(c, item.mod_revision);
    CARRY(c, item.version);
    CARRY(c, item.mtime_ns);
    CARRY(c, item.lease);
    CARRY(c, item.ino);
    CARRY(c, item.value_sum);
    item.key = buf_bytes(&key);
    item.attrs = buf_bytes(&attrs);
    item.value_size = payload_bytes(value).size;
    if (c->loads && reader_ok(&c->from)) {
        fs_local_restore(c->fs,
                         fs_key_is_marker(item.key)
                             ? fs_node_of_directory(c->fs, item.key, NULL)
                             : fs_node_of_item(c->fs, &item),
                         value, &item);
    } else if (c->loads) {
        payload_drop(value);
    }
    buf_fini(&key);
    buf_fini(&attrs);
}

static void carry_holds(struct fs_carry *c)
{
    struct fs *fs = c->fs;
    struct list *at = &fs->local.holds;
    for (size_t i = fs_carry_list(c, &fs->local.holds); i > 0; i--) {
        at = c->loads ? &fs_hold_add(fs)->link : at->next;
        struct fs_hold *h = container_of(at, struct fs_hold, link);
        CARRY(c, h->key);
        CARRY(c, h->mod_revision);
        CARRY(c, h->lease);
        CARRY(c, h->backup);
        CARRY(c, h->due_ns);
    }
}

void fs_locals_carry(struct fs_carry *c)
{
    struct fs *fs = c->fs;
    bool present = fs->options.plain_keys;
    CARRY(c, present);
    if (!present || !fs->options.plain_keys) {
        /* Without keys=plain, the saved local names would be lost. */
        c->from.failed |= present;
        return;
    }
    CARRY(c, fs->local.revision);
    CARRY(c, fs->local.due);
    CARRY(c, fs->lost_modes);
    const struct fs_node *n = NULL;
    for (size_t i = fs_carry_count(c, fs->local.names.count); i > 0; i--) {
        n = c->loads ? NULL : fs_local_next(fs, BYTES_NONE, n);
        carry_name(c, n);
    }
    carry_holds(c);
}

void fs_local_save(struct fs_carry *c, const struct fs_local *l)
{
    carry_name(c, l->node);
}

void fs_local_load(struct fs_carry *c)
{
    carry_name(c, NULL);
}

void fs_holds_carry(struct fs_carry *c)
{
    CARRY(c, c->fs->local.revision);
    carry_holds(c);
    if (c->loads) {
        fs_timer_set(c->fs, &c->fs->local.due, c->fs->now_ns);
    }
}
