/* What users and packages do to the simulation's files. */

#include "cmd/share/rules/ledger_codec.h"
#include "tests/cmd/share/simulation.h"

static const struct entry directory = {.kind = ENTRY_DIRECTORY, .mode = 0755};

static bool is_below(enum path p, enum path top)
{
    while (p != PATHS && p != top) {
        p = path_parent(p);
    }
    return p == top;
}

/* A confined machine could never publish an edit. */
static bool may_edit(struct machine *m, enum path top)
{
    bool may = m == NULL || (m->service != SERVICE_MISSING && !m->is_spared &&
                             !m->is_displaced && m->right != CLAIM_DENIED);
    each_path(p)
    {
        const struct node *n = &tree_of(m)->at[p];
        may &= !is_below(p, top) || (!n->is_open && !n->is_immutable);
        may &= p != path_parent(top) || !n->is_immutable;
    }
    return may;
}

/* An edit on top of files that are being tried makes them the machine's own. */
static void put(struct machine *m, enum path p, const struct entry *e)
{
    const struct text *old = text_of(&tree_of(m)->at[p].entry);
    const struct text *now = text_of(e);
    for (size_t i = 0; i < old->count; i++) {
        sim.lines[old->lines[i]].may_vanish |= !text_has(now, old->lines[i]);
    }
    trace(m, "is edited");
    tree_put(m, p, e);
    if (m == NULL) {
        cluster_notify(NULL);
        return;
    }
    for (size_t i = 0; i < now->count; i++) {
        sim.lines[now->lines[i]].owners |= machine_bit(m);
    }
    m->files.at[p].is_unsynced = true;
    m->is_edited = true;
    m->writers[p] |= WRITER_OTHER;
    machine_wake(m);
}

void user_remove(struct machine *m, enum path top)
{
    for (enum path p = PATHS; p-- > top;) {
        if (is_below(p, top) && tree_of(m)->at[p].entry.kind != ENTRY_NONE) {
            put(m, p, ENTRY_MISSING);
        }
    }
}

static bool make_parents(struct machine *m, enum path below)
{
    each_path(p)
    {
        if (p != below && is_below(below, p) &&
            tree_of(m)->at[p].entry.kind != ENTRY_DIRECTORY) {
            if (!may_edit(m, p)) {
                return false;
            }
            put(m, p, &directory);
        }
    }
    return true;
}

static struct entry with_line(const struct entry *e, size_t old, uint16_t line)
{
    struct text t = *text_of(e);
    size_t at = 0;
    while (at < t.count && t.lines[at] != old) {
        at++;
    }
    must(at < TEXT_MAX);
    t.count += at == t.count;
    t.lines[at] = line;
    return file_of(&t, e->kind == ENTRY_FILE ? e->mode : 0644);
}

void user_write(struct machine *m, enum path p, size_t old, uint16_t line)
{
    const struct entry *e = &tree_of(m)->at[p].entry;
    if (!may_edit(m, p) || !make_parents(m, p)) {
        sim.lines[line].may_vanish = true;
    } else if (!text_has(text_of(e), line)) {
        if (e->kind == ENTRY_DIRECTORY) {
            user_remove(m, p);
        }
        const struct entry now = with_line(e, old, line);
        put(m, p, &now);
    }
}

void daemon_write(struct machine *m, enum path p)
{
    const struct entry *e = &m->files.at[p].entry;
    if (e->kind == ENTRY_FILE && may_edit(m, p) &&
        m->service == SERVICE_RUNNING) {
        const struct entry now = with_line(e, 0, line_new(LINE_OWN, m->index));
        trace(m, "has a file rewritten by its daemon");
        tree_put(m, p, &now);
        m->writers[p] |= WRITER_DAEMON;
        machine_wake(m);
    }
}

void user_mend(struct machine *m)
{
    each_path(p)
    {
        const struct entry *e = &tree_of(m)->at[p].entry;
        const struct text *old = text_of(e);
        struct text t = {0};
        for (size_t i = 0; i < old->count; i++) {
            const enum line_kind kind = sim.lines[old->lines[i]].kind;
            if (kind != LINE_TYPO && kind != LINE_LOCAL && kind != LINE_LARGE) {
                t.lines[t.count++] = old->lines[i];
            }
        }
        if (t.count != old->count && may_edit(m, p)) {
            const struct entry now = file_of(&t, e->mode);
            put(m, p, &now);
        }
    }
}

