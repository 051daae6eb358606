#include "cmd/history/revert_rivals.h"

#include <stdlib.h>

#include "cmd/ctl/message.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"

static bool exists_at(const struct selection *s, int64_t revision)
{
    const Etcdserverpb__RangeResponse *r = selection_read_first(s, revision);
    return r != NULL && r->n_kvs > 0;
}

bool revert_has_appeared(const struct revert_plan *plan,
                         const struct selection *s)
{
    return exists_at(s, 0) && !exists_at(s, plan->to);
}

void revert_note_spared_key(struct revert_plan *plan, struct bytes key)
{
    struct omap_node *node = xcalloc(1, sizeof *node + key.size);
    memcpy(node + 1, key.data, key.size);
    node->key = (struct bytes){(const uint8_t *)(node + 1), key.size};
    (void)omap_insert(&plan->rivals, node);
}

[[noreturn]] static void refuse(struct bytes key, struct bytes name,
                                const char *kind)
{
    scoped_buf restored = {0}, rival = {0};
    quote_put(&restored, key, QUOTE_NAME);
    quote_put(&rival, name, QUOTE_NAME);
    ctl_fail(CTL_ERROR,
             "cannot restore %s, because %s is now a %s: rename or remove it "
             "first. Nothing was changed",
             buf_text(&restored), buf_text(&rival), kind);
}

/* A name with keys below it is a directory, even if it is a key too. */
static bool is_directory_at(struct bytes name, int64_t revision)
{
    scoped_buf prefix = {0};
    buf_append(&prefix, name);
    buf_append_byte(&prefix, '/');
    const struct selection below =
        select_keys("", buf_bytes(&prefix), SELECT_PREFIX);
    return exists_at(&below, revision);
}

/* Whether the first `size` bytes of the key name a directory above it that is
 * not above `previous`. For sorted keys, that is true once for each directory.
 */
static bool enters_directory(struct bytes key, size_t size,
                             struct bytes previous)
{
    return key.data[size] == '/' && key.data[size - 1] != '/' &&
           !bytes_starts_with(previous, (struct bytes){key.data, size + 1});
}

/* A new key within the selection is deleted, unless it is spared. So only the
 * names outside cost requests. */
static void check_directories(const struct revert_plan *plan, struct bytes key,
                              struct bytes previous)
{
    for (size_t size = 1; size < key.size; size++) {
        if (!enters_directory(key, size, previous)) {
            continue;
        }
        const struct bytes name = {key.data, size};
        const struct selection file = select_keys("", name, SELECT_KEY);
        const bool is_unplanned = size < plan->selection.key.size &&
                                  revert_plan_find(plan, name) == NULL;
        const bool is_new_key =
            omap_find(&plan->rivals, name) != NULL ||
            (is_unplanned && revert_has_appeared(plan, &file));
        if (is_new_key && !is_directory_at(name, plan->now)) {
            refuse(key, name, "file");
        }
    }
}

static void check_name(const struct revert_plan *plan, struct bytes key)
{
    scoped_buf prefix = {0};
    buf_append(&prefix, key);
    buf_append_byte(&prefix, '/');
    const struct omap_node *spared =
        omap_from(&plan->rivals, buf_bytes(&prefix));
    const bool may_be_directory =
        plan->selection.kind == SELECT_KEY ||
        (spared != NULL && bytes_starts_with(spared->key, buf_bytes(&prefix)));
    if (!may_be_directory) {
        return;
    }
    const struct selection below =
        select_keys("", buf_bytes(&prefix), SELECT_PREFIX);
    if (revert_has_appeared(plan, &below)) {
        refuse(key, key, "directory");
    }
}

void revert_refuse_rivals(const struct revert_plan *plan)
{
    struct bytes previous = BYTES_NONE;
    for (size_t i = 0; i < plan->count; i++) {
        const struct revert_entry *e = &plan->entries[i];
        if (e->action != REVERT_PUT || e->now.kv != NULL) {
            continue;
        }
        check_directories(plan, e->key, previous);
        previous = e->key;
        if (!revert_is_marker(e->key)) {
            check_name(plan, e->key);
        }
    }
}

/* Returns 1 if the entry creates its key, -1 if it deletes it, and else 0. */
static int change_of_existence(const struct revert_entry *e)
{
    if (e != NULL && e->action == REVERT_DELETE) {
        return -1;
    }
    return e != NULL && e->action == REVERT_PUT && e->now.kv == NULL ? 1 : 0;
}

/* Finds a file above a key that the plan deletes while it creates that key, or
 * the reverse. `change` is the key's change_of_existence(). */
static const struct revert_entry *find_swap(const struct revert_plan *plan,
                                            int change)
{
    /* Otherwise, the name is a directory both before and after the revert. */
    const int64_t lacks_directory_at = change > 0 ? plan->now : plan->to;
    struct bytes previous = BYTES_NONE;
    for (size_t i = 0; i < plan->count; i++) {
        const struct bytes key = plan->entries[i].key;
        if (change_of_existence(&plan->entries[i]) != change) {
            continue;
        }
        for (size_t size = 1; size < key.size; size++) {
            const struct bytes name = {key.data, size};
            const struct revert_entry *file =
                enters_directory(key, size, previous)
                    ? revert_plan_find(plan, name)
                    : NULL;
            if (change_of_existence(file) == -change &&
                !is_directory_at(name, lacks_directory_at)) {
                return file;
            }
        }
        previous = key;
    }
    return NULL;
}

const struct revert_entry *revert_find_swap(const struct revert_plan *plan)
{
    const struct revert_entry *deleted = find_swap(plan, 1);
    return deleted != NULL ? deleted : find_swap(plan, -1);
}
