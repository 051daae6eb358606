/* The simulation's lines, texts and trees. */

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "cmd/share/rules/merge.h"
#include "lib/base/text.h"
#include "tests/cmd/share/simulation.h"

struct simulation sim;

static const struct {
    const char *key;
    enum path parent;
} paths[PATHS] = {
    [AT_ROOT] = {"A", PATHS},         [AT_A] = {"A/a", AT_ROOT},
    [AT_B] = {"A/b", AT_ROOT},        [AT_SECOND_ROOT] = {"B", PATHS},
    [AT_D] = {"A/d", AT_ROOT},        [AT_D_X] = {"A/d/x", AT_D},
    [AT_D_Y] = {"A/d/y", AT_D},       [AT_D_E] = {"A/d/e", AT_D},
    [AT_D_E_Z] = {"A/d/e/z", AT_D_E}, [AT_CONFFILE] = {"A/conffile", AT_ROOT},
    [AT_IGNORED] = {"A/d/own", AT_D}};

/* --- reports --- */

void trace(const struct machine *m, const char *format, ...)
{
    if (sim.is_traced) {
        va_list arguments;
        va_start(arguments, format);
        (void)printf("# %8.3f %c ", (double)sim.now_ns / SECOND_NS,
                     m != NULL ? (int)('0' + m->index) : 'C');
        (void)vprintf(format, arguments);
        (void)putchar('\n');
        va_end(arguments);
    }
}

static void trace_path(const struct machine *m, enum path p)
{
    static const char *const kinds[] = {"none", "file", "directory", "link"};
    static const char *const marks[] = {"",        "typo", "local", "large",
                                        "package", "own",  "part",  "stray"};
    const struct tree *t = m != NULL ? &m->files : &sim.cluster.files;
    const struct entry *e = &t->at[p].entry;
    const struct text *text = text_of(e);
    scoped_buf all = {0};
    for (size_t i = 0; i < text->count; i++) {
        buf_printf(&all, " %s%u", marks[sim.lines[text->lines[i]].kind],
                   text->lines[i]);
    }
    trace(m, "    %s: %s %o%s", paths[p].key, kinds[e->kind], e->mode,
          buf_text(&all));
}

void trace_files(const struct machine *m)
{
    each_path(p)
    {
        trace_path(m, p);
    }
}

void require(bool holds, const char *format, ...)
{
    if (!holds && sim.failure[0] == '\0') {
        va_list arguments;
        va_start(arguments, format);
        (void)vsnprintf(sim.failure, sizeof sim.failure, format, arguments);
        va_end(arguments);
        trace(NULL, "FAILED: %s", sim.failure);
        trace_files(NULL);
        each_machine(m)
        {
            trace_files(m);
        }
        sim.is_traced = false;
    }
}

/* --- paths --- */

const char *path_key(enum path p)
{
    return paths[p].key;
}

enum path path_of(const char *key)
{
    each_path(p)
    {
        if (strcmp(paths[p].key, key) == 0) {
            return p;
        }
    }
    must_not_reach("the rules have invented a path");
}

enum path path_parent(enum path p)
{
    return paths[p].parent;
}

/* --- texts --- */

uint16_t line_new(enum line_kind kind, size_t suits)
{
    must(sim.lines_count + 1 < LINES_MAX);
    sim.lines[++sim.lines_count] =
        (struct line){.kind = kind,
                      .symptom = (enum symptom)pick(SYMPTOMS),
                      .suits = suits,
                      .may_vanish = kind >= LINE_PACKAGED};
    return (uint16_t)sim.lines_count;
}

bool line_fails(size_t line, const struct machine *m)
{
    const struct line *l = &sim.lines[line];
    return l->kind == LINE_TYPO ||
           (l->kind == LINE_LOCAL && l->suits != m->index);
}

const struct text *text_of(const struct entry *e)
{
    static const struct text empty;
    return e->kind == ENTRY_FILE ? sim.texts[get_u32(e->hash)] : &empty;
}

bool text_has(const struct text *t, size_t line)
{
    bool has = false;
    for (size_t i = 0; i < t->count; i++) {
        has |= t->lines[i] == line;
    }
    return has;
}