void disk_lose_file(struct machine *m, enum path p)
{
    const struct node *n = &m->files.at[p];
    const struct entry empty = file_of(&(struct text){0}, n->entry.mode);
    struct ledger saved = {0};
    if (ledger_decode(buf_bytes(&m->saved), &sim.arena, &saved)) {
        const bool is_seen = n->stamp <= saved.newest_ns;
        const bool counts =
            entry_equal(&n->entry, &ledger_get(&saved, path_key(p))->base) ||
            entry_equal(&n->entry, &sim.cluster.files.at[p].entry);
        require(!is_seen || !counts,
                "a power cut damages %s of machine %zu, which is shared",
                path_key(p), m->index);
    }
    ledger_fini(&saved);
    trace(m, "loses the data of %s", path_key(p));
    put(m, p, &empty);
    m->files.at[p].is_unsynced = false;
}

void disk_displace_root(struct machine *m)
{
    const struct entry stray =
        with_line(ENTRY_MISSING, 0, line_new(LINE_STRAY, 0));
    const bool vanishes = pick(4) == 0;
    must(!m->is_displaced);
    user_close(m);
    trace(m, "has its root displaced");
    m->hidden = m->files;
    m->is_displaced = m->is_edited = true;
    m->directory++;
    each_path(p)
    {
        /* Some of its files are the same as in the cluster. */
        const bool is_copy = p == AT_ROOT || (p == AT_B && pick(2) == 0);
        const struct entry *e = is_copy     ? &tree_of(NULL)->at[p].entry
                                : p == AT_A ? &stray
                                            : ENTRY_MISSING;
        if (p != AT_SECOND_ROOT) {
            tree_put(m, p, vanishes ? ENTRY_MISSING : e);
        }
    }
    machine_wake(m);
}

void disk_return_root(struct machine *m)
{
    must(m->is_displaced);
    trace(m, "has its root again");
    m->hidden.at[AT_SECOND_ROOT] = m->files.at[AT_SECOND_ROOT];
    m->files = m->hidden;
    m->is_displaced = false;
    m->is_edited = true;
    m->directory--;
    machine_wake(m);
}

static enum path pick_file(void)
{
    static const enum path files[] = {AT_A,   AT_B,     AT_SECOND_ROOT, AT_D_X,
                                      AT_D_Y, AT_D_E_Z, AT_CONFFILE};
    return files[pick(sim.only_appends ? 3 : count_of(files))];
}

static void change_mode(struct machine *m, enum path p)
{
    static const uint32_t modes[] = {0600, 0640, 0644};
    struct entry e = tree_of(m)->at[p].entry;
    if (may_edit(m, p) && (e.kind == ENTRY_FILE || e.kind == ENTRY_DIRECTORY)) {
        e.mode = modes[pick(count_of(modes))];
        e.mode |= e.kind == ENTRY_DIRECTORY ? (e.mode & 0444) >> 2 : 0;
        put(m, p, &e);
    }
}

static void change_kind(struct machine *m, enum path p)
{
    const struct entry link = {
        .kind = ENTRY_LINK, .size = 1, .hash = {(uint8_t)pick(2)}};
    if (pick(2) == 0) {
        user_write(m, p, 0, line_new(LINE_GOOD, 0));
    } else if (may_edit(m, p) && make_parents(m, p)) {
        user_remove(m, p);
        put(m, p, &link);
    }
}

void user_chattr(struct machine *m, enum path p, bool is_immutable)
{
    struct node *n = &m->files.at[p];
    const bool has_flags =
        n->entry.kind == ENTRY_FILE || n->entry.kind == ENTRY_DIRECTORY;
    if (has_flags && n->is_immutable != is_immutable &&
        (!is_immutable || (!m->is_in_round && m->journal_count == 0))) {
        trace(m, "gets chattr %ci %s", is_immutable ? '+' : '-', path_key(p));
        n->is_immutable = is_immutable;
    }
}

void user_edit(struct machine *m)
{
    const enum path p = pick_file(), folder = pick(2) == 0 ? AT_D : AT_D_E;
    const struct text *t = text_of(&tree_of(m)->at[p].entry);
    const size_t dice = sim.only_appends ? SIZE_MAX : pick(20);
    if (sim.keeps_own_writes && m != NULL && pick(3) == 0) {
        daemon_write(m, p);
    } else if (sim.has_obstacles && m != NULL && pick(3) == 0) {
        if (pick(3) == 0) {
            user_write(m, p, 0, line_new(LINE_LARGE, 0));
        } else {
            user_chattr(m, pick(3) == 0 ? folder : p, pick(4) != 0);
        }
    } else if (dice < 2) {
        const size_t old = t->count > 0 ? t->lines[pick(t->count)] : 0;
        user_write(m, p, old, line_new(LINE_GOOD, 0));
    } else if (dice < 4) {
        const enum path top = dice == 2 ? p : folder;
        if (top != AT_SECOND_ROOT && may_edit(m, top)) {
            user_remove(m, top);
        }
    } else if (dice == 4) {
        user_write(m, p, 0, line_new(LINE_TYPO, 0));
    } else if (dice == 5) {
        user_write(m, p, 0, line_new(LINE_LOCAL, m != NULL ? m->index : 0));
    } else if (dice < 9) {
        user_mend(m);
    } else if (dice == 9) {
        change_mode(m, pick(3) == 0 ? folder : p);
    } else if (dice == 10) {
        change_kind(m, folder);
    } else if (dice == 11 && m != NULL) {
        user_write(m, AT_IGNORED, 0, line_new(LINE_PACKAGED, 0));
    } else {
        user_write(m, p, 0, line_new(LINE_GOOD, 0));
    }
}

