#include "admin/status/share_view.h"

#include <fnmatch.h>
#include <stdlib.h>

#include "admin/status/service_report.h"
#include "admin/status/share_argument.h"
#include "admin/status/share_problem.h"
#include "lib/base/json_writer.h"
#include "lib/base/omap.h"
#include "lib/base/text.h"
#include "lib/kv/attr_record.h"
#include "lib/kv/xattr_codec.h"
#include "lib/proto/wire.h"

#define SCOPE_SIZE (sizeof "f01234567." - 1)
#define READS_MAX  200 /* of the keys that the records name */
#define NAMES_MAX  8   /* machines in a text */

/* The machines whose records have the same summary. */
struct record_group {
    struct omap_node node; /* the key is the summary */
    const char **machines;
    size_t count, capacity;
};

/* One share. A directory has several if their first paths are files in it. */
struct board {
    struct omap_node node; /* the key is the scope */
    const char *name;      /* NULL until a valid one is found */
    char *paths;           /* escaped keys, separated by spaces; or NULL */
    uint64_t serial;
    char *verdict;
    struct omap groups;
};

struct share_view {
    struct view_reader from;
    const char *directory;
    struct arena arena;
    struct omap boards;
    struct json_writer json;
    size_t reads;
    enum status failure; /* of the first read that has failed */
};

/* --- reading the attributes --- */

static void *find_or_add(struct arena *arena, struct omap *map,
                         struct bytes key, size_t size)
{
    struct omap_node *n = omap_find(map, key);
    if (n == NULL) {
        n = arena_get_zeroed(arena, size);
        n->key = key;
        must(omap_insert(map, n) == NULL);
    }
    return n;
}

static const char *take_word(char **text)
{
    return *text != NULL ? strsep(text, " ") : "";
}

static void note_name(struct board *b, const char *name)
{
    b->name = service_name_is_valid(name) ? name : b->name;
}

static void add_record(struct share_view *v, struct board *b, char *name,
                       char *value)
{
    const char *machine = strsep(&name, "@");
    if (!service_name_is_valid(machine)) {
        return;
    }
    if (bytes_starts_with(bytes_of(value), bytes_of(KV_TRIAL_FAILED " "))) {
        (void)take_word(&value);
        note_name(b, take_word(&value));
    }
    struct record_group *g = find_or_add(
        &v->arena, &b->groups, bytes_of(value != NULL ? value : ""), sizeof *g);
    g->machines =
        (const char **)arena_grow(&v->arena, (void *)g->machines, g->count,
                                  &g->capacity, sizeof *g->machines);
    g->machines[g->count++] = machine;
}

static void add_attribute(struct share_view *v, struct fs_xattr x)
{
    char *name =
        arena_text(&v->arena, bytes_after(x.name, strlen(KV_TRIAL_ATTRIBUTE)));
    char *value = arena_text(&v->arena, x.value);
    const bool has_scope = fnmatch("f????????.*", name, 0) == 0;
    const struct bytes scope = {(const uint8_t *)name,
                                has_scope ? SCOPE_SIZE : 0};
    name += scope.size;
    uint64_t serial = 0;
    const bool is_record =
        bytes_starts_with(bytes_of(name), bytes_of(KV_TRIAL_MACHINE));
    const bool is_verdict = text_number(bytes_of(name), 10, INT64_MAX, &serial);
    if (!is_record && !is_verdict && strcmp(name, "paths") != 0) {
        return;
    }
    struct board *b = find_or_add(&v->arena, &v->boards, scope, sizeof *b);
    if (is_record) {
        add_record(v, b, name + strlen(KV_TRIAL_MACHINE), value);
    } else if (!is_verdict) {
        note_name(b, share_summary_unescape(&v->arena, take_word(&value)));
        b->paths = value;
    } else if (serial > b->serial) {
        b->serial = serial;
        b->verdict = value;
    }
}

static enum status read_key(struct share_view *v, const char *key,
                            struct kv_range_result *ret)
{
    int64_t revision;
    const struct kv_range_spec spec = {.keys.key = bytes_of(key),
                                       .keys_only = true,
                                       .serializable = v->reads++ > 0};
    return v->from.range(v->from.arg, spec, ret, &revision);
}

