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

/* A new key within the selection is deleted, unless it is spared. So only the
 * names outside cost requests, and they are the same for all entries. */
static void check_directories(const struct revert_plan *plan, struct bytes key,
                              bool reads_outside)
{
    for (size_t size = 1; size < key.size; size++) {
        const struct bytes name = {key.data, size};
        if (key.data[size] != '/' || revert_is_marker(name)) {
            continue;
        }
        const struct selection file = select_keys("", name, SELECT_KEY);
        const bool is_unplanned = reads_outside &&
                                  size < plan->selection.key.size &&
                                  revert_plan_find(plan, name) == NULL;
        if (omap_find(&plan->rivals, name) != NULL ||
            (is_unplanned && revert_has_appeared(plan, &file))) {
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
    bool reads_outside = true;
    for (size_t i = 0; i < plan->count; i++) {
        const struct revert_entry *e = &plan->entries[i];
        if (e->action != REVERT_PUT || e->now.kv != NULL) {
            continue;
        }
        check_directories(plan, e->key, reads_outside);
        reads_outside = false;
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

const struct revert_entry *revert_find_swap(const struct revert_plan *plan)
{
    for (size_t i = 0; i < plan->count; i++) {
        const struct bytes key = plan->entries[i].key;
        const int change = change_of_existence(&plan->entries[i]);
        for (size_t size = 1; change != 0 && size < key.size; size++) {
            const struct bytes name = {key.data, size};
            const struct revert_entry *file =
                key.data[size] == '/' && !revert_is_marker(name)
                    ? revert_plan_find(plan, name)
                    : NULL;
            if (change_of_existence(file) == -change) {
                return file;
            }
        }
    }
    return NULL;
}