/* The program will write the old lines again, and a new one. */
void user_open(struct machine *m)
{
    const enum path p = pick_file();
    struct node *n = &m->files.at[p];
    if (n->entry.kind == ENTRY_FILE && may_edit(m, p)) {
        const struct text part = {1, {line_new(LINE_PARTIAL, 0)}};
        const struct entry now = file_of(&part, n->entry.mode);
        trace(m, "has %s opened", path_key(p));
        m->unwritten[p] = n->entry;
        if (pick(2) == 0) {
            tree_put(m, p, &now);
            machine_wake(m);
        }
        n->is_open = true;
    }
}

void user_close(struct machine *m)
{
    each_path(p)
    {
        if (m->files.at[p].is_open) {
            const struct entry now =
                with_line(&m->unwritten[p], 0, line_new(LINE_GOOD, 0));
            put(m, p, &now);
        }
    }
}

void user_request(struct machine *m, enum share_request request)
{
    if (!m->is_spared &&
        (m->right != CLAIM_DENIED || request == REQUEST_RESET)) {
        trace(m, "gets %s", request == REQUEST_RESET ? "--reset" : "--publish");
        m->world.memory.request = request;
        sim.has_requests = true;
        machine_wake(m);
    }
}

void user_abandon(struct machine *m)
{
    struct line_set here = {0}, elsewhere = {0};
    tree_collect(tree_of(m), &here);
    if (m != NULL) {
        tree_collect(tree_of(NULL), &elsewhere);
    }
    each_machine(other)
    {
        if (other != m && other->journal_count == 0) {
            tree_collect(&other->files, &elsewhere);
        }
    }
    for (size_t i = 1; i <= sim.lines_count; i++) {
        sim.lines[i].may_vanish |= here.has[i] && !elsewhere.has[i];
    }
}

/* --- packages --- */

static bool may_package(const struct machine *m)
{
    bool may = !m->is_in_round && m->journal_count == 0 && !m->has_packaged &&
               !m->is_spared && m->right != CLAIM_DENIED;
    each_path(p)
    {
        may &= !m->files.at[p].is_open;
    }
    return may;
}

static bool is_pristine(const struct entry *e)
{
    const struct text *t = text_of(e);
    return t->count == 0 ||
           (t->count == 1 && sim.lines[t->lines[0]].kind == LINE_PACKAGED);
}

static void package_put(struct machine *m, enum path p, const struct entry *e)
{
    const struct entry *old = &m->files.at[p].entry;
    if (p != AT_IGNORED && !entry_equal(old, e)) {
        m->packaged_how[m->packaged_count] = is_pristine(old) && is_pristine(e)
                                                 ? PACKAGE_PRISTINE
                                                 : PACKAGE_EDITED;
        m->packaged[m->packaged_count++] = (struct change){p, *old, *e};
    }
    tree_put(m, p, e);
    m->has_packaged = true;
    machine_wake(m);
}

/* dpkg replaces a pristine conffile, and a script adds to an edited one. */
void package_upgrade(struct machine *m, uint16_t line)
{
    const struct entry *old = &m->files.at[AT_CONFFILE].entry;
    if (may_package(m) && m->service != SERVICE_MISSING &&
        !text_has(text_of(old), line)) {
        const struct entry now =
            with_line(is_pristine(old) ? ENTRY_MISSING : old, 0, line);
        trace(m, "is upgraded");
        package_put(m, AT_CONFFILE, &now);
        if (m->service != SERVICE_OFF) {
            service_start(m);
        }
    }
}

void package_purge(struct machine *m)
{
    if (may_package(m) && m->service != SERVICE_MISSING) {
        trace(m, "is purged");
        user_abandon(m);
        for (enum path p = PATHS; p-- > AT_ROOT;) {
            package_put(m, p, ENTRY_MISSING);
        }
        m->service = SERVICE_MISSING;
        m->has_purged = true;
    }
}

void package_install(struct machine *m)
{
    if (may_package(m) && m->service == SERVICE_MISSING) {
        const struct entry file =
            with_line(ENTRY_MISSING, 0, line_new(LINE_PACKAGED, 0));
        trace(m, "gets the package");
        package_put(m, AT_ROOT, &directory);
        package_put(m, AT_A, &file);
        package_put(m, AT_SECOND_ROOT, &file);
        service_start(m);
    }
}
