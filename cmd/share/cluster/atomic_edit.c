/* One transaction reads the revisions of the paths and of their directories.
 * Where the ledger knows another one, the path is read again. A second
 * transaction then makes all changes, if those revisions still hold. */

#include "cmd/share/cluster/atomic_edit.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>

#include "cmd/share/cluster/script.h"
#include "lib/base/dir.h"
#include "lib/base/file.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"

struct edit {
    const struct source *source;
    const struct steps *steps;
    struct script script;
    int64_t revision;  /* of the cluster, before any path was looked at */
    const char *stats; /* the rest of the first transaction's response */
};

static struct store_key key_of(const struct edit *e, const char *key,
                               uint32_t kind)
{
    return (struct store_key){.top = e->source->roots[key_root(key)].key,
                              .key = key,
                              .is_directory = kind == ENTRY_DIRECTORY};
}

static const struct share_path *parent_of(const struct edit *e, size_t i)
{
    struct ledger *l = e->source->side.ledger;
    return ledger_parent(l, ledger_get(l, e->steps->all[i].key));
}

/* Returns the step's directory, unless an earlier step has vouched for it. */
static const struct share_path *parent_to_check(const struct edit *e, size_t i)
{
    const struct share_path *parent = parent_of(e, i);
    if (parent == NULL || (i > 0 && parent == parent_of(e, i - 1))) {
        return NULL;
    }
    for (size_t k = 0; k < i; k++) {
        const struct step *s = &e->steps->all[k];
        if (s->from.kind != ENTRY_DIRECTORY && s->key == parent->key) {
            return NULL; /* this transaction creates it */
        }
    }
    return parent;
}

/* --- the first transaction --- */

static int read_revisions(struct edit *e, struct buf *response)
{
    scoped_script t = {0};
    scoped_buf revision = {0};
    for (size_t i = 0; i < e->steps->count; i++) {
        const struct step *s = &e->steps->all[i];
        const struct share_path *parent = parent_to_check(e, i);
        if (parent != NULL) {
            script_stat(&t, key_of(e, parent->key, ENTRY_DIRECTORY), false);
        }
        if (s->from.kind != ENTRY_NONE) {
            script_stat(&t, key_of(e, s->key, s->from.kind), false);
        }
    }
    const int error =
        script_size(&t) > 0 ? script_run(&t, e->source->mount, response) : 0;
    if (error != 0) {
        return error;
    }
    if (file_read(e->source->mount, ".keelfs/revision", &revision, NULL) !=
        ST_OK) {
        return EIO;
    }
    e->revision = strtoll(buf_text(&revision), NULL, 10);
    e->stats = buf_text(response);
    return 0;
}

static int take_revision(struct edit *e, int64_t *ret)
{
    scoped_script_stat found = {0};
    const bool is_valid = script_next_stat(&e->stats, &found);
    *ret = found.revision;
    return is_valid ? 0 : EIO;
}

/* --- comparing --- */

/* Without its directory's key, a file would be open to every user. A directory
 * that has never had a key exists as long as it has files. */
static int compare_parent(struct edit *e, size_t i)
{
    const struct share_path *parent = parent_to_check(e, i);
    int64_t revision = 0;
    const int error = parent != NULL ? take_revision(e, &revision) : 0;
    if (parent == NULL || error != 0) {
        return error;
    }
    if (revision > 0) {
        script_compare(&e->script, key_of(e, parent->key, ENTRY_DIRECTORY), '>',
                       0);
        return 0;
    }
    scoped_place at = side_place(&e->source->side, e->steps->all[i].key);
    return at.directory >= 0 ? 0 : side_is_missing(errno) ? EAGAIN : errno;
}

/* Returns EAGAIN unless the path still has the version that the step replaces.
 */
static int expect_version(const struct edit *e, const struct step *s,
                          int64_t revision)
{
    struct side reader = e->source->side;
    const struct share_path *p = ledger_get(reader.ledger, s->key);
    const bool is_root = s->key[1] == '\0';
    if (revision > 0 && revision == p->revision) {
        return 0;
    }
    reader.blobs = NULL;
    scoped_place at = side_place(&reader, s->key);
    scoped_reading r = {.fd = -1};
    int error = at.directory >= 0 ? side_look(at, is_root, &r) : errno;
    error = error == 0 ? side_read(&reader, at, is_root, &r) : error;
    if (reader.is_plain) {
        r.entry.mode = s->from.mode;
        r.entry.uid = s->from.uid;
        r.entry.gid = s->from.gid;
    }
    r.entry.acl_mask = s->from.acl_mask;
    const bool has_changed =
        error == 0 ? !entry_equal(&r.entry, &s->from) || r.closure != p->closure
                   : side_is_missing(error) || error == ESTALE;
    return has_changed ? EAGAIN : error;
}

/* Whether the directory has names that the earlier steps do not remove, such as
 * an ignored file. */
