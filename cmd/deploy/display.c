#include "cmd/deploy/display.h"

#include <stdio.h>

#include "cmd/ctl/diff.h"
#include "cmd/ctl/print.h"
#include "cmd/deploy/inventory.h"

/* --- the difference between two releases --- */

static bool has_same_attributes(const struct release_file *a,
                                const struct release_file *b)
{
    return a->mode == b->mode && strcmp(a->user, b->user) == 0 &&
           strcmp(a->group, b->group) == 0;
}

static bool is_text(struct bytes b)
{
    for (size_t i = 0; i < b.size; i++) {
        if (b.data[i] < ' ' && (b.data[i] < '\t' || b.data[i] > '\r')) {
            return false;
        }
    }
    return true;
}

/* Returns NULL if `f` is NULL, and otherwise `ret`. */
static const struct diff_file *describe(const struct release_file *f,
                                        const char *label, struct arena *arena,
                                        struct diff_file *ret)
{
    if (f == NULL) {
        return NULL;
    }
    const size_t size = strlen(f->user) + strlen(f->group) + 2;
    char *owner = arena_get(arena, size);
    (void)snprintf(owner, size, "%s:%s", f->user, f->group);
    *ret =
        (struct diff_file){.name = bytes_of(f->path[0] != '\0' ? f->path : "."),
                           .mode = f->mode,
                           .owner = size > 2 ? bytes_of(owner) : BYTES_NONE,
                           .contents = f->contents,
                           .is_binary = !is_text(f->contents)};
    (void)snprintf(ret->label, sizeof ret->label, "%s", label);
    return ret;
}

static void print_file(const struct release_file *old,
                       const struct release_file *new)
{
    struct arena arena = {0};
    struct diff_file from, to;
    diff_print(describe(old, "stable", &arena, &from),
               describe(new, "new", &arena, &to));
    arena_fini(&arena);
}

size_t display_difference(const struct release *old, const struct release *new,
                          bool prints)
{
    size_t count = 0;
    /* If there is no old release, skip the new one's top directory. */
    for (size_t i = 0, j = old->count == 0; i < old->count || j < new->count;) {
        const int order = i == old->count ? 1
                          : j == new->count
                              ? -1
                              : strcmp(old->files[i].path, new->files[j].path);
        const struct release_file *a = order <= 0 ? &old->files[i++] : NULL;
        const struct release_file *b = order >= 0 ? &new->files[j++] : NULL;
        if (order != 0 || !has_same_attributes(a, b) ||
            !bytes_equal(a->contents, b->contents)) {
            count++;
            if (prints) {
                print_file(a, b);
            }
        }
    }
    return count;
}

/* --- `keelfs deploy --status` --- */

static enum status print_releases(struct service *c, struct arena *arena,
                                  struct fault *reterr)
{
    const struct kv_item *stable_key = NULL, *trial_key = NULL;
    struct stored_release *all = NULL;
    struct trial trial;
    char stable[RELEASE_ID_SIZE] = "";
    size_t count = 0;
    enum status st = inventory_key(c, "stable", arena, &stable_key, reterr);
    if (st == ST_OK) {
        st = inventory_key(c, "trial", arena, &trial_key, reterr);
    }
    if (st == ST_OK) {
        st = inventory_releases(c, arena, &all, &count, reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    if (stable_key == NULL) {
        (void)puts("stable: none");
    } else {
        (void)printf("stable: %.8s%s\n",
                     stable_parse(stable_key->value, stable) ? stable
                                                             : "damaged",
                     inventory_origin(stable_key, arena));
    }
    if (trial_key != NULL) {
        (void)printf("trial: %.8s%s\n",
                     trial_parse(trial_key->value, &trial) ? trial.release
                                                           : "damaged",
                     inventory_origin(trial_key, arena));
    }
    (void)puts(count > 0 ? "releases:" : "releases: none");
    for (size_t i = 0; i < count; i++) {
        char size[32];
        print_size(all[i].item->value_size, size);
        /* The upload creates the key that holds a release's archive, and each
         * successful deployment rewrites it. A key that is still at version 1
         * was therefore never deployed. */
        (void)printf("  %.8s  %6s  %s%s\n", all[i].id, size,
                     all[i].item->version > 1 ? "deployed" : "uploaded",
                     inventory_origin(all[i].item, arena));
    }
    return ST_OK;
}

enum status display_status(struct service *c, struct fault *reterr)
{
    struct arena arena = {0};
    struct fleet fleet = {0};
    int width = 0;
    enum status st = inventory_fleet(c, &fleet, reterr);
    if (st == ST_OK) {
        st = print_releases(c, &arena, reterr);
    }
    if (st == ST_OK) {
        (void)puts(fleet.count > 0 ? "machines:" : "machines: none");
    }
    for (size_t i = 0; i < fleet.count; i++) {
        const int size = (int)strlen(fleet.machines[i].name);
        width = size > width ? size : width;
    }
    for (size_t i = 0; st == ST_OK && i < fleet.count; i++) {
        const struct report *r = &fleet.machines[i].report;
        (void)printf("  %-*s  %-8.8s  %s%s%s\n", width, fleet.machines[i].name,
                     r->release, report_state_name(r->state),
                     r->error[0] == '\0'         ? ""
                     : r->state == REPORT_FAILED ? ": "
                                                 : "; last error: ",
                     r->error);
    }
    arena_fini(&fleet.arena);
    arena_fini(&arena);
    return st;
}
