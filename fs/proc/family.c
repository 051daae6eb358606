#include "fs/proc/family.h"

#include <stdlib.h>
#include <unistd.h>

#include "fs/proc/procfs.h"
#include "fs/proc/system.h"
#include "lib/base/array.h"

void fs_family_read(struct fs_family *ret)
{
    const uint32_t self = (uint32_t)getpid();
    struct fs_proc all = fs_proc_open(0, ""); /* lists in ascending order */
    for (uint32_t id; fs_proc_next_id(&all, &id);) {
        if (id > 1 && id != self) {
            array_grow(ret->all, ret->count, ret->capacity);
            ret->all[ret->count++] = (struct fs_relative){
                .id = id, .parent = fs_system_real.parent(id)};
        }
    }
    fs_proc_close(&all);
    for (size_t i = 0; i < ret->count; i++) {
        struct fs_relative *parent = fs_family_find(ret, ret->all[i].parent);
        if (parent != NULL) {
            ret->all[i].sibling = parent->child;
            parent->child = &ret->all[i];
        }
    }
}

void fs_family_fini(struct fs_family *f)
{
    free(f->all);
    *f = (struct fs_family){0};
}

static int compare(const void *id, const void *relative)
{
    const uint32_t x = *(const uint32_t *)id;
    const uint32_t y = ((const struct fs_relative *)relative)->id;
    return (x > y) - (x < y);
}

struct fs_relative *fs_family_find(const struct fs_family *f, uint32_t id)
{
    return f->count == 0
               ? NULL
               : bsearch(&id, f->all, f->count, sizeof *f->all, compare);
}

uint32_t fs_family_parent(const struct fs_family *f, uint32_t id)
{
    const struct fs_relative *r = fs_family_find(f, id);
    return r != NULL ? r->parent : 0;
}

void fs_family_visit(struct fs_family *f, uint32_t id,
                     void (*visit)(void *arg, uint32_t id), void *arg)
{
    struct fs_relative *const top = fs_family_find(f, id);
    for (struct fs_relative *at = top; at != NULL;) {
        if (!at->is_visited) {
            at->is_visited = true;
            visit(arg, at->id);
            if (at->child != NULL) {
                at = at->child;
                continue;
            }
        }
        while (at != top && at->sibling == NULL) {
            at = fs_family_find(f, at->parent);
        }
        at = at == top ? NULL : at->sibling;
    }
}

static void mark_listed(struct fs_family *f, const uint32_t *ids, size_t count,
                        bool is_listed)
{
    for (size_t i = 0; i < count; i++) {
        struct fs_relative *r = fs_family_find(f, ids[i]);
        if (r != NULL) {
            r->is_listed = is_listed;
        }
    }
}

void fs_family_visit_all(struct fs_family *f, const uint32_t *ids, size_t count,
                         void (*visit)(void *arg, uint32_t id), void *arg)
{
    mark_listed(f, ids, count, true);
    for (size_t i = 0; i < count; i++) {
        uint32_t eldest = ids[i];
        const struct fs_relative *r = fs_family_find(f, eldest);
        for (size_t depth = 0; r != NULL && depth < FS_ANCESTORS_MAX; depth++) {
            eldest = r->is_listed ? r->id : eldest;
            r = fs_family_find(f, r->parent);
        }
        fs_family_visit(f, eldest, visit, arg);
    }
    mark_listed(f, ids, count, false);
}
