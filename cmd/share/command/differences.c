#include "cmd/share/command/differences.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/ctl/message.h"
#include "cmd/ctl/unified_diff.h"
#include "cmd/local/daemon_units.h"
#include "cmd/share/command/own_address.h"
#include "cmd/share/local/reserved.h"
#include "cmd/share/owners/owners_walk.h"
#include "cmd/share/rules/own_writes.h"
#include "cmd/share/rules/path_rules.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"

#define LISTED_MAX 30

/* Returns NULL if the versions are equal. */
static const char *difference(const struct entry *local,
                              const struct entry *shared)
{
    if (local->kind == ENTRY_NONE || shared->kind == ENTRY_NONE) {
        return local->kind != ENTRY_NONE    ? "only here"
               : shared->kind != ENTRY_NONE ? "only in the cluster"
                                            : NULL;
    }
    if (local->kind != shared->kind ||
        memcmp(local->hash, shared->hash, SHA256_SIZE) != 0) {
        return "other contents";
    }
    const bool has_other_mode =
        local->mode != shared->mode || local->acl_mask != shared->acl_mask;
    return has_other_mode ? "another mode" : NULL;
}

/* Returns NULL unless a join of these roots replaces the path. */
static const char *join_difference(struct runner *r, struct share_path *p,
                                   uint32_t roots)
{
    const bool joins = (roots >> key_root(p->key) & 1) != 0 &&
                       p->state != PATH_OWN &&
                       !rules_join_keeps(&r->world.ledger, p, &r->world.facts);
    return joins ? difference(&p->local, &p->shared) : NULL;
}

/* The shared version, with the lines that a joining machine keeps. */
static struct entry joined_version(const struct runner *r,
                                   const struct share_path *p)
{
    struct share_path joined = *p;
    own_writes_join(&joined, &r->world.facts);
    return entry_equal(&joined.local, &p->local) ? p->shared
                                                 : joined.own.planned.on_disk;
}

/* Compares the disk with the last shared versions that the ledger knows. */
static enum status read_offline(struct runner *r, struct fault *reterr)
{
    struct ledger *l = &r->world.ledger;
    names_split(r->settings.ignore, &l->ignore);
    names_split(r->settings.compiled, &l->ignore);
    enum status st =
        records_read_ledger(&r->records, RECORDS_LEDGER, &r->arena, l, reterr);
    for (size_t i = 0; i < l->roots_count; i++) {
        reserved_add_patterns(l->roots[i].local, &l->ignore);
    }
    if (st == ST_OK && !r->world.read_local(&r->world)) {
        st = fault_set(reterr, r->failure, "%s", r->why.text);
    }
    return st;
}

void differences_name_edits(const struct share_settings *s, uint32_t roots)
{
    static struct runner runner;
    struct ledger *l = &runner.world.ledger;
    struct fault why;
    runner_init(&runner, s);
    if (read_offline(&runner, &why) != ST_OK) {
        ctl_warn("this machine may have edits that the cluster lacks: %s",
                 why.text);
        roots = 0;
    }
    paths_observe(l);
    ledger_each(p, l)
    {
        scoped_buf path = {0}, shown = {0};
        if ((roots >> key_root(p->key) & 1) != 0 && path_has_edit(p) &&
            !entry_equal(&p->local, &p->shared)) {
            ledger_put_path(l, p->key, false, &path);
            quote_put(&shown, buf_bytes(&path), QUOTE_LINE);
            ctl_warn("the %s of %s was not published, and stays only on this "
                     "machine",
                     p->local.kind == ENTRY_NONE ? "removal" : "edit",
                     buf_text(&shown));
        }
    }
    runner_fini(&runner);
}

struct shown {
    struct diff_file file;
    struct buf name, owner, contents;
    bool is_unattended;
};

static void shown_fini(struct shown *s)
{
    buf_fini(&s->name);
    buf_fini(&s->owner);
    buf_fini(&s->contents);
}

static bool is_closed(const struct entry *e)
{
    return e->kind == ENTRY_DIRECTORY && (e->mode & S_IXOTH) == 0;
}

/* A key of mode 644 is private in /etc/ssl/private, even if only the key is
 * shared. */
static bool is_below_closed_directory(const char *root)
{
    bool is = false;
    for (const char *slash = root; (slash = strchr(slash + 1, '/')) != NULL;) {
        scoped_buf above = {0};
        struct stat found;
        buf_printf(&above, "%.*s", (int)(slash - root), root);
        is |= stat(buf_text(&above), &found) != 0 ||
              (found.st_mode & S_IXOTH) == 0;
    }
    return is;
}

/* A diff also shows versions from directories that this machine lacks. */
static bool is_hidden(struct ledger *l, const struct share_path *p)
{
    bool is = !path_is_public(l, p) ||
              is_below_closed_directory(l->roots[key_root(p->key)].local);
    while (!is && (p = ledger_parent(l, p)) != NULL) {
        is = is_closed(&p->shared) || is_closed(&p->tried);
    }
    return is;
}

