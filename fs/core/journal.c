/* The journal consists of a header, followed by slots in fixed size classes.
 *
 * A record is never changed in place. Its new version goes to another slot, and
 * both slots store the number of the commit at which the new version replaces
 * the old. Numbers are in native byte order, because the journal never leaves
 * this machine. */

#include "fs/core/journal.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/hash/crc32c.h"

#define MAGIC       0x6c6e726aU
#define LAYOUT      2
#define FIRST_BYTES 65536
/* The first size classes grow in steps of 32 bytes. Each later class is twice
 * as large as the previous one. */
#define SMALL_CLASSES 16
/* From this size class on (1 MiB), the memory of an unused slot is returned to
 * the kernel. */
#define PUNCHED_CLASS 26
#define LOAD_ATTEMPTS 5
/* A journal smaller than this is never compacted. */
#define SLACK_BYTES (UINT64_C(1) << 20)

/* The offsets between which the slots lie. */
struct extent {
    uint64_t start, end;
};

struct head {
    uint32_t magic, layout;
    uint64_t committed; /* the number of the last commit */
    /* The number of processes that have written to the journal. */
    uint32_t writers;
    /* The number of attempts to load the journal since the last attempt that
     * ran to its end. */
    uint32_t loads;
    /* How many times the slots that hold the records were relocated. The lowest
     * bit is the index of the entry in `extents` that gives their current
     * location. */
    uint64_t moves;
    struct extent extents[2];
};

struct slot {
    /* The record is valid from commit `first` until before commit `end`. `end`
     * is 0 if it has not been replaced or removed. */
    uint64_t first, end;
    /* The size of the record that follows this header. */
    uint64_t size;
    /* The record's owner. Only the process that wrote the record may use it. */
    struct fs_journal_entry *entry;
    uint32_t sum;
    uint8_t size_class, kind;
};

static struct head *head_of(const struct fs_journal *j)
{
    return (void *)j->map;
}

static struct extent *extent_of(const struct fs_journal *j)
{
    return &head_of(j)->extents[head_of(j)->moves % 2];
}

static struct slot *slot_at(const struct fs_journal *j, uint64_t offset)
{
    return (void *)(j->map + offset);
}

static uint64_t class_size(unsigned size_class)
{
    return size_class < SMALL_CLASSES
               ? (size_class + UINT64_C(2)) * 32
               : UINT64_C(1024) << (size_class - SMALL_CLASSES);
}

/* A compiler barrier. The process can be killed between any two writes to the
 * journal, so they must stay in order. No CPU barrier is needed, because the
 * next process reads the journal much later. */
static void keep_order(void)
{
    atomic_signal_fence(memory_order_seq_cst);
}

static bool is_live(const struct fs_journal *j, const struct slot *s)
{
    const uint64_t committed = head_of(j)->committed;
    return s->first != 0 && s->first <= committed &&
           (s->end == 0 || s->end > committed);
}

/* --- reading --- */

static bool slots_fit(const struct fs_journal *j)
{
    const uint64_t used = extent_of(j)->end;
    uint64_t at = extent_of(j)->start;
    if (at < sizeof(struct head) || at > used || at % sizeof at != 0) {
        return false;
    }
    while (used <= j->size && at + sizeof(struct slot) <= used) {
        const struct slot *s = slot_at(j, at);
        if (s->size_class >= FS_JOURNAL_CLASSES ||
            s->size > class_size(s->size_class) - sizeof *s) {
            return false;
        }
        at += class_size(s->size_class);
    }
    return at == used && used <= j->size;
}

static enum status check(const struct fs_journal *j, struct fault *reterr)
{
    const struct head *h = head_of(j);
    if (h->magic == MAGIC && h->layout != LAYOUT) {
        return fault_set(reterr, ST_UNSUPPORTED,
                         "its state was saved by an unknown version of keelfs");
    }
    return h->magic == MAGIC && h->loads < LOAD_ATTEMPTS && slots_fit(j)
               ? ST_OK
               : fault_set(reterr, ST_CORRUPT, "its saved state is damaged");
}

