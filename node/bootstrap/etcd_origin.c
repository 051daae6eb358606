#include "node/bootstrap/etcd_origin.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "lib/base/codec.h"
#include "lib/base/disk.h"
#include "lib/base/file.h"
#include "lib/base/hash/crc32c.h"
#include "lib/base/log.h"
#include "store/command.h"

#define RECORD_NAME "etcd-origin"
#define RECORD_SIZE 81
#define PATH_SIZE   (DATA_DIR_PATH_MAX + 16)

static const char marker_text[] =
    "keelfs has migrated this data directory, and has accepted writes since.\n"
    "etcd's files in member/ lack them, so this file keeps etcd from "
    "starting.\n"
    "To return to etcd with those writes, restore a snapshot of keelfs.\n"
    "To return without them, stop keelfs and remove this file on every "
    "member.\n";

void etcd_position_write(struct buf *to, struct etcd_position p)
{
    write_u64(to, p.term);
    write_u64(to, p.index);
}

struct etcd_position etcd_position_read(struct reader *r)
{
    const uint64_t term = read_u64(r);
    return (struct etcd_position){.term = term, .index = read_u64(r)};
}

/* Overwrites one sector in place, which is atomic and works on a full disk. */
static enum status overwrite(const char *directory, const char *name,
                             struct bytes contents, struct fault *reterr)
{
    char path[PATH_SIZE];
    (void)snprintf(path, sizeof path, "%s/%s", directory, name);
    const int fd =
        open(path, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0) {
        return fault_sys(reterr, errno, "cannot create '%s'", path);
    }
    int error = file_write_all(fd, contents);
    if (error == 0 && fsync(fd) != 0) {
        error = errno;
    }
    (void)close(fd);
    const enum status st = disk_sync_directory(directory, reterr);
    return error == 0 ? st
                      : fault_sys(reterr, error, "cannot write '%s'", path);
}

bool etcd_origin_read(struct bytes record, struct etcd_origin *to)
{
    const struct bytes body = {record.data, RECORD_SIZE - 4};
    if (record.size != RECORD_SIZE ||
        get_u32(record.data + body.size) != crc32c(0, body) ||
        record.data[0] > ETCD_ORIGIN_OUTDATED) {
        return false;
    }
    struct reader r = reader_of(body);
    to->state = read_u8(&r);
    to->converted = etcd_position_read(&r);
    to->stamp = read_u64(&r);
    to->cluster_id = read_u64(&r);
    to->last = etcd_position_read(&r);
    to->change = etcd_position_read(&r);
    to->change_crc = read_u32(&r);
    to->checked_index = read_u64(&r);
    return true;
}

void etcd_origin_load(const struct data_dir *dir, struct etcd_origin *ret)
{
    char path[PATH_SIZE];
    uint8_t record[RECORD_SIZE];
    *ret = (struct etcd_origin){.dir = dir};
    (void)snprintf(path, sizeof path, "%s/" RECORD_NAME, dir->store);
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return;
    }
    const ssize_t size = read(fd, record, sizeof record);
    (void)close(fd);
    if (size < 0 ||
        !etcd_origin_read((struct bytes){record, (size_t)size}, ret)) {
        log_warn("'%s' is damaged, so keelfs cannot tell whether etcd has run "
                 "since the migration",
                 path);
        return;
    }
    if (etcd_origin_has_marker(dir)) {
        ret->state = ETCD_ORIGIN_WRITTEN;
    }
}

enum status etcd_origin_save(const struct etcd_origin *o,
                             const struct data_dir *to, struct fault *reterr)
{
    scoped_buf b = {0};
    write_u8(&b, (uint8_t)o->state);
    etcd_position_write(&b, o->converted);
    write_u64(&b, o->stamp);
    write_u64(&b, o->cluster_id);
    etcd_position_write(&b, o->last);
    etcd_position_write(&b, o->change);
    write_u32(&b, o->change_crc);
    write_u64(&b, o->checked_index);
    write_u32(&b, crc32c(0, buf_bytes(&b)));
    must(b.size == RECORD_SIZE);
    return overwrite(to->store, RECORD_NAME, buf_bytes(&b), reterr);
}

bool etcd_origin_has_marker(const struct data_dir *dir)
{
    char path[PATH_SIZE];
    (void)snprintf(path, sizeof path, "%s/" DATA_DIR_ETCD_MARKER, dir->path);
    return access(path, F_OK) == 0;
}

enum status etcd_origin_set_written(struct etcd_origin *o, struct fault *reterr)
{
    const enum etcd_origin_state before =
        atomic_exchange(&o->state, ETCD_ORIGIN_WRITTEN);
    struct fault why;
    if (overwrite(o->dir->path, DATA_DIR_ETCD_MARKER, bytes_of(marker_text),
                  &why) == ST_OK) {
        log_info("etcd's files lack the writes to keelfs, so "
                 "'%s/" DATA_DIR_ETCD_MARKER "' now keeps etcd from starting",
                 o->dir->path);
    } else {
        log_warn("%s; do not start etcd in this directory, because its files "
                 "are outdated",
                 why.text);
    }
    const enum status st = etcd_origin_save(o, o->dir, reterr);
    /* A failure is fatal only if a later start could discard the write. */
    return before == ETCD_ORIGIN_WRITTEN || before == ETCD_ORIGIN_UNKNOWN ||
                   etcd_origin_has_marker(o->dir)
               ? ST_OK
               : st;
}

