#include "cmd/share/cluster/summary.h"

#include <ctype.h>
#include <sys/stat.h>

#include "lib/base/text.h"

#define FILES_MAX 64 /* more do not fit into a record */

static void put_escaped(struct buf *to, const char *text)
{
    for (; *text != '\0'; text++) {
        const unsigned char c = (unsigned char)*text;
        if (isascii(c) && isgraph(c) && c != '%') {
            buf_append_byte(to, c);
        } else {
            buf_printf(to, "%%%02X", c);
        }
    }
}

static void put_root(struct buf *to, const struct source_root *root)
{
    put_escaped(to, root->key);
    buf_puts(to, root->is_file ? "" : "/");
}

void summary_put_paths(struct buf *to, const char *name, const struct source *s)
{
    put_escaped(to, name);
    for (size_t i = 0; i < s->side.ledger->roots_count; i++) {
        buf_puts(to, " ");
        put_root(to, &s->roots[i]);
    }
}

/* Returns NULL if the path is equal, or will be without anybody's help. */
static const char *kind_of(const struct share_world *w,
                           const struct share_path *p)
{
    const bool is_held = p->failed != 0 || w->decision.is_known_bad;
    const bool is_incoming =
        p->state == PATH_INCOMING || p->state == PATH_MERGED;
    const bool is_refused = w->decision.judged == FILES_BAD ||
                            outcome_is_bad(w->ledger.shared_failure.outcome);
    return p->state == PATH_CONFLICT     ? "conflict"
           : p->state == PATH_PACKAGED   ? "local"
           : is_held && path_has_edit(p) ? "held"
           : is_incoming && is_refused   ? "earlier"
                                         : NULL;
}

static bool is_private(const struct entry *e)
{
    const uint32_t public = S_IROTH | S_IXOTH;
    return e->kind == ENTRY_DIRECTORY && (e->mode & public) != public;
}

/* Returns the path, or the highest directory above it that hides its name. The
 * attributes are on the first root, so they have that root's rights, but no
 * other's. */
static const struct share_path *visible_part(struct ledger *l,
                                             const struct share_path *p)
{
    if (key_root(p->key) > 0) {
        return ledger_root(l, key_root(p->key));
    }
    const struct share_path *visible = p;
    while ((p = ledger_parent(l, p)) != NULL) {
        /* A root that is only private here does not protect the trial
         * attributes. */
        const bool is_root = key_rest(p->key)[0] == '\0';
        const bool hides =
            is_root ? is_private(&p->local) && !is_private(&p->shared)
                    : is_private(&p->local) || is_private(&p->shared);
        visible = hides ? p : visible;
    }
    return visible;
}

void summary_put_files(struct buf *to, struct share_world *w,
                       const struct source *s)
{
    const struct share_path *last = NULL;
    const char *last_kind = NULL;
    size_t count = 0;
    ledger_each(p, &w->ledger)
    {
        const char *kind = count < FILES_MAX ? kind_of(w, p) : NULL;
        const struct share_path *shown =
            kind != NULL ? visible_part(&w->ledger, p) : NULL;
        if (kind == NULL || (shown == last && strcmp(kind, last_kind) == 0)) {
            continue;
        }
        const char *rest = key_rest(shown->key);
        const bool is_directory = shown->local.kind == ENTRY_DIRECTORY ||
                                  shown->shared.kind == ENTRY_DIRECTORY;
        buf_printf(to, "%s%s:", count++ > 0 ? " " : "", kind);
        put_root(to, &s->roots[key_root(p->key)]);
        put_escaped(to, rest);
        buf_puts(to, is_directory && rest[0] != '\0' ? "/" : "");
        last = shown;
        last_kind = kind;
    }
}
