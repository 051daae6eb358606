#include "cmd/share/local/journal.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include "cmd/share/files/stage.h"
#include "cmd/share/rules/ledger_codec.h"
#include "lib/base/file.h"

#define JOURNAL "journal"
#define FORMAT  1

/* It names its roots itself, because the settings may change before a boot. */
struct journal {
    struct arena arena;
    struct ledger roots;
    struct side side;
    struct steps steps;
};

static void encode(const struct ledger *l, const struct steps *steps,
                   struct buf *to)
{
    write_u8(to, FORMAT);
    write_u8(to, (uint8_t)l->roots_count);
    for (size_t i = 0; i < l->roots_count; i++) {
        write_sized(to, bytes_of(l->roots[i].local));
    }
    for (size_t i = 0; i < steps->count; i++) {
        write_sized(to, bytes_of(steps->all[i].key));
        entry_write(to, &steps->all[i].from);
        entry_write(to, &steps->all[i].to);
    }
    ledger_seal(to);
}

static bool decode(struct bytes data, struct journal *j)
{
    bool is_valid = ledger_unseal(&data);
    struct reader r = reader_of(data);
    struct steps *steps = &j->steps;
    is_valid &= read_u8(&r) == FORMAT;
    j->roots.roots_count = read_u8(&r) % (SHARE_ROOTS_MAX + 1);
    for (size_t i = 0; i < j->roots.roots_count; i++) {
        j->roots.roots[i].local = arena_text(&j->arena, read_sized(&r));
    }
    while (is_valid && reader_ok(&r) && r.left.size > 0) {
        struct step step = {.key = arena_text(&j->arena, read_sized(&r))};
        entry_read(&r, &step.from);
        entry_read(&r, &step.to);
        is_valid = key_is_valid(&j->roots, step.key);
        steps->all = arena_grow(&j->arena, steps->all, steps->count,
                                &steps->capacity, sizeof step);
        steps->all[steps->count++] = step;
    }
    return is_valid && reader_done(&r);
}

static enum status lock(struct records *r, struct fault *reterr)
{
    if (r->journal_lock >= 0) {
        return ST_OK;
    }
    r->journal_lock = open(r->directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return r->journal_lock >= 0 && flock(r->journal_lock, LOCK_EX) == 0
               ? ST_OK
               : fault_sys(reterr, errno, "cannot lock %s", r->directory);
}

static void unlock(struct records *r)
{
    (void)close(r->journal_lock);
    r->journal_lock = -1;
}

/* A damaged journal is dropped. The files then count as edits, and are tried.
 */
static enum status finish(struct records *r, bool takes_back,
                          struct fault *reterr)
{
    scoped_buf data = {0};
    struct journal j = {.side = {.ledger = &j.roots}};
    enum status st = lock(r, reterr);
    st = st == ST_OK ? records_read(r, JOURNAL, &data, reterr) : st;
    if (st == ST_OK && !decode(buf_bytes(&data), &j)) {
        j.steps.count = 0;
    }
    if (st == ST_OK && takes_back) {
        st = stage_reverse(&j.side, &j.steps, reterr);
    }
    st = st == ST_OK ? stage_sync(&j.side, &j.steps, reterr) : st;
    st = st == ST_OK ? file_delete(r->directory, JOURNAL, reterr) : st;
    if (st == ST_OK) {
        stage_remove(&j.side, &j.steps);
    }
    arena_fini(&j.arena);
    unlock(r);
    return st == ST_NOT_FOUND && data.size == 0 ? ST_OK : st;
}

enum status journal_install(struct records *r, const struct side *local,
                            struct steps *steps, struct fault *reterr)
{
    scoped_buf data = {0};
    enum status st = lock(r, reterr);
    st = st == ST_OK ? stage_prepare(local, steps, reterr) : st;
    if (st == ST_OK) {
        encode(local->ledger, steps, &data);
        st = file_write(r->directory, JOURNAL, 0600, buf_bytes(&data), reterr);
    }
    if (st != ST_OK) {
        stage_remove(local, steps);
        unlock(r);
        return st;
    }
    return stage_apply(local, steps, reterr);
}

enum status journal_commit(struct records *r, struct fault *reterr)
{
    return finish(r, false, reterr);
}

bool journal_exists(const struct records *r)
{
    return file_exists(r->directory, JOURNAL);
}

enum status journal_take_back(struct records *r, struct fault *reterr)
{
    return file_exists(r->directory, JOURNAL) ? finish(r, true, reterr) : ST_OK;
}
