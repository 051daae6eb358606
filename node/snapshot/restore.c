/* From a snapshot file to a data directory. */

#include "node/snapshot/restore.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/dir.h"
#include "lib/base/disk.h"
#include "lib/base/file.h"
#include "lib/base/must.h"
#include "lib/base/text.h"
#include "node/bootstrap/identity.h"
#include "node/bootstrap/join.h"
#include "node/snapshot/restore_members.h"
#include "node/snapshot/snapshot_file.h"
#include "node/snapshot/store_file.h"
#include "node/snapshot/temp_data_dir.h"
#include "store/auth_state.h"
#include "store/mvcc/gaps.h"

#define SUFFIX ".restoring"

struct restore {
    const struct restore_options *options;
    struct snapshot_file file;
    struct identity identity;
    struct restore_members members;
    struct building building;
    bool is_inside; /* of the data directory, which exists */
    struct store_import *import;
    uint64_t done; /* bytes of the stream */
};

/* --- names --- */

/* The directory to build in: nobody else gives anything that name. */
static enum status begin_building(struct restore *r, struct fault *reterr)
{
    char path[DATA_DIR_PATH_MAX];
    const char *to = r->options->data_dir;
    size_t size = strlen(to);
    while (size > 1 && to[size - 1] == '/') {
        size--;
    }
    if (size == 0 || size + sizeof SUFFIX > sizeof path) {
        return fault_set(reterr, ST_INVALID,
                         "cannot use the data directory '%s': its path is %s",
                         to, size == 0 ? "empty" : "too long");
    }
    r->is_inside = access(to, F_OK) == 0;
    (void)snprintf(path, sizeof path, "%.*s%s", (int)size, to,
                   r->is_inside ? "/" DATA_DIR_RESTORING : SUFFIX);
    const enum status st =
        r->is_inside ? ST_OK : file_make_parents(path, 0700, reterr);
    return st == ST_OK ? building_begin(&r->building, path, reterr) : st;
}

enum status restore_finish(const char *data_dir, struct fault *reterr)
{
    char path[DATA_DIR_PATH_MAX + sizeof DATA_DIR_RESTORING];
    (void)snprintf(path, sizeof path, "%s/" DATA_DIR_RESTORING, data_dir);
    return rmdir(path) == 0
               ? disk_sync_directory(data_dir, reterr)
               : fault_sys(reterr, errno, "cannot remove '%s'", path);
}

/* Moves the store and the log into the existing data directory. The removal of
 * the subdirectory completes the restore. */
static enum status move_up(struct restore *r, struct fault *reterr)
{
    static const char *const names[] = {"wal", "store"};
    const char *from[] = {r->building.dir.wal, r->building.dir.store};
    const char *dir = r->options->data_dir;
    char to[count_of(names)][DATA_DIR_PATH_MAX + sizeof "/store"];
    size_t moved = 0;
    enum status st = building_check_free(dir, reterr);
    while (st == ST_OK && moved < count_of(names)) {
        (void)snprintf(to[moved], sizeof to[moved], "%s/%s", dir, names[moved]);
        if (rename(from[moved], to[moved]) == 0) {
            moved++;
        } else {
            st = fault_sys(reterr, errno, "cannot create '%s'", to[moved]);
        }
    }
    if (st == ST_OK) {
        st = disk_sync_directory(dir, reterr);
    }
    if (st == ST_OK && !r->options->stays_unfinished) {
        st = restore_finish(dir, reterr);
    }
    while (st != ST_OK && moved > 0) {
        (void)tree_remove(AT_FDCWD, to[--moved]);
    }
    return st;
}

