/* Counts the uses of a join token that admits several machines.
 *
 * The registry has no compare-and-swap, but creating a record is atomic. So the
 * Nth use is the record keelfs.use.TOKEN.N, which a member creates only after
 * it has seen use N - 1. The record names its machine until that join is
 * complete, so a retry takes no second use.
 *
 * Only the last WINDOW records are kept. A slow member could create a deleted
 * number again, so a use counts only if it is seen inside the window after its
 * creation. */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "admin/enroll/agent.h"

#define WINDOW       32
#define ATTEMPTS_MAX 100

struct uses {
    char prefix[RECORD_NAME_SIZE];
    struct buf numbers;
    int64_t last;
};

static struct uses uses_of(const char *token)
{
    struct uses u = {.last = 0};
    (void)snprintf(u.prefix, sizeof u.prefix, RECORD_USE "%.12s.", token);
    return u;
}

static enum status list_uses(struct agent *a, struct uses *u)
{
    const enum status st = registry_list(a->registry, u->prefix, &u->numbers);
    u->last = 0;
    registry_each (number, &u->numbers) {
        const int64_t n = strtoll(number, NULL, 10);
        u->last = n > u->last ? n : u->last;
    }
    return st;
}

static bool is_in_window(const struct uses *u, const char *number)
{
    return strtoll(number, NULL, 10) > u->last - WINDOW;
}

static bool names_machine(const struct buf *record, const void *machine)
{
    return fields_has(record, "machine", machine);
}

/* Returns ST_NOT_FOUND unless one of the listed uses belongs to the machine. */
static enum status find_own(struct agent *a, const char *machine,
                            struct uses *u)
{
    scoped_buf own = {0};
    bool is_found = false;
    enum status st =
        registry_select(a->registry, u->prefix, names_machine, machine, &own);
    st = st == ST_OK ? list_uses(a, u) : st;
    registry_each (number, &own) {
        is_found |= is_in_window(u, number);
    }
    return st == ST_OK && !is_found ? ST_NOT_FOUND : st;
}

enum status uses_count(struct agent *a, const char *token, int64_t *ret)
{
    struct uses u = uses_of(token);
    const enum status st = list_uses(a, &u);
    *ret = u.last;
    buf_fini(&u.numbers);
    return st;
}

enum status uses_begin(struct agent *a, const char *token, int64_t count,
                       const char *machine)
{
    struct uses u = uses_of(token);
    scoped_buf record = {0};
    enum status st;
    fields_set(&record, "machine", machine);
    for (int i = 0; (st = find_own(a, machine, &u)) == ST_NOT_FOUND; i++) {
        char next[24];
        (void)snprintf(next, sizeof next, "%" PRId64, u.last + 1);
        st = u.last >= count ? ST_DENIED
             : i == ATTEMPTS_MAX
                 ? ST_BUSY
                 : registry_create(a->registry, u.prefix, next, &record);
        if (st != ST_OK && st != ST_USER_EXISTS) {
            break;
        }
    }
    /* The uses of a revoked token are deleted, so they prove nothing unless the
     * token still exists. */
    if (st == ST_OK) {
        st = registry_get(a->registry, RECORD_TOKEN, token, &record, NULL);
    }
    registry_each (number, &u.numbers) {
        if (st == ST_OK && !is_in_window(&u, number)) {
            st = registry_delete(a->registry, u.prefix, number);
        }
    }
    buf_fini(&u.numbers);
    return st == ST_NOT_FOUND ? ST_DENIED : st;
}

enum status uses_end(struct agent *a, const char *token, const char *machine)
{
    const struct uses u = uses_of(token);
    scoped_buf own = {0}, record = {0};
    fields_set(&record, "machine", "");
    enum status st =
        registry_select(a->registry, u.prefix, names_machine, machine, &own);
    registry_each (number, &own) {
        if (st == ST_OK) {
            st = registry_update(a->registry, u.prefix, number, &record);
            st = st == ST_USER_NOT_FOUND ? ST_OK : st;
        }
    }
    return st;
}

enum status uses_purge(struct agent *a)
{
    char token[PKI_ID_SIZE] = "";
    scoped_buf ids = {0}, record = {0};
    bool is_gone = false;
    enum status st = registry_list(a->registry, RECORD_USE, &ids);
    registry_each (id, &ids) {
        if (strncmp(id, token, sizeof token - 1) != 0) {
            (void)snprintf(token, sizeof token, "%.12s", id);
            is_gone = registry_get(a->registry, RECORD_TOKEN, token, &record,
                                   NULL) == ST_NOT_FOUND;
        }
        if (st == ST_OK && is_gone) {
            st = registry_delete(a->registry, RECORD_USE, id);
        }
    }
    return st;
}