static enum status read_boards(struct share_view *v)
{
    struct kv_range_result r;
    struct fs_record record;
    const enum status st = read_key(v, v->directory, &r);
    if (r.items_count == 0 || !fs_record_read(r.items[0].attrs, &record)) {
        return st;
    }
    struct reader attributes = reader_of(record.xattrs);
    for (struct fs_xattr x; fs_xattrs_next(&attributes, &x);) {
        if (bytes_starts_with(x.name, bytes_of(KV_TRIAL_ATTRIBUTE))) {
            add_attribute(v, x);
        }
    }
    return st;
}

enum presence { KEY_EXISTS, KEY_MISSING, KEY_HIDDEN };

/* A key that the user may not read is not named. */
static enum presence presence_of(struct share_view *v, const char *key)
{
    struct kv_range_result r;
    if (v->reads > READS_MAX || v->failure != ST_OK || key[0] != '/') {
        return KEY_HIDDEN;
    }
    const enum status st = read_key(v, key, &r);
    v->failure = st == ST_DENIED ? ST_OK : st;
    return st != ST_OK         ? KEY_HIDDEN
           : r.items_count > 0 ? KEY_EXISTS
                               : KEY_MISSING;
}

/* --- writing a share --- */

/* By default, a share has the name of its directory. */
static const char *default_name(struct share_view *v)
{
    char *path = arena_text(&v->arena, bytes_of(v->directory));
    path[strlen(path) - 1] = '\0';
    const char *slash = strrchr(path, '/');
    return slash != NULL && service_name_is_valid(slash + 1) ? slash + 1
                                                             : "NAME";
}

static void add_paths(struct share_view *v, struct board *b)
{
    bool has_hidden = false;
    json_open_array(&v->json, "paths");
    if (b->paths == NULL) {
        json_add_base64(&v->json, NULL, bytes_of(v->directory));
    }
    while (b->paths != NULL) {
        const char *key =
            share_summary_unescape(&v->arena, take_word(&b->paths));
        if (presence_of(v, key) == KEY_HIDDEN) {
            has_hidden = true;
        } else {
            json_add_base64(&v->json, NULL, bytes_of(key));
        }
    }
    json_close(&v->json);
    json_add_bool(&v->json, "has_hidden_paths", has_hidden);
}

/* A bad verdict stays after a repair that restores the earlier files, since
 * those need no trial. So only the records tell whether something has failed.
 * Returns the verdict's outcome. */
static enum outcome add_trial(struct share_view *v, struct board *b)
{
    enum outcome outcome = OUTCOME_NONE;
    scoped_buf text = {0};
    (void)outcome_parse(bytes_of(take_word(&b->verdict)), &outcome);
    const char *machine = take_word(&b->verdict);
    machine = service_name_is_valid(machine) ? machine : "a machine";
    if (outcome == OUTCOME_TRYING) {
        const bool tries_edit = b->verdict != NULL &&
                                fnmatch("* " KV_TRIAL_EDIT, b->verdict, 0) == 0;
        buf_printf(&text, "%s is trying %s", machine,
                   tries_edit ? "an edit that is not published yet"
                              : "a change");
    } else if (outcome == OUTCOME_GOOD) {
        buf_printf(&text, "The shared files last passed a trial on %s",
                   machine);
    }
    json_add_optional(&v->json, "trial", buf_text(&text));
    return outcome;
}

/* A machine that is switched off keeps its record. Its complaint about the
 * shared files is outdated once their judge has withdrawn its own. */
static bool has_judge_relented(const struct board *b, const char *judge)
{
    for (struct omap_node *n = omap_first(&b->groups); n != NULL;
         n = omap_next(n)) {
        const struct record_group *g = (const void *)n;
        for (size_t i = 0; i < g->count; i++) {
            if (strcmp(g->machines[i], judge) == 0) {
                scoped_arena arena = {0};
                struct share_problem p = {.kind = DIFFERENCE_EARLIER};
                return !share_problem_parse(&arena, (const char *)n->key.data,
                                            &p);
            }
        }
    }
    return false;
}

static void add_machines(struct share_view *v, const struct record_group *g)
{
    for (size_t i = 0; i < g->count; i++) {
        json_add_optional(&v->json, NULL, g->machines[i]);
    }
}