/* rename(2) takes the place of an empty directory, and of nothing else. */
static enum status give_name(struct restore *r, struct fault *reterr)
{
    char to[DATA_DIR_PATH_MAX];
    (void)snprintf(to, sizeof to, "%.*s",
                   (int)(strlen(r->building.path) - (sizeof SUFFIX - 1)),
                   r->building.path);
    if (r->options->stays_unfinished &&
        mkdirat(r->building.lock_fd, DATA_DIR_RESTORING, 0700) != 0) {
        return fault_sys(reterr, errno, "cannot write to '%s'",
                         r->building.path);
    }
    const enum status st = disk_sync_directory(r->building.path, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (rename(r->building.path, to) != 0) {
        return errno == ENOTEMPTY || errno == EEXIST || errno == ENOTDIR
                   ? fault_set(reterr, ST_EXISTS,
                               "the snapshot was not restored, because another "
                               "process created '%s' meanwhile; retry with "
                               "another --data-dir",
                               to)
                   : fault_sys(reterr, errno,
                               "cannot move the data restored from the "
                               "snapshot to '%s'",
                               to);
    }
    return disk_sync_parent(to, reterr);
}

/* --- the state --- */

static enum status identify(struct restore *r, struct fault *reterr)
{
    const struct restore_options *o = r->options;
    struct restore_members *m = &r->members;
    enum status st = restore_members_choose(m, o, reterr);
    if (st == ST_OK) {
        st = identity_derive(m->name, o->cluster_token, m->cluster,
                             &r->identity, reterr);
    }
    return st == ST_OK && o->check_members != NULL
               ? o->check_members(o->arg, m->name, m->cluster, reterr)
               : st;
}

static bool is_identified(const struct restore *r)
{
    return r->identity.member_id != 0;
}

static enum status take(void *arg, struct bytes piece, struct fault *reterr)
{
    struct restore *r = arg;
    const struct restore_progress *p = &r->options->progress;
    struct store_transfer_info info;
    enum status st = store_import_write(r->import, piece, reterr);
    if (st == ST_OK && !is_identified(r) &&
        store_import_info(r->import, &info)) {
        st = restore_members_of_record(
            &r->members, store_import_record(r->import, MEMBERSHIP_RECORD),
            reterr);
        st = st == ST_OK ? identify(r, reterr) : st;
    }
    r->done += piece.size;
    if (p->moved != NULL) {
        p->moved(p->arg, r->done, r->file.stream_size);
    }
    return st;
}

/* What the log of the new cluster begins behind. */
struct origin {
    uint64_t index, term;
};

static bool names_witness(struct bytes record)
{
    struct membership *m = xcalloc(1, sizeof *m);
    const bool found =
        membership_read(record, m) == ST_OK && m->witness.id != 0;
    free(m);
    return found;
}

static enum status import_stream(struct restore *r, struct restore_result *ret,
                                 struct origin *at, struct fault *reterr)
{
    struct store_options so;
    const struct restore_options *o = r->options;
    store_options_default(&so);
    enum status st =
        store_import_begin(r->building.dir.store, &so, 0, &r->import, reterr);
    if (st == ST_OK && r->file.is_store) {
        st = store_file_each(&r->file, r->building.dir.store, take, r, reterr);
    } else if (st == ST_OK) {
        st = snapshot_file_each(&r->file, BACKUP_HEAD_SIZE, r->file.stream_size,
                                take, r, reterr);
    }
    const struct store_restart restart = {.bump_revision = o->bump_revision,
                                          .mark_compacted = o->mark_compacted};
    struct store_transfer_info info;
    if (st == ST_OK) {
        ret->had_witness =
            names_witness(store_import_record(r->import, MEMBERSHIP_RECORD));
        st = store_import_restart(r->import, &restart, reterr);
    }
    const struct store_identity identity = {.cluster_id =
                                                r->identity.cluster_id,
                                            .member_id = r->identity.member_id};
    if (st == ST_OK) {
        st = store_import_finish(r->import, &identity, reterr);
    }
    if (st == ST_OK) {
        const bool known = store_import_info(r->import, &info);
        must(known);
        ret->revision = info.revision;
        ret->keys_count = info.keys_count;
        *at = (struct origin){info.index, info.term};
        st = store_import_install(r->import, reterr);
    }
    store_import_free(r->import);
    r->import = NULL;
    return st;
}

/* Of a file as etcd has them.  Each member of the new cluster makes its state
 * of the same file, so the file alone says what it is. */
static enum status import_db(struct restore *r, struct restore_result *ret,
                             struct origin *at, struct fault *reterr)
{
    const struct restore_options *o = r->options;
    struct store_options so;
    struct store *store;
    struct fault why;
    *at = (struct origin){1, 1};
    const struct etcd_db_how how = {
        .index = at->index,
        .term = at->term,
        .shares = true,
        .with_settings = true,
        .bump_revision = o->bump_revision,
        .mark_compacted = o->mark_compacted,
        .progress = {.moved = o->progress.moved, .arg = o->progress.arg}};
    const struct store_identity identity = {.cluster_id =
                                                r->identity.cluster_id,
                                            .member_id = r->identity.member_id};
    store_options_default(&so);
    enum status st = store_open(r->building.dir.store, &so, &store, reterr);
    if (st != ST_OK) {
        return st;
    }
    st = etcd_db_load(&r->file.db, store, &how, &why);
    if (st != ST_OK) {
        st =
            fault_set(reterr, st, "cannot restore '%s': %s", o->file, why.text);
    } else {
        st = store_set_identity(store, &identity, reterr);
    }
    struct store_stats stats;
    store_stats(store, &stats);
    at->index = store_applied_index(store);
    ret->revision = store_revision(store);
    ret->keys_count = stats.keys_count;
    store_close(store);
    return st;
}

/* --- all of it --- */

/* The state's own members were another cluster's. */
static enum status set_members(struct restore *r, struct fault *reterr)
{
    struct membership *members =
        join_first_members(&r->identity, r->members.cluster);
    const enum status st = building_set_members(&r->building, members, reterr);
    free(members);
    return st;
}

#define LEAVES_MAX 10000

static void find_leaves(const struct restore_options *o, struct store *store)
{
    struct store_results *memory = store_results_new();
    struct kv_range_result all, one;
    struct buf key = {0}, end = {0};
    const size_t size = strlen(o->folder);
    buf_printf(&end, "%.*s0", (int)size - 1, o->folder);
    const struct kv_range_spec spec = {
        .keys = {bytes_of(o->folder), buf_bytes(&end)},
        .limit = LEAVES_MAX,
        .keys_only = true,
        .grouped = true,
        .group_from = (uint32_t)size};
    const enum status st = store_range(store, &spec, memory, &all, NULL);
    for (size_t i = 0; st == ST_OK && i < all.items_count; i++) {
        struct store_results *own = store_results_new();
        buf_clear(&key);
        buf_append(&key, all.items[i].key);
        buf_puts(&key, o->leaf);
        if (all.items[i].group &&
            store_range(store,
                        &(struct kv_range_spec){.keys.key = buf_bytes(&key)},
                        own, &one, NULL) == ST_OK &&
            one.items_count == 1) {
            o->on_leaf(o->arg, &one.items[0]);
        }
        store_results_free(own);
    }
    store_results_free(memory);
    buf_fini(&key);
    buf_fini(&end);
}

static enum status review(struct restore *r, struct fault *reterr)
{
    struct store_options so;
    struct store *store;
    struct auth_state users;
    struct buf urls = {0}, record = {0};
    store_options_default(&so);
    enum status st = store_open(r->building.dir.store, &so, &store, reterr);
    if (st != ST_OK) {
        return st;
    }
    for (size_t i = 0; i < r->members.count; i++) {
        buf_puts(&urls, (const char *)r->members.found[i].peer_urls.data);
        buf_append_byte(&urls, ',');
    }
    buf_append_byte(&urls, '\0');
    if (r->options->on_leaf != NULL) {
        find_leaves(r->options, store);
    }
    const bool is_valid = auth_state_read(store_record(store, "auth"), &users);
    must(is_valid); /* store_open() has read it */
    const size_t count = users.users_count;
    st = r->options->review(r->options->arg, (const char *)urls.data, &users,
                            reterr);
    if (st == ST_OK && users.users_count != count) {
        auth_state_write(&users, &record);
        st = store_keep_record(store, "auth", buf_bytes(&record), reterr);
    }
    store_close(store);
    arena_fini(&users.arena);
    buf_fini(&urls);
    buf_fini(&record);
    return st;
}

enum status restore_skip_revisions(const char *store_dir, int64_t *ret_revision,
                                   struct fault *reterr)
{
    struct store_options so;
    struct store *store;
    store_options_default(&so);
    enum status st = store_open(store_dir, &so, &store, reterr);
    if (st == ST_OK) {
        st = store_skip_revisions(store, clock_ns(CLOCK_REALTIME), reterr);
        *ret_revision = store_revision(store);
        store_close(store);
    }
    return st;
}

static enum status build(struct restore *r, struct restore_result *ret,
                         struct fault *reterr)
{
    struct origin at = {0, 0};
    enum status st = begin_building(r, reterr);
    if (st == ST_OK) {
        st = r->file.info.is_db ? import_db(r, ret, &at, reterr)
                                : import_stream(r, ret, &at, reterr);
    }
    if (st == ST_OK && r->options->review != NULL) {
        st = review(r, reterr);
    }
    if (st == ST_OK && r->options->skips_revisions) {
        st = restore_skip_revisions(r->building.dir.store, &ret->next_revision,
                                    reterr);
    }
    if (st == ST_OK) {
        st = set_members(r, reterr);
    }
    const struct building_log log = {
        .identity = {.cluster_id = r->identity.cluster_id,
                     .member_id = r->identity.member_id},
        .index = at.index,
        .index_term = at.term,
        .term = at.term};
    if (st == ST_OK) {
        st = building_make_log(&r->building, &log, reterr);
    }
    if (st == ST_OK) {
        st = data_dir_set_restored(&r->building.dir, at.index, reterr);
    }
    if (st == ST_OK) {
        struct directories unused;
        st = data_dir_begin_history(&r->building.dir, r->identity.cluster_id,
                                    r->identity.member_id, &unused, reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    return r->is_inside ? move_up(r, reterr) : give_name(r, reterr);
}

static enum status restore(struct restore *r, struct restore_result *ret,
                           struct fault *reterr)
{
    const struct restore_options *o = r->options;
    /* A review needs the snapshot's members, which are read only until the new
     * member is identified. */
    enum status st = o->initial_cluster != NULL && o->review == NULL
                         ? identify(r, reterr)
                         : ST_OK;
    if (st == ST_OK) {
        st = building_check_free(o->data_dir, reterr);
    }
    if (st == ST_OK) {
        st = snapshot_file_open(&r->file, o->file, reterr);
    }
    if (st == ST_OK && !o->skip_hash_check && !r->file.is_store) {
        st = snapshot_file_verify(&r->file, NULL, reterr);
    }
    if (st == ST_OK && !is_identified(r) && r->file.info.is_db) {
        st = restore_members_of_db(&r->members, &r->file.db, reterr);
        st = st == ST_OK ? identify(r, reterr) : st;
    }
    if (st != ST_OK) {
        return st;
    }
    /* etcd's format has no place for a witness. */
    ret->may_have_had_witness = r->file.info.is_db && r->members.count == 2;
    st = build(r, ret, reterr);
    ret->store_revision = st == ST_OK && r->file.is_store
                              ? ret->revision - (int64_t)o->bump_revision
                              : 0;
    ret->made_ns = r->file.info.head.made_ns;
    ret->cluster_id = r->identity.cluster_id;
    ret->member_id = r->identity.member_id;
    building_end(&r->building, st != ST_OK);
    return st;
}

enum status restore_snapshot(const struct restore_options *o,
                             struct restore_result *ret, struct fault *reterr)
{
    struct restore *r = xcalloc(1, sizeof *r);
    ret->had_witness = false;
    r->options = o;
    r->building.lock_fd = -1;
    r->file.fd = -1;
    const enum status st = restore(r, ret, reterr);
    snapshot_file_close(&r->file);
    restore_members_fini(&r->members);
    free(r);
    return st;
}