/* --- recognizing a client's write --- */

/* The migration itself promotes members, and they publish their names. */
static bool changes_members(struct bytes command)
{
    struct membership_stamp stamp;
    struct membership_change changes[RAFT_CHANGES_MAX];
    size_t count = 0;
    bool found = false;
    const enum status st = membership_decode(command, &stamp, changes, &count);
    for (size_t i = 0; st == ST_OK && i < count; i++) {
        found |= changes[i].op != MEMBERSHIP_PROMOTE &&
                 changes[i].op != MEMBERSHIP_PUBLISH;
    }
    return found;
}

/* A cluster whose clients only read still logs logins, expiries and upkeep. */
static bool changes_data(const struct command *c)
{
    switch (c->type) {
    case COMMAND_AUTH:
        return c->auth.op != AUTH_LOGIN;
    case COMMAND_LEASE_REVOKE:
        return c->lease_term == 0;
    case COMMAND_LEASE_CHECKPOINT:
    case COMMAND_COMPACT:
    case COMMAND_BUDGET:
    case COMMAND_ALARM:
        return false;
    default:
        return true;
    }
}

static bool is_write(const struct raft_entry *e)
{
    const struct bytes payload = payload_bytes(e->payload);
    if (e->type != RAFT_ENTRY_NORMAL) {
        struct raft_conf_change cc;
        return raft_conf_change_decode(e->type, payload, &cc) == ST_OK &&
               changes_members(cc.context);
    }
    if (membership_is_command(payload)) {
        return changes_members(payload);
    }
    scoped_arena arena = {0};
    struct command c;
    return command_decode(payload, &arena, &c) == ST_OK && changes_data(&c);
}

static bool is_unwritten(const struct etcd_origin *o)
{
    return o->state == ETCD_ORIGIN_UNWRITTEN ||
           o->state == ETCD_ORIGIN_OUTDATED;
}

static void note_file(void *arg, const char *name)
{
    (void)name;
    *(bool *)arg = true;
}

static void note_write(void *arg, const struct raft_entry *e)
{
    bool *has_write = arg;
    *has_write = *has_write || is_write(e);
}

enum status etcd_origin_verify(struct etcd_origin *o,
                               const struct wal_options *options,
                               struct fault *reterr)
{
    if (!is_unwritten(o)) {
        return ST_OK;
    }
    struct disk *disk;
    const enum status st = disk_open(o->dir->wal, &disk, reterr);
    if (st != ST_OK) {
        return st;
    }
    /* The member's start reports a WAL that is missing or damaged. */
    struct wal *wal = NULL;
    struct wal_recovery found = {0};
    struct fault why;
    bool has_log = false, has_write = false, is_complete = false;
    if (disk->ops->list(disk, note_file, &has_log, &why) != ST_OK || !has_log) {
        disk->ops->free(disk);
    } else if (wal_open(disk, options, note_write, &has_write, &found, &wal,
                        &why) == ST_OK) {
        is_complete = found.start_index <= o->checked_index;
        wal_close(wal);
    }
    if (found.torn) {
        log_warn("repaired the WAL by discarding an incomplete last write: %s",
                 found.torn_text);
    }
    if (has_write) {
        return etcd_origin_set_written(o, reterr);
    }
    if (!is_complete) {
        o->state = ETCD_ORIGIN_UNKNOWN;
    }
    return ST_OK;
}

void etcd_origin_note_trim(struct etcd_origin *o, uint64_t index)
{
    struct fault why;
    if (is_unwritten(o) && index > o->checked_index) {
        o->checked_index = index;
        if (etcd_origin_save(o, o->dir, &why) != ST_OK) {
            log_warn("%s", why.text); /* the next start assumes writes */
        }
    }
}

enum status etcd_origin_check_save(struct etcd_origin *o,
                                   const struct raft_message *save,
                                   struct fault *reterr)
{
    if (o->state == ETCD_ORIGIN_NONE || o->state == ETCD_ORIGIN_WRITTEN) {
        return ST_OK;
    }
    bool writes = save->snapshot != NULL && o->state != ETCD_ORIGIN_UNKNOWN &&
                  save->snapshot->index > o->unwritten_index;
    for (size_t i = 0; !writes && i < save->entries.count; i++) {
        writes = is_write(&save->entries.list[i]);
    }
    if (!writes && save->snapshot != NULL) {
        etcd_origin_note_trim(o, save->snapshot->index);
    }
    return writes ? etcd_origin_set_written(o, reterr) : ST_OK;
}