enum status fs_journal_open(int fd, struct fs_journal **ret,
                            struct fault *reterr)
{
    struct stat file;
    if (fstat(fd, &file) != 0 ||
        (file.st_size == 0 && ftruncate(fd, FIRST_BYTES) != 0)) {
        return fault_sys(reterr, errno, "cannot create the mount's journal");
    }
    const size_t size = file.st_size == 0 ? FIRST_BYTES : (size_t)file.st_size;
    void *map = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (map == MAP_FAILED) {
        return fault_sys(reterr, errno, "cannot map the mount's journal");
    }
    struct fs_journal *j = xmalloc(sizeof *j);
    *j = (struct fs_journal){.fd = fd, .map = map, .size = size};
    for (size_t i = 0; i < FS_JOURNAL_KINDS; i++) {
        list_init(&j->changed[i]);
    }
    if (file.st_size == 0) {
        *head_of(j) = (struct head){
            .magic = MAGIC,
            .layout = LAYOUT,
            .extents = {{sizeof(struct head), sizeof(struct head)}}};
    }
    const enum status st = check(j, reterr);
    if (st != ST_OK) {
        fs_journal_close(j);
        return st;
    }
    *ret = j;
    return ST_OK;
}

void fs_journal_close(struct fs_journal *j)
{
    if (j == NULL) {
        return;
    }
    (void)munmap(j->map, j->size);
    for (size_t i = 0; i < FS_JOURNAL_CLASSES; i++) {
        buf_fini(&j->unused[i]);
    }
    buf_fini(&j->ending);
    free(j);
}

bool fs_journal_next(const struct fs_journal *j, enum fs_journal_kind kind,
                     uint64_t *cursor, struct reader *ret)
{
    *cursor = *cursor == 0 ? extent_of(j)->start : *cursor;
    while (*cursor < extent_of(j)->end) {
        const struct slot *s = slot_at(j, *cursor);
        *cursor += class_size(s->size_class);
        if (s->kind == kind && is_live(j, s)) {
            *ret = reader_of((struct bytes){(const uint8_t *)(s + 1), s->size});
            ret->failed = crc32c(0, ret->left) != s->sum;
            return true;
        }
    }
    return false;
}

void fs_journal_load_begin(struct fs_journal *j)
{
    head_of(j)->loads++;
}

void fs_journal_load_end(struct fs_journal *j)
{
    head_of(j)->loads = 0;
}

/* --- writing --- */

static void push(struct buf *offsets, uint64_t offset)
{
    memcpy(buf_extend(offsets, sizeof offset), &offset, sizeof offset);
}

/* Removes and returns the last offset in the list, or returns 0 if the list is
 * empty. */
static uint64_t pop(struct buf *offsets)
{
    uint64_t offset = 0;
    if (offsets->size > 0) {
        offsets->size -= sizeof offset;
        memcpy(&offset, offsets->data + offsets->size, sizeof offset);
    }
    return offset;
}

static void end_record(struct fs_journal *j, uint64_t offset)
{
    slot_at(j, offset)->end = head_of(j)->committed + 1;
    push(&j->ending, offset);
}

/* Returns the range's memory to the system. A failure only wastes memory. */
static void punch(const struct fs_journal *j, uint64_t start, uint64_t end)
{
    (void)fallocate(j->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                    (off_t)start, (off_t)(end - start));
}

static void release(struct fs_journal *j, uint64_t offset)
{
    struct slot *s = slot_at(j, offset);
    s->first = 0;
    push(&j->unused[s->size_class], offset);
    if (s->size_class >= PUNCHED_CLASS) {
        punch(j, offset + sizeof *s, offset + class_size(s->size_class));
    }
}

uint32_t fs_journal_begin(struct fs_journal *j, bool keeps)
{
    for (uint64_t at = extent_of(j)->start; at < extent_of(j)->end;
         at += class_size(slot_at(j, at)->size_class)) {
        /* Free the slots without a committed record. That includes slots that a
         * killed process wrote but did not commit. */
        if (!is_live(j, slot_at(j, at))) {
            release(j, at);
        } else if (keeps) {
            slot_at(j, at)->end = 0;
        } else {
            end_record(j, at);
        }
    }
    return head_of(j)->writers++;
}

