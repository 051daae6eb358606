#include "cmd/share/rules/ledger.h"

#include <stdlib.h>
#include <sys/stat.h>

#include "lib/base/must.h"
#include "lib/base/path.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

bool versions_have(const struct versions *v, uint64_t fingerprint)
{
    bool has = false;
    for (size_t i = 0; i < v->count; i++) {
        has |= v->all[i] == fingerprint;
    }
    return has;
}

void versions_add(struct versions *v, uint64_t fingerprint)
{
    if (versions_have(v, fingerprint)) {
        return;
    }
    if (v->count == VERSIONS_MAX) {
        memmove(v->all, v->all + 1, --v->count * sizeof *v->all);
    }
    v->all[v->count++] = fingerprint;
}

/* --- names --- */

bool key_is_valid(const struct ledger *l, const char *key)
{
    if (key[0] < 'A' || key_root(key) >= l->roots_count) {
        return false;
    }
    for (key++; *key == '/';) {
        const size_t size = strcspn(++key, "/");
        if (size <= 2 && strspn(key, ".") >= size) {
            return false;
        }
        key += size;
    }
    return *key == '\0';
}

void ledger_put_path(const struct ledger *l, const char *key, bool is_source,
                     struct buf *to)
{
    const struct share_root *root = &l->roots[key_root(key)];
    buf_puts(to, is_source ? root->source : root->local);
    buf_puts(to, key + 1);
}

/* --- the records --- */

/* Makes the two follow each other. NULL stands for an end of the list. */
static void link_paths(struct ledger *l, struct share_path *one,
                       struct share_path *next)
{
    *(one != NULL ? &one->next : &l->first) = next;
    *(next != NULL ? &next->previous : &l->last) = one;
}

static void drop(struct ledger *l, struct share_path *p)
{
    link_paths(l, p->previous, p->next);
    omap_remove(&l->paths, &p->node);
    l->recent_parent = NULL;
    free(p);
}

void ledger_fini(struct ledger *l)
{
    for (struct share_path *p = l->first, *next; p != NULL; p = next) {
        next = p->next;
        drop(l, p);
    }
    buf_fini(&l->ignore);
}

static struct share_path *get(struct ledger *l, struct bytes key)
{
    struct share_path *next = (void *)omap_from(&l->paths, key);
    if (next != NULL && bytes_equal(next->node.key, key)) {
        return next;
    }
    struct share_path *p = xcalloc(1, sizeof *p + key.size + 1);
    memcpy(p->key, key.data, key.size);
    p->node.key = bytes_of(p->key);
    (void)omap_insert(&l->paths, &p->node);
    link_paths(l, next != NULL ? next->previous : l->last, p);
    link_paths(l, p, next);
    return p;
}

struct share_path *ledger_get(struct ledger *l, const char *key)
{
    must(key_is_valid(l, key));
    return get(l, bytes_of(key));
}

struct share_path *ledger_root(struct ledger *l, size_t root)
{
    return ledger_get(l, (const char[]){(char)('A' + root), '\0'});
}

struct share_path *ledger_parent(struct ledger *l, const struct share_path *p)
{
    const char *slash = strrchr(p->key, '/');
    if (slash == NULL) {
        return NULL;
    }
    const struct bytes key = {p->node.key.data, (size_t)(slash - p->key)};
    if (l->recent_parent == NULL ||
        !bytes_equal(l->recent_parent->node.key, key)) {
        l->recent_parent = get(l, key);
    }
    return l->recent_parent;
}

struct share_path *ledger_next_below(const struct ledger *l, const char *key,
                                     const struct share_path *p)
{
    const size_t size = strlen(key);
    struct share_path *next = p != NULL ? p->next : NULL;
    if (p == NULL) {
        scoped_buf prefix = {0};
        buf_printf(&prefix, "%s/", key);
        next = (void *)omap_from(&l->paths, buf_bytes(&prefix));
    }
    const bool is_below = next != NULL && strncmp(next->key, key, size) == 0 &&
                          next->key[size] == '/';
    return is_below ? next : NULL;
}

void ledger_agree(struct ledger *l, struct share_path *p, const struct entry *e)
{
    l->serial += !entry_equal(&p->base, e);
    p->base = *e;
    p->package = PACKAGE_NONE;
    p->seen.count = 0;
    p->keeps_copy = false;
}

void ledger_note_newest(struct ledger *l)
{
    int64_t newest_ns = 0;
    if (l->has_displaced) {
        return;
    }
    ledger_each(p, l)
    {
        if (p->local.kind != ENTRY_NONE && p->changed_ns > newest_ns) {
            newest_ns = p->changed_ns;
        }
    }
    l->newest_ns = newest_ns != 0 ? newest_ns : l->newest_ns;
}

void ledger_prune(struct ledger *l)
{
    for (struct share_path *p = l->first, *next; p != NULL; p = next) {
        next = p->next;
        const uint32_t kinds =
            p->base.kind | p->loaded.kind | p->shared.kind | p->local.kind;
        if (kinds == ENTRY_NONE && !p->is_foreign &&
            p->shared_obstacle == OBSTACLE_NONE &&
            p->identity.followed == IDENTITY_NONE &&
            !pair_differs(&p->own.known)) {
            drop(l, p);
        }
    }
}

bool path_is_within_any(const char *path, const struct buf *directories)
{
    bool is = false;
    registry_each (directory, directories) {
        is |= path_is_within(path, directory);
    }
    return is;
}

/* --- summaries --- */

/* An editor's own files change the times of a directory, and a daemon those of
 * a file that it rewrites. */
uint64_t ledger_stamp(const struct ledger *l)
{
    scoped_buf all = {0};
    ledger_each(p, l)
    {
        const bool is_written = p->is_open || p->hold >= HOLD_LONG;
        if (p->local.kind != ENTRY_NONE && p->state != PATH_OWN &&
            !is_written) {
            write_sized(&all, p->node.key);
            entry_write(&all, &p->local);
            const bool has_time =
                entry_has_contents(&p->local) && !pair_differs(&p->own.last);
            write_svarint(&all, has_time ? p->changed_ns : 0);
        }
    }
    return hash_of(buf_bytes(&all));
}

/* Links and directories do not show their revisions. Machines of different
 * releases compare the result, so its formula is fixed. */
struct share_version ledger_version(const struct ledger *l)
{
    struct share_version version = {0};
    struct sha256 names, roots;
    sha256_init(&names);
    sha256_init(&roots);
    ledger_each(p, l)
    {
        const char *name = key_root(p->key) == 0 ? key_rest(p->key) : p->key;
        const uint32_t mode = S_IFDIR | p->shared.mode;
        if (p->shared.kind == ENTRY_NONE) {
            continue;
        }
        sha256_add(&names,
                   (struct bytes){(const uint8_t *)name, strlen(name) + 1});
        if (p->shared.kind == ENTRY_LINK) {
            sha256_add(&names, (struct bytes){p->shared.hash, SHA256_SIZE});
        } else if (p->shared.kind == ENTRY_DIRECTORY) {
            const uint8_t bytes[] = {(uint8_t)(mode >> 8), (uint8_t)mode};
            sha256_add(&names, (struct bytes){bytes, sizeof bytes});
        } else if (p->revision > version.revision) {
            version.revision = p->revision;
        }
    }
    for (size_t i = 1; i < l->roots_count; i++) {
        sha256_add(&roots, bytes_of(strrchr(l->roots[i].source, '/')));
    }
    version.names = hash_finish(&names);
    version.scope = hash_finish(&roots);
    return version;
}