static int find_occupants(const struct edit *e, size_t i, bool *ret_has_any)
{
    const char *key = e->steps->all[i].key;
    const size_t size = strlen(key);
    size_t removed = 0, present = 0;
    for (size_t k = 0; k < i; k++) {
        const struct step *s = &e->steps->all[k];
        removed += s->result == STEP_DONE && s->to.kind == ENTRY_NONE &&
                   safe_path_last(s->key) == s->key + size + 1 &&
                   strncmp(s->key, key, size) == 0;
    }
    scoped_place at = side_place(&e->source->side, key);
    scoped_dir dir =
        dir_of(side_open(at.directory, at.name, O_RDONLY | O_DIRECTORY, false));
    dir_each (name, &dir) {
        present++;
    }
    *ret_has_any = present > removed;
    return at.directory < 0 || side_is_missing(dir.error) ? EAGAIN : dir.error;
}

/* --- changing --- */

static bool changes_access(const struct step *s)
{
    return s->from.kind == ENTRY_DIRECTORY && s->to.kind == ENTRY_DIRECTORY;
}

/* A directory that both loses and gains rights has two steps, but its key can
 * change only once in a transaction. Returns the other step, or NULL. */
static const struct step *twin_of(const struct edit *e, const struct step *s)
{
    for (size_t i = 0; i < e->steps->count && changes_access(s); i++) {
        if (&e->steps->all[i] != s && e->steps->all[i].key == s->key) {
            return &e->steps->all[i];
        }
    }
    return NULL;
}

static int remove_old(struct edit *e, size_t i)
{
    struct step *s = &e->steps->all[i];
    const struct store_key old = key_of(e, s->key, s->from.kind);
    bool is_occupied = false;
    const int error = old.is_directory ? find_occupants(e, i, &is_occupied) : 0;
    if (is_occupied) {
        s->result = STEP_OCCUPIED;
        return error;
    }
    if (old.is_directory) {
        script_compare_below(&e->script, old, e->revision);
    }
    script_delete(&e->script, old);
    return error;
}

static int put_new(struct edit *e, const struct step *s, bool had_key)
{
    const struct store_key now = key_of(e, s->key, s->to.kind);
    if (changes_access(s) && had_key) {
        script_put_access(&e->script, &e->source->side, now, s);
        return 0;
    }
    if (s->from.kind == ENTRY_NONE) {
        script_compare(&e->script, key_of(e, s->key, ENTRY_FILE), '=', 0);
        script_compare_below(&e->script, now, 0);
    }
    if (now.is_directory && s->from.kind != ENTRY_DIRECTORY) {
        script_compare(&e->script, now, '=', 0);
    }
    return script_put(&e->script, &e->source->side, now, s);
}

static int add_step(struct edit *e, size_t i)
{
    struct step *s = &e->steps->all[i];
    const struct step *twin = twin_of(e, s);
    const bool existed = s->from.kind != ENTRY_NONE;
    int64_t revision = 0;
    int error = compare_parent(e, i);
    s->result = STEP_DONE;
    error = error == 0 && existed ? take_revision(e, &revision) : error;
    if (error == 0 && existed && (twin == NULL || twin > s)) {
        error = expect_version(e, s, revision);
        script_compare(&e->script, key_of(e, s->key, s->from.kind), '=',
                       revision);
    }
    const bool keeps_key =
        s->to.kind != ENTRY_NONE &&
        (s->from.kind == ENTRY_DIRECTORY) == (s->to.kind == ENTRY_DIRECTORY);
    if (error == 0 && existed && !keeps_key) {
        error = remove_old(e, i);
    }
    const bool puts = s->to.kind != ENTRY_NONE && s->result == STEP_DONE &&
                      (twin == NULL || twin < s);
    return error == 0 && puts ? put_new(e, s, revision > 0) : error;
}

int atomic_edit_commit(const struct source *s, const struct part *part)
{
    struct edit e = {.source = s, .steps = &part->steps};
    scoped_buf response = {0};
    const size_t size_max =
        s->needs_small_parts ? SCRIPT_SIZE_SMALL : SCRIPT_SIZE_MAX;
    uint64_t size = 0;
    for (size_t i = 0; i < part->steps.count; i++) {
        size += part->steps.all[i].to.size;
    }
    int error = size <= size_max ? read_revisions(&e, &response) : E2BIG;
    script_change_mark(&e.script, s, part->old_mark, part->new_mark);
    for (size_t i = 0; i < part->steps.count && error == 0; i++) {
        error = add_step(&e, i);
    }
    if (part->steps.count > 0) {
        script_allow_many(&e.script, s);
    }
    error = error == 0 && script_size(&e.script) > size_max ? E2BIG : error;
    error = error == 0 ? script_run(&e.script, s->mount, NULL) : error;
    script_fini(&e.script);
    return error;
}
