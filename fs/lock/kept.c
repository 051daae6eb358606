#include "fs/lock/kept.h"

#include <signal.h>
#include <stdlib.h>

#include "fs/proc/procfs.h"
#include "lib/base/array.h"
#include "lib/base/codec.h"
#include "lib/base/text.h"

#define ANCESTORS_MAX 64

struct fs_kept_file *fs_kept_add_file(struct fs_kept *k)
{
    array_grow(k->files, k->count, k->capacity);
    k->files[k->count] = (struct fs_kept_file){.inode = 0};
    return &k->files[k->count++];
}

void fs_kept_add_user(struct fs_kept_file *f, const struct fs_file_use *use,
                      bool is_holder)
{
    struct fs_file_uses *to = is_holder ? &f->holders : &f->bystanders;
    array_grow(to->all, to->count, to->capacity);
    to->all[to->count++] = *use;
}

void fs_kept_fini(struct fs_kept *k)
{
    for (size_t i = 0; i < k->count; i++) {
        struct fs_kept_file *f = &k->files[i];
        buf_fini(&f->key);
        buf_fini(&f->record);
        buf_fini(&f->path);
        free(f->holders.all);
        free(f->bystanders.all);
    }
    free(k->files);
    fs_paused_abandon(&k->paused);
    fs_file_users_free(k->search);
}

/* --- passing them to another process --- */

static void write_users(const struct fs_file_uses *uses, struct buf *to)
{
    write_varint(to, uses->count);
    for (size_t i = 0; i < uses->count; i++) {
        write_u32(to, uses->all[i].process);
        write_u32(to, uses->all[i].descriptor);
        write_u64(to, uses->all[i].mount);
        write_u32(to, uses->all[i].modes);
        write_u8(to, uses->all[i].kind == FS_FILE_USE_HIDDEN);
    }
}

static void read_users(struct reader *r, struct fs_kept_file *f,
                       bool are_holders)
{
    for (uint64_t left = read_varint(r); left > 0 && reader_ok(r); left--) {
        struct fs_file_use use = {.inode = f->inode, .process = read_u32(r)};
        use.descriptor = read_u32(r);
        use.mount = read_u64(r);
        use.modes = read_u32(r);
        use.kind = read_u8(r) != 0 ? FS_FILE_USE_HIDDEN : FS_FILE_USE_CERTAIN;
        fs_kept_add_user(f, &use, are_holders);
    }
}

void fs_kept_write(const struct fs_kept *k, struct buf *to)
{
    write_svarint(to, k->lease);
    write_svarint(to, k->renewed_ns);
    write_svarint(to, k->lasts_ns);
    write_u64(to, k->device);
    write_u8(to, k->was_paused);
    for (size_t i = 0; i < k->count; i++) {
        const struct fs_kept_file *f = &k->files[i];
        write_sized(to, buf_bytes(&f->key));
        write_sized(to, buf_bytes(&f->record));
        write_sized(to, buf_bytes(&f->path));
        write_u64(to, f->inode);
        write_u32(to, f->modes);
        write_users(&f->holders, to);
        write_users(&f->bystanders, to);
    }
}

bool fs_kept_read(struct bytes from, struct fs_kept *ret)
{
    struct reader r = reader_of(from);
    *ret = (struct fs_kept){.lease = read_svarint(&r)};
    ret->renewed_ns = read_svarint(&r);
    ret->lasts_ns = read_svarint(&r);
    ret->paused.owner = ret->device = read_u64(&r);
    ret->was_paused = read_u8(&r) != 0;
    while (reader_ok(&r) && !reader_done(&r)) {
        struct fs_kept_file *f = fs_kept_add_file(ret);
        buf_append(&f->key, read_sized(&r));
        buf_append(&f->record, read_sized(&r));
        buf_append(&f->path, read_sized(&r));
        f->inode = read_u64(&r);
        f->modes = read_u32(&r);
        read_users(&r, f, true);
        read_users(&r, f, false);
    }
    return reader_ok(&r);
}

/* --- following the holders --- */

static bool is_current(const struct fs_file_use *use)
{
    return use->kind == FS_FILE_USE_HIDDEN
               ? fs_proc_thread_state(use->process) != FS_THREAD_UNKNOWN
               : fs_file_use_is_current(use);
}

static bool has_current(const struct fs_file_uses *uses)
{
    for (size_t i = 0; i < uses->count; i++) {
        if (is_current(&uses->all[i])) {
            return true;
        }
    }
    return false;
}

static bool has_process(const struct fs_file_uses *uses, uint32_t process)
{
    for (size_t i = 0; i < uses->count; i++) {
        if (uses->all[i].process == process) {
            return true;
        }
    }
    return false;
}

/* Whether the use is of the same mount as a known holder's, and its nearest
 * known ancestor is no bystander. The mount is in no mount table any more, so
 * the search matches only inode numbers. */