/* Returns NULL for a missing version. */
static const struct diff_file *show(struct runner *r, const char *key,
                                    const struct entry *e, bool is_shared,
                                    struct shown *s)
{
    static const mode_t types[] = {[ENTRY_FILE] = S_IFREG,
                                   [ENTRY_DIRECTORY] = S_IFDIR,
                                   [ENTRY_LINK] = S_IFLNK | 0777};
    const bool is_lost = entry_has_contents(e) &&
                         blobs_get(&r->records.blobs, e, &s->contents) != 0;
    ledger_put_path(&r->world.ledger, key, false, &s->name);
    owners_put_account(&s->owner, ACCOUNT_USER, e->uid);
    buf_append_byte(&s->owner, ':');
    owners_put_account(&s->owner, ACCOUNT_GROUP, e->gid);
    s->file = (struct diff_file){
        .name = buf_bytes(&s->name),
        .mode = types[e->kind] | e->mode | (e->acl_mask & MASK_RIGHTS) << 3,
        .owner = buf_bytes(&s->owner),
        .contents = is_lost ? (struct bytes){e->hash, SHA256_SIZE}
                            : buf_bytes(&s->contents),
        .is_binary =
            is_lost || strlen(buf_text(&s->contents)) != s->contents.size};
    struct ledger *l = &r->world.ledger;
    const bool is_private =
        (e->kind == ENTRY_FILE && (e->mode & S_IROTH) == 0) ||
        is_hidden(l, ledger_get(l, key));
    /* A script under `ssh -t` has a terminal too. */
    const bool may_be_logged = s->is_unattended || !isatty(STDOUT_FILENO);
    s->file.is_secret = is_private && may_be_logged;
    s->file.contents.data = is_lost ? e->hash : s->contents.data;
    (void)snprintf(s->file.label, sizeof s->file.label, "%s",
                   is_shared ? "in the cluster" : "on this machine");
    return e->kind != ENTRY_NONE ? &s->file : NULL;
}

static void print_change(struct runner *r, const char *key,
                         const struct entry *from, const struct entry *to,
                         bool is_to_shared, bool is_unattended)
{
    struct shown old = {.is_unattended = is_unattended}, now = old;
    diff_print(show(r, key, from, !is_to_shared, &old),
               show(r, key, to, is_to_shared, &now));
    shown_fini(&old);
    shown_fini(&now);
}

void differences_print(struct runner *r, const char *key,
                       const struct entry *from, const struct entry *to,
                       bool is_to_shared)
{
    print_change(r, key, from, to, is_to_shared, false);
}

/* A file that only the cluster has replaces nothing, so the list suffices. */
static void print_replaced(struct runner *r, uint32_t roots, bool is_unattended)
{
    size_t count = 0;
    ledger_each(p, &r->world.ledger)
    {
        if (join_difference(r, p, roots) != NULL &&
            entry_has_contents(&p->local) && ++count <= LISTED_MAX) {
            const struct entry joined = joined_version(r, p);
            print_change(r, p->key, &p->local, &joined, true, is_unattended);
        }
    }
}

size_t differences_list(struct runner *r, size_t root, bool is_unattended)
{
    struct ledger *l = &r->world.ledger;
    const uint32_t bit = UINT32_C(1) << root;
    size_t count = 0;
    paths_observe(l);
    print_replaced(r, bit, is_unattended);
    ledger_each(p, l)
    {
        const char *how = join_difference(r, p, bit);
        if (how != NULL && count == 0) {
            (void)printf("These local files differ from %s:\n",
                         l->roots[root].source);
        }
        if (how != NULL && ++count <= LISTED_MAX) {
            scoped_buf path = {0}, shown = {0};
            ledger_put_path(l, p->key, false, &path);
            quote_put(&shown, buf_bytes(&path), QUOTE_LINE);
            (void)printf("  %s (%s)\n", buf_text(&shown), how);
        }
    }
    if (count > LISTED_MAX) {
        (void)printf("  and %zu more\n", count - LISTED_MAX);
    }
    return count;
}

static bool name_address(const struct interface_address *a, struct shown *old,
                         struct shown *now)
{
    scoped_buf path = {0}, text = {0};
    struct address_line line;
    if (!own_address_is_lost(&a->subnet, buf_text(&old->contents),
                             buf_text(&now->contents), &line)) {
        return false;
    }
    quote_put(&path, buf_bytes(&old->name), QUOTE_LINE);
    if (!old->file.is_secret) {
        buf_puts(&text, ": ");
        quote_put(&text, line.text, QUOTE_LINE);
    }
    (void)fflush(stdout);
    ctl_warn("joining would remove this machine's address %s from line %zu of "
             "%s%s",
             a->text, line.number, buf_text(&path), buf_text(&text));
    return true;
}

bool differences_name_addresses(struct runner *r, uint32_t roots,
                                bool is_unattended)
{
    struct interface_address *all;
    const size_t count = interfaces_list(&all);
    bool has_one = false;
    ledger_each(p, &r->world.ledger)
    {
        if (p->local.kind != ENTRY_FILE ||
            join_difference(r, p, roots) == NULL) {
            continue;
        }
        struct shown old = {.is_unattended = is_unattended}, now = old;
        const struct entry joined = joined_version(r, p);
        (void)show(r, p->key, &p->local, false, &old);
        (void)show(r, p->key, &joined, true, &now);
        for (size_t i = 0; i < count && !old.file.is_binary; i++) {
            has_one |= own_address_counts(all, count, i) &&
                       name_address(&all[i], &old, &now);
        }
        shown_fini(&old);
        shown_fini(&now);
    }
    free(all);
    return has_one;
}