/* The hash is the text's index. */
struct entry file_of(const struct text *t, uint32_t mode)
{
    struct entry e = {.kind = ENTRY_FILE, .mode = mode};
    size_t i = 0;
    while (i < sim.texts_count && (sim.texts[i]->count != t->count ||
                                   memcmp(sim.texts[i]->lines, t->lines,
                                          t->count * sizeof *t->lines) != 0)) {
        i++;
    }
    if (i == sim.texts_count) {
        sim.texts = arena_grow(&sim.arena, sim.texts, sim.texts_count++,
                               &sim.texts_capacity, sizeof(struct text *));
        sim.texts[i] = arena_get(&sim.arena, sizeof *t);
        *sim.texts[i] = *t;
    }
    put_u32(e.hash, (uint32_t)i);
    for (size_t k = 0; k < t->count; k++) {
        e.size += 2 + t->lines[k] % 8;
        e.size += sim.lines[t->lines[k]].kind == LINE_LARGE ? FILE_SIZE_MAX : 0;
    }
    return e;
}

static struct bytes render(const struct text *t, struct buf *to)
{
    for (size_t i = 0; i < t->count; i++) {
        buf_printf(to, "%u\n", t->lines[i]);
    }
    return buf_bytes(to);
}

struct entry without_own_lines(const struct entry *e)
{
    const struct text *all = text_of(e);
    struct text t = {0};
    for (size_t i = 0; i < all->count; i++) {
        if (sim.lines[all->lines[i]].kind != LINE_OWN) {
            t.lines[t.count++] = all->lines[i];
        }
    }
    return t.count != all->count ? file_of(&t, e->mode) : *e;
}

bool files_merge(void *arg, struct merge_input in, struct entry *ret)
{
    const struct text *base = text_of(in.base), *local = text_of(in.local);
    const struct text *shared = text_of(in.shared);
    scoped_buf old = {0}, first = {0}, second = {0}, merged = {0};
    struct text t = {0};
    (void)arg;
    if (!merge_texts(
            (struct merge_texts){render(base, &old), render(shared, &first),
                                 render(local, &second), in.local_yields},
            &merged)) {
        return false;
    }
    for (const char *at = buf_text(&merged); *at != '\0';
         at = strchr(at, '\n') + 1) {
        must(t.count < TEXT_MAX);
        t.lines[t.count++] = (uint16_t)strtoul(at, NULL, 10);
    }
    const struct entry file = file_of(&t, 0);
    ret->size = file.size;
    memcpy(ret->hash, file.hash, sizeof ret->hash);
    return true;
}

/* --- trees --- */

struct tree *tree_of(struct machine *m)
{
    return m != NULL ? &m->files : &sim.cluster.files;
}

void tree_collect(const struct tree *t, struct line_set *to)
{
    each_path(p)
    {
        const struct text *text = text_of(&t->at[p].entry);
        for (size_t i = 0; i < text->count; i++) {
            to->has[text->lines[i]] = true;
        }
    }
}

void tree_put(struct machine *m, enum path p, const struct entry *e)
{
    struct tree *t = tree_of(m);
    const int64_t stamp = m != NULL ? ++sim.now_ns : ++sim.cluster.revision;
    t->at[p] = (struct node){.entry = *e, .stamp = stamp};
    if (paths[p].parent != PATHS) {
        t->at[paths[p].parent].stamp = stamp;
    }
    if (sim.is_traced) {
        trace_path(m, p);
    }
}

enum step_result tree_change(struct machine *m, struct change c)
{
    const struct tree *t = tree_of(m);
    const enum path parent = paths[c.path].parent;
    if ((parent != PATHS && t->at[parent].entry.kind != ENTRY_DIRECTORY) ||
        !entry_equal(&t->at[c.path].entry, &c.from) || t->at[c.path].is_open) {
        return STEP_SKIPPED;
    }
    each_path(p)
    {
        if (paths[p].parent == c.path && t->at[p].entry.kind != ENTRY_NONE &&
            c.to.kind != ENTRY_DIRECTORY) {
            return STEP_OCCUPIED;
        }
    }
    const bool changes_name =
        c.from.kind != ENTRY_DIRECTORY || c.to.kind != ENTRY_DIRECTORY;
    require(!t->at[c.path].is_immutable && (parent == PATHS || !changes_name ||
                                            !t->at[parent].is_immutable),
            "an installation fails at %s, which is immutable",
            path_key(c.path));
    tree_put(m, c.path, &c.to);
    return STEP_DONE;
}
