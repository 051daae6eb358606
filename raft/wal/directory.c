/* Listing the directory and looking at the first sector of each segment. */

#include "raft/wal/directory.h"

#include <stdio.h>
#include <stdlib.h>

#include "lib/base/must.h"
#include "raft/wal/scan.h"

static void take_name(void *arg, const char *name)
{
    struct directory *d = arg;
    const uint32_t id = segment_id(name);
    if (id > 0) {
        d->found = xrealloc(d->found, (d->count + 1) * sizeof d->found[0]);
        d->found[d->count++] = (struct found){.id = id};
    } else if (strcmp(name, MAKING_NAME) == 0) {
        d->making = true;
    } else {
        char start[sizeof "00000001.wal"];
        (void)snprintf(start, sizeof start, "%.*s", (int)sizeof start - 1,
                       name);
        const uint32_t copied_id = segment_id(start);
        if (d->foreign[0] == '\0' || copied_id > d->copied_id) {
            (void)snprintf(d->foreign, sizeof d->foreign, "%s", name);
            d->copied_id = copied_id;
        }
    }
}

#define PROBED_SECTORS 512u

/* A file whose first sector was never written under its name is a spare.  That
 * sector is synced before any other is written: when a later one is there, the
 * first was too. */
static enum status look_past_start(struct scan *s, enum scan_found first,
                                   struct found *f, struct fault *reterr)
{
    const uint32_t end =
        f->sectors < PROBED_SECTORS ? f->sectors : PROBED_SECTORS;
    uint32_t damaged_end = 0;
    bool is_begun = false;
    for (uint32_t n = 0; n < end && !is_begun; n++) {
        uint8_t *sector;
        struct sector_verdict v;
        const enum status st = scan_sector(s, n, &sector, &v, reterr);
        if (st != ST_OK) {
            return st;
        }
        f->unclean |= n == 0 && v.unclean;
        damaged_end = v.state == SECTOR_DAMAGED ? n + 1 : damaged_end;
        is_begun = n > 0 && v.state == SECTOR_GOOD;
    }
    if (first == SCAN_NOTHING && !is_begun) {
        f->kind = FOUND_SPARE;
        return ST_OK;
    }
    bool has_record;
    const enum status st = scan_resume(s, UINT64_MAX, &has_record, reterr);
    f->kind = has_record ? FOUND_LIVE : FOUND_DAMAGED;
    f->why = first == SCAN_NOTHING ? "its first sector is missing"
                                   : "its first sector is damaged";
    f->head.last_index = s->last_index;
    f->written_max = is_begun || damaged_end == end ? 0 : damaged_end;
    return st;
}

static enum status look_at_file(struct disk_file *file, struct found *f,
                                struct fault *reterr)
{
    uint64_t size = 0;
    enum status st = file->disk->ops->size(file, &size, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (size == 0 || size % SECTOR_SIZE != 0 ||
        size / SECTOR_SIZE > SECTOR_NUMBER_MAX) {
        f->kind = FOUND_DAMAGED;
        f->why = "the size of the WAL file is invalid, so it may have been "
                 "truncated";
        return ST_OK;
    }
    struct scan s;
    enum scan_found found = SCAN_NOTHING;
    struct scan_bad bad;
    f->sectors = (uint32_t)(size / SECTOR_SIZE);
    scan_init(&s, file, f->id, f->sectors);
    st = scan_record(&s, &found, &bad, reterr);
    if (st == ST_OK && found == SCAN_RECORD) {
        f->kind = FOUND_LIVE;
        f->head = s.head;
        if (s.head.file_sectors != f->sectors) {
            f->kind = FOUND_DAMAGED;
            f->why = "the WAL file has been truncated or extended since it was "
                     "created";
        }
    } else if (st == ST_OK && found == SCAN_TOO_NEW) {
        st = fault_set(reterr, ST_INVALID,
                       "WAL segment %08x was written by a later version of "
                       "keelfs: run that version",
                       f->id);
    } else if (st == ST_OK) {
        st = look_past_start(&s, found, f, reterr);
    }
    scan_fini(&s);
    return st;
}

static enum status look_at(struct disk *disk, struct found *f,
                           struct fault *reterr)
{
    char name[SEGMENT_NAME_SIZE];
    struct disk_file *file = NULL;
    segment_name(f->id, name);
    enum status st = disk->ops->open(disk, name, false, &file, reterr);
    if (st == ST_OK) {
        st = look_at_file(file, f, reterr);
        disk->ops->close(file);
    }
    return st;
}

enum status directory_read(struct disk *disk, struct directory *ret,
                           struct fault *reterr)
{
    struct directory d = {0};
    enum status st = disk->ops->list(disk, take_name, &d, reterr);
    /* Other files are harmless, unless they stand where segments should. */
    if (st == ST_OK && d.copied_id > (d.count > 0 ? d.found[0].id : 0) &&
        directory_find(&d, d.copied_id) == NULL) {
        st = fault_set(reterr, ST_INVALID,
                       "the WAL directory contains '%s', but not the segment "
                       "%08x.wal: give the file its old name and contents back",
                       d.foreign, d.copied_id);
    } else if (st == ST_OK && d.foreign[0] != '\0' && d.count == 0) {
        st = fault_set(reterr, ST_INVALID,
                       "the WAL directory contains '%s', which is not a WAL "
                       "file: give the WAL a directory of its own",
                       d.foreign);
    }
    for (size_t i = 0; i < d.count && st == ST_OK; i++) {
        must(i == 0 || d.found[i - 1].id < d.found[i].id);
        st = look_at(disk, &d.found[i], reterr);
    }
    if (st != ST_OK) {
        directory_fini(&d);
        return st;
    }
    *ret = d;
    return ST_OK;
}

void directory_fini(struct directory *d)
{
    free(d->found);
    *d = (struct directory){0};
}

const struct found *directory_find(const struct directory *d, uint32_t id)
{
    for (size_t i = 0; i < d->count; i++) {
        if (d->found[i].id == id) {
            return &d->found[i];
        }
    }
    return NULL;
}
