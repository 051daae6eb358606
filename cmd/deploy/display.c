#include "cmd/deploy/display.h"

#include <stdio.h>

#include "cmd/ctl/print.h"
#include "cmd/deploy/inventory.h"

/* --- the difference between two releases --- */

static bool has_same_attributes(const struct release_file *a,
                                const struct release_file *b)
{
    return a->mode == b->mode && strcmp(a->user, b->user) == 0 &&
           strcmp(a->group, b->group) == 0;
}

static void print_heading(const char *sign, const struct release_file *f)
{
    if (f == NULL) {
        (void)printf("%s /dev/null\n", sign);
        return;
    }
    (void)printf("%s ", sign);
    print_name(bytes_of(f->path[0] != '\0' ? f->path : "."));
    (void)printf("%s\t%s%03o ", S_ISDIR(f->mode) ? "/" : "",
                 S_ISLNK(f->mode) ? "link " : "", f->mode & 0777);
    print_name(bytes_of(f->user));
    (void)putchar(':');
    print_name(bytes_of(f->group));
    (void)putchar('\n');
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

static void print_file(const struct release_file *old,
                       const struct release_file *new)
{
    const struct bytes from = old != NULL ? old->contents : BYTES_NONE;
    const struct bytes to = new != NULL ? new->contents : BYTES_NONE;
    print_heading("---", old);
    print_heading("+++", new);
    if (is_text(from) && is_text(to)) {
        print_changed_lines(from, to);
    } else if (!bytes_equal(from, to)) {
        (void)puts("Binary files differ");
    }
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