static const char *names_of(struct share_view *v, const struct record_group *g)
{
    scoped_buf names = {0};
    for (size_t i = 0; i < g->count && i < NAMES_MAX; i++) {
        buf_printf(&names, "%s%s", i > 0 ? ", " : "", g->machines[i]);
    }
    if (g->count > NAMES_MAX) {
        buf_printf(&names, " and %zu more", g->count - NAMES_MAX);
    }
    return arena_text(&v->arena, buf_bytes(&names));
}

/* Also removes the keys that the user may not read from the problem. */
static void add_files(struct share_view *v, struct share_problem *p)
{
    size_t count = 0;
    json_open_array(&v->json, "files");
    for (size_t i = 0; i < p->keys_count; i++) {
        const enum presence presence = presence_of(v, p->keys[i]);
        if (presence == KEY_HIDDEN) {
            p->has_more = true;
            continue;
        }
        json_open_object(&v->json, NULL);
        json_add_base64(&v->json, "key", bytes_of(p->keys[i]));
        json_add_bool(&v->json, "exists", presence == KEY_EXISTS);
        json_close(&v->json);
        p->keys[count++] = p->keys[i];
    }
    json_close(&v->json);
    json_add_bool(&v->json, "has_more", p->has_more);
    p->keys_count = count;
    share_problem_name_files(&v->arena, p);
    if (p->suspect.key != NULL &&
        presence_of(v, p->suspect.key) == KEY_HIDDEN) {
        p->suspect.key = NULL;
    }
}

static void add_problems(struct share_view *v, const struct board *b,
                         const struct record_group *g, enum outcome verdict)
{
    for (enum share_difference kind = 0; kind < DIFFERENCES; kind++) {
        struct share_problem p = {.kind = kind, .share = b->name};
        if (!share_problem_parse(&v->arena, (const char *)g->node.key.data,
                                 &p)) {
            continue;
        }
        const bool blames_cluster =
            kind == DIFFERENCE_EARLIER && p.judge != NULL;
        if (blames_cluster &&
            (verdict == OUTCOME_GOOD || has_judge_relented(b, p.judge))) {
            continue;
        }
        p.machines = names_of(v, g);
        json_open_object(&v->json, NULL);
        add_files(v, &p);
        json_add_optional(&v->json, "code", share_difference_code(kind));
        json_add_optional(&v->json, "text", share_problem_text(&v->arena, &p));
        json_add_optional(&v->json, "fix", share_problem_fix(&v->arena, &p));
        json_open_array(&v->json, "machines");
        add_machines(v, g);
        json_close(&v->json);
        json_close(&v->json);
    }
}

static void add_board(struct share_view *v, struct board *b)
{
    scoped_buf title = {0};
    b->name = b->name != NULL ? b->name : default_name(v);
    json_open_object(&v->json, NULL);
    json_add_optional(&v->json, "name", b->name);
    json_add_optional(&v->json, "title",
                      share_name_put_argument(b->name, &title));
    add_paths(v, b);
    const enum outcome verdict = add_trial(v, b);
    json_open_array(&v->json, "machines");
    for (struct omap_node *n = omap_first(&b->groups); n != NULL;
         n = omap_next(n)) {
        add_machines(v, (const void *)n);
    }
    json_close(&v->json);
    json_open_array(&v->json, "problems");
    for (struct omap_node *n = omap_first(&b->groups); n != NULL;
         n = omap_next(n)) {
        add_problems(v, b, (const void *)n, verdict);
    }
    json_close(&v->json);
    json_close(&v->json);
}

enum status share_view_write(struct view_reader from, const char *directory,
                             struct buf *to)
{
    if (fnmatch("*/", directory, 0) != 0) {
        return ST_INVALID;
    }
    scoped_buf json = {0};
    struct share_view v = {
        .from = from, .directory = directory, .json.to = &json};
    v.failure = read_boards(&v);
    json_open_array(&v.json, "shares");
    for (struct omap_node *n = omap_first(&v.boards); n != NULL;
         n = omap_next(n)) {
        add_board(&v, (void *)n);
    }
    json_finish(&v.json);
    if (v.failure == ST_OK) {
        wire_add_bytes(to, 1, buf_bytes(&json));
    }
    arena_fini(&v.arena);
    return v.failure;
}