static bool make_room(struct fs_journal *j, uint64_t needed)
{
    if (needed <= j->size) {
        return true;
    }
    const size_t size = needed > 2 * j->size ? needed : 2 * j->size;
    void *map = ftruncate(j->fd, (off_t)size) == 0
                    ? mremap(j->map, j->size, size, MREMAP_MAYMOVE)
                    : MAP_FAILED;
    if (map != MAP_FAILED) {
        j->map = map;
        j->size = size;
    }
    return map != MAP_FAILED;
}

/* Returns the offset of an unused slot for a record of that size, or 0. */
static uint64_t allocate(struct fs_journal *j, size_t size)
{
    unsigned size_class = 0;
    while (class_size(size_class) - sizeof(struct slot) < size) {
        size_class++;
    }
    uint64_t offset = pop(&j->unused[size_class]);
    const uint64_t end = extent_of(j)->end + class_size(size_class);
    if (offset == 0 && make_room(j, end)) {
        offset = extent_of(j)->end;
        *slot_at(j, offset) = (struct slot){.size_class = (uint8_t)size_class};
        keep_order();
        extent_of(j)->end = end;
    }
    return offset;
}

void fs_journal_put(struct fs_journal *j, enum fs_journal_kind kind,
                    struct fs_journal_entry *e, struct bytes record)
{
    if (e->link.next != NULL) {
        list_remove(&e->link);
    }
    if (e->offset != 0) {
        j->live_bytes -= class_size(slot_at(j, e->offset)->size_class);
        end_record(j, e->offset);
    }
    *e = (struct fs_journal_entry){.offset = 0};
    if (record.size == 0 || !fs_journal_is_valid(j)) {
        return;
    }
    e->offset = allocate(j, record.size);
    if (e->offset == 0) {
        head_of(j)->magic = 0;
        return;
    }
    struct slot *s = slot_at(j, e->offset);
    s->first = head_of(j)->committed + 1;
    keep_order();
    s->end = 0;
    s->size = record.size;
    s->entry = e;
    j->live_bytes += class_size(s->size_class);
    s->sum = crc32c(0, record);
    s->kind = (uint8_t)kind;
    memcpy(s + 1, record.data, record.size);
}

void fs_journal_commit(struct fs_journal *j)
{
    keep_order();
    head_of(j)->committed++;
    keep_order();
    for (uint64_t offset; (offset = pop(&j->ending)) != 0;) {
        release(j, offset);
    }
}

/* Copies the live slots to `start`, outside the current extent, and then
 * switches to the copies with a single memory write. */
static void move_slots(struct fs_journal *j, uint64_t start)
{
    struct head *h = head_of(j);
    uint64_t to = start;
    for (uint64_t at = extent_of(j)->start; at < extent_of(j)->end;
         at += class_size(slot_at(j, at)->size_class)) {
        const struct slot *s = slot_at(j, at);
        if (is_live(j, s)) {
            memcpy(slot_at(j, to), s, sizeof *s + s->size);
            s->entry->offset = to;
            to += class_size(s->size_class);
        }
    }
    h->extents[(h->moves + 1) % 2] = (struct extent){start, to};
    keep_order();
    h->moves++;
    keep_order();
}

void fs_journal_compact(struct fs_journal *j)
{
    const uint64_t end = extent_of(j)->end;
    if (end <= 4 * j->live_bytes + SLACK_BYTES || !fs_journal_is_valid(j) ||
        !make_room(j, end + j->live_bytes)) {
        return;
    }
    /* Move the slots to the front in two steps, by way of the free space at the
     * end. A direct move would overwrite committed records. */
    move_slots(j, end);
    move_slots(j, sizeof(struct head));
    punch(j, extent_of(j)->end, j->size);
    for (size_t i = 0; i < FS_JOURNAL_CLASSES; i++) {
        buf_fini(&j->unused[i]);
    }
}

bool fs_journal_is_valid(const struct fs_journal *j)
{
    return head_of(j)->magic == MAGIC;
}
