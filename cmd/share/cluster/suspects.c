#include "cmd/share/cluster/suspects.h"

#include <inttypes.h>
#include <stdlib.h>

#include "lib/base/must.h"
#include "lib/base/text.h"

/* Why a path's shared version differs from its base. */
enum origin {
    ORIGIN_CLUSTER, /* it has changed, and the share has seen that happen */
    ORIGIN_UNKNOWN, /* it differed when the share started */
    ORIGIN_RESET    /* --reset has made a local version the base */
};

struct change {
    struct omap_node node; /* the path's key */
    enum origin origin;
    struct entry shared;
    /* The revisions of its first and last version; 0 for a removal. */
    int64_t first, last;
    bool is_suspect;
    char key[];
};

static struct change *change_of(const struct suspects *s,
                                const struct share_path *p)
{
    return (struct change *)omap_find(&s->changes, p->node.key);
}

static const struct share_path *path_of(const struct ledger *l,
                                        const struct change *c)
{
    return (const struct share_path *)omap_find(&l->paths, c->node.key);
}

static bool differs(const struct share_path *p)
{
    return p != NULL && p->state != PATH_OWN &&
           !entry_equal(&p->shared, &p->base);
}

static void drop(struct suspects *s, struct omap_node *n)
{
    omap_remove(&s->changes, n);
    free(n);
}

void suspects_fini(struct suspects *s)
{
    while (s->changes.count > 0) {
        drop(s, omap_first(&s->changes));
    }
}

/* A removal has no revision, and that of a directory changes with the trial
 * attributes. */
static enum origin origin_of(const struct suspects *s,
                             const struct share_world *w,
                             const struct share_path *p)
{
    if (!s->has_looked) {
        return ORIGIN_UNKNOWN;
    }
    const bool is_new = entry_has_contents(&p->shared)
                            ? p->revision > s->newest_revision
                            : w->memory.forced != REQUEST_RESET;
    return is_new ? ORIGIN_CLUSTER : ORIGIN_RESET;
}

/* Returns whether a suspect has got another version. */
static bool note_path(struct suspects *s, const struct share_world *w,
                      const struct share_path *p)
{
    struct change *c = change_of(s, p);
    if (c == NULL) {
        c = xcalloc(1, sizeof *c + p->node.key.size + 1);
        memcpy(c->key, p->node.key.data, p->node.key.size);
        c->node.key = (struct bytes){(const uint8_t *)c->key, p->node.key.size};
        c->origin = origin_of(s, w, p);
        c->shared = p->shared;
        c->first = p->revision;
        must(omap_insert(&s->changes, &c->node) == NULL);
    }
    const bool has_changed = !entry_equal(&c->shared, &p->shared);
    if (has_changed && c->origin == ORIGIN_RESET) {
        c->origin = ORIGIN_CLUSTER;
        c->first = p->revision;
    }
    c->shared = p->shared;
    c->last = p->revision;
    return has_changed && c->is_suspect;
}

static bool is_waiting(const struct share_path *p)
{
    return p->state == PATH_INCOMING || p->state == PATH_MERGED;
}

void suspects_update(struct suspects *s, const struct share_world *w)
{
    const struct ledger *l = &w->ledger;
    int64_t newest_revision = 0;
    bool has_suspect = false, is_outdated = false;
    for (struct omap_node *n = omap_first(&s->changes), *next; n != NULL;
         n = next) {
        const struct change *c = (const void *)n;
        next = omap_next(n);
        if (differs(path_of(l, c))) {
            has_suspect |= c->is_suspect;
        } else {
            drop(s, n);
        }
    }
    ledger_each(p, l)
    {
        newest_revision =
            p->revision > newest_revision ? p->revision : newest_revision;
        is_outdated |= differs(p) && note_path(s, w, p);
    }
    s->newest_revision = newest_revision;
    s->has_looked = true;
    if (has_suspect && !is_outdated) {
        return;
    }
    const bool has_failed = w->decision.judged == FILES_BAD ||
                            outcome_is_bad(l->shared_failure.outcome);
    for (struct omap_node *n = omap_first(&s->changes); n != NULL;
         n = omap_next(n)) {
        struct change *c = (void *)n;
        c->is_suspect = has_failed && c->origin != ORIGIN_RESET &&
                        is_waiting(path_of(l, c));
    }
}

/* Returns NULL unless one `keelfs undo` of the path is known to restore its
 * base. That of a directory could include the changes of files in it. */
static const char *numbers_of(const struct change *c,
                              const struct share_path *p, struct arena *arena)
{
    scoped_buf text = {0};
    if (c->origin != ORIGIN_CLUSTER || p->base.kind == ENTRY_DIRECTORY ||
        p->shared.kind == ENTRY_DIRECTORY) {
        return NULL;
    }
    if (c->first == 0 && p->shared.kind == ENTRY_NONE) {
        return SHARE_NUMBERS_LAST;
    }
    if (c->first == 0 || c->last < c->first) {
        return NULL;
    }
    buf_printf(&text, "%" PRId64, c->first);
    if (c->last > c->first) {
        buf_printf(&text, "..%" PRId64, c->last);
    }
    return arena_text(arena, buf_bytes(&text));
}

struct share_suspect suspects_name(const struct suspects *s,
                                   const struct ledger *l,
                                   const struct source *source,
                                   struct arena *arena,
                                   const struct share_path **ret_path)
{
    const struct change *first = NULL;
    size_t count = 0;
    *ret_path = NULL;
    for (struct omap_node *n = omap_first(&s->changes); n != NULL;
         n = omap_next(n)) {
        const struct change *c = (const void *)n;
        if (c->is_suspect && count++ == 0) {
            first = c;
        }
    }
    if (first == NULL) {
        return (struct share_suspect){.key = NULL};
    }
    const char *root = source->roots[key_root(first->key)].key;
    const struct share_path *p = path_of(l, first);
    const char *numbers =
        count == 1 && p != NULL ? numbers_of(first, p, arena) : NULL;
    if (numbers == NULL) {
        return (struct share_suspect){root, SHARE_NUMBERS_UNKNOWN};
    }
    scoped_buf key = {0};
    buf_printf(&key, "%s%s", root, p->key + 1);
    *ret_path = p;
    return (struct share_suspect){arena_text(arena, buf_bytes(&key)), numbers};
}