static bool is_heir(const struct fs_kept_file *f,
                    const struct fs_family *family,
                    const struct fs_file_use *use)
{
    bool has_mount = false;
    for (size_t i = 0; i < f->holders.count; i++) {
        has_mount |= f->holders.all[i].mount == use->mount;
    }
    uint32_t id = use->process;
    for (size_t depth = 0;
         id > 1 && depth < ANCESTORS_MAX && !has_process(&f->holders, id);
         depth++) {
        if (has_process(&f->bystanders, id)) {
            return false;
        }
        id = fs_family_parent(family, id);
    }
    return has_mount;
}

/* A process that has forked and exited during the search may have left an heir
 * that the search has missed. So the holders end only with a search that began
 * after the last of them had gone. */
static void take_results(struct fs_kept_file *f,
                         const struct fs_file_users *search)
{
    const struct fs_file_uses found = fs_file_uses_of(&search->found, f->inode);
    struct fs_kept_file next = {.inode = 0};
    for (size_t i = 0; i < found.count; i++) {
        if (is_heir(f, &search->family, &found.all[i])) {
            fs_kept_add_user(&next, &found.all[i], true);
        }
    }
    for (size_t i = 0; i < f->holders.count; i++) {
        const struct fs_file_use *use = &f->holders.all[i];
        if (use->kind == FS_FILE_USE_HIDDEN && is_current(use)) {
            fs_kept_add_user(&next, use, true);
        }
    }
    if (next.holders.count > 0 || f->seems_closed) {
        free(f->holders.all);
        f->holders = next.holders;
    }
}

static void begin_search(struct fs_kept *k)
{
    k->search = fs_file_users_new(FS_SEARCH_FULL, k->device);
    for (size_t i = 0; i < k->count; i++) {
        const struct fs_kept_file *f = &k->files[i];
        if (f->holders.count > 0) {
            fs_file_users_expect(k->search, f->inode, f->modes,
                                 f->holders.all[0].process);
        }
    }
    offload_start(&k->search->job, fs_file_users_search);
}

/* --- pausing and killing them --- */

struct processes {
    uint32_t *all;
    size_t count, capacity;
};

static void add_process(void *processes, uint32_t id)
{
    struct processes *to = processes;
    array_grow(to->all, to->count, to->capacity);
    to->all[to->count++] = id;
}

/* Appends the file's holders and their descendants that are not visited yet.
 * Parents come first, or a script would go on to its next command. */
static void list_victims(const struct fs_kept_file *f, struct fs_family *family,
                         struct processes *to)
{
    struct processes holders = {0};
    for (size_t i = 0; i < f->holders.count; i++) {
        if (is_current(&f->holders.all[i])) {
            add_process(&holders, f->holders.all[i].process);
        }
    }
    fs_family_visit_all(family, holders.all, holders.count, add_process, to);
    free(holders.all);
}

static void kill_lost(struct fs_kept *k)
{
    struct fs_family family = {0};
    fs_family_read(&family);
    for (size_t i = 0; i < k->count; i++) {
        struct processes victims = {0};
        if (k->files[i].is_lost) {
            list_victims(&k->files[i], &family, &victims);
        }
        for (size_t j = 0; j < victims.count; j++) {
            if (kill((pid_t)victims.all[j], SIGKILL) == 0 && j == 0) {
                k->report(buf_text(&k->files[i].path), victims.all[j], true);
            }
        }
        free(victims.all);
    }
    fs_family_fini(&family);
}

bool fs_kept_pause(struct fs_kept *k)
{
    struct fs_family family = {0};
    struct processes victims = {0};
    uint32_t *named = xcalloc(k->count + 1, sizeof *named); /* for each file */
    fs_family_read(&family);
    for (size_t i = 0; i < k->count; i++) {
        const size_t first = victims.count;
        if (!k->files[i].is_lost) {
            list_victims(&k->files[i], &family, &victims);
        }
        const bool is_new = !k->was_paused && victims.count > first &&
                            !fs_paused_has(&k->paused, victims.all[first]);
        named[i] = is_new ? victims.all[first] : 0;
    }
    if (k->was_paused) {
        fs_paused_adopt(&k->paused, victims.all, victims.count);
        k->was_paused = false;
    }
    const bool was_running =
        fs_paused_add(&k->paused, victims.all, victims.count);
    for (size_t i = 0; i < k->count; i++) {
        if (fs_paused_has(&k->paused, named[i])) {
            k->report(buf_text(&k->files[i].path), named[i], false);
        }
    }
    free(named);
    free(victims.all);
    fs_family_fini(&family);
    return was_running;
}

void fs_kept_follow(struct fs_kept *k, bool searches)
{
    bool has_lost = false;
    if (k->search != NULL && !offload_is_busy(&k->search->job)) {
        for (size_t i = 0; i < k->count; i++) {
            take_results(&k->files[i], k->search);
        }
        fs_file_users_free(k->search);
        k->search = NULL;
    }
    for (size_t i = 0; i < k->count; i++) {
        struct fs_kept_file *f = &k->files[i];
        has_lost |= f->is_lost && f->holders.count > 0;
        if (k->search == NULL) {
            f->seems_closed = !has_current(&f->holders);
            searches |= f->seems_closed && f->holders.count > 0;
        }
    }
    if (has_lost) {
        kill_lost(k);
    }
    if (searches && k->search == NULL) {
        begin_search(k);
    }
}
