#include "cmd/share/local/neighbors.h"

#include "cmd/local/daemon_units.h"
#include "cmd/share/local/records.h"
#include "cmd/share/local/roots.h"
#include "cmd/share/state.h"
#include "lib/base/dir.h"
#include "lib/base/path.h"
#include "lib/base/text.h"

struct search {
    struct buf reads; /* without links */
    const char *text;
    struct buf roots; /* of all shares */
    struct neighbors *found;
};

/* Sums of these do not depend on the order of the shares. */
static uint64_t loaded_hash(const struct ledger *l, const struct share_path *p,
                            struct buf *ret_path)
{
    ledger_put_path(l, p->key, false, ret_path);
    return entry_has_contents(&p->loaded)
               ? entry_fingerprint(buf_text(ret_path), &p->loaded)
               : 0;
}

uint64_t neighbors_stamp(const struct ledger *l)
{
    scoped_buf all = {0};
    for (size_t i = 0; i < l->roots_count; i++) {
        write_sized(&all, bytes_of(l->roots[i].local));
    }
    ledger_each(p, l)
    {
        if (entry_has_contents(&p->loaded)) {
            write_sized(&all, p->node.key);
            entry_write(&all, &p->loaded);
        }
    }
    return hash_of(buf_bytes(&all));
}

static void search_ledger(struct search *s, const struct ledger *l)
{
    for (size_t i = 0; i < l->roots_count; i++) {
        unit_list_add(&s->roots, l->roots[i].local);
    }
    ledger_each(p, l)
    {
        scoped_buf path = {0};
        const uint64_t hash = loaded_hash(l, p, &path);
        if (path_is_within_any(buf_text(&path), &s->reads)) {
            s->found->read += hash;
        }
        if (strstr(s->text, buf_text(&path)) != NULL) {
            s->found->named += hash;
        }
    }
}

/* A share without a usable ledger has ended, or is about to join (cmd-H8). */
static enum status search_share(struct search *s, const char *name,
                                struct fault *reterr)
{
    scoped_arena arena = {0};
    struct records records;
    struct ledger l = {0};
    records_init(&records, name);
    const enum status st =
        records_read_ledger(&records, RECORDS_LEDGER, &arena, &l, reterr);
    if (st == ST_OK) {
        search_ledger(s, &l);
    }
    ledger_fini(&l);
    return st == ST_NOT_FOUND || st == ST_CORRUPT ? ST_OK : st;
}

static void add_resolved(struct buf *to, const char *path)
{
    char real[PATH_MAX];
    unit_list_add(to,
                  roots_resolve_local(path, real, NULL) == ST_OK ? real : path);
}

enum status neighbors_read(const struct share_settings *s, const char *text,
                           struct neighbors *ret, struct fault *reterr)
{
    struct search search = {.text = text, .found = ret};
    scoped_buf reads = {0};
    char path[PATH_MAX];
    enum status st = ST_OK;
    *ret = (struct neighbors){0};
    names_split(s->reads, &reads);
    if (reads.size == 0 && text[0] == '\0') {
        return ST_OK;
    }
    registry_each (one, &reads) {
        add_resolved(&search.reads, one);
    }
    scoped_dir shares =
        dir_open(path_join(share_machine_root(), SHARE_RECORDS_DIR, path));
    dir_each (name, &shares) {
        if (st == ST_OK && strcmp(name, s->name) != 0 &&
            !share_has_departed(name)) {
            st = search_share(&search, name, reterr);
        }
    }
    if (st == ST_OK && shares.error != 0) {
        st = fault_sys(reterr, shares.error, "cannot list %s", path);
    }
    for (size_t i = 0; i < s->roots_count; i++) {
        add_resolved(&search.roots, s->roots[i].local);
    }
    registry_each (one, &search.reads) {
        if (!path_is_within_any(one, &search.roots)) {
            unit_list_add(&ret->unshared, one);
        }
    }
    buf_fini(&search.reads);
    buf_fini(&search.roots);
    return st;
}

void neighbors_fini(struct neighbors *n)
{
    buf_fini(&n->unshared);
}

/* A share that does not run reads the ledgers when it starts. */
void neighbors_wake(const char *name)
{
    char path[PATH_MAX];
    scoped_dir shares =
        dir_open(path_join(share_machine_root(), SHARE_RUN_DIR, path));
    dir_each (other, &shares) {
        if (strcmp(other, name) != 0) {
            (void)!share_message_send(other, SHARE_NEIGHBORS, "", NULL);
        }
    }
}
