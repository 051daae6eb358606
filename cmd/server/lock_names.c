#include "cmd/server/lock_names.h"

#include "admin/status/view_reader.h"
#include "lib/base/omap.h"
#include "lib/kv/locks.h"
#include "lib/kv/prefix.h"

#define KEYS_PER_READ    1000
#define SEARCH_READS_MAX 100 /* for the names of all moved files */

/* A lock record has the name from the time of the request (lib/kv/locks.h). */
struct moved_file {
    struct omap_node node; /* its key is `number` */
    uint64_t number;
    struct bytes name; /* empty until it is found */
};

struct name_search {
    struct api_view *view;
    struct arena *arena;
    struct omap files;
    size_t missing, reads;
};

static struct moved_file *find_moved(const struct name_search *s,
                                     uint64_t number)
{
    return (struct moved_file *)omap_find(
        &s->files, (struct bytes){(const uint8_t *)&number, sizeof number});
}

/* The replica is current, because the claims were just read from it. */
static enum status read_names(struct api_view *v, struct kv_keys keys,
                              int64_t limit, struct kv_range_result *ret)
{
    int64_t revision;
    const struct kv_range_spec spec = {.keys = keys,
                                       .limit = limit,
                                       .keys_only = true,
                                       .count_bounded = true,
                                       .serializable = true};
    return api_view_range(v, spec, ret, &revision);
}

static enum status check_name(struct name_search *s, struct lock_claim *c)
{
    struct kv_range_result r;
    const enum status st =
        read_names(s->view, (struct kv_keys){.key = c->name}, 1, &r);
    c->has_former_name =
        r.items_count == 0 ||
        kv_lock_file_number(r.items[0].ino, r.items[0].attrs) != c->file;
    if (c->has_former_name && find_moved(s, c->file) == NULL) {
        struct moved_file *f = arena_get_zeroed(s->arena, sizeof *f);
        f->number = c->file;
        f->node.key = (struct bytes){(uint8_t *)&f->number, sizeof f->number};
        (void)omap_insert(&s->files, &f->node);
        s->missing++;
    }
    return st;
}

/* Looks for the moved files among the keys, until s->reads reaches the limit.
 */
static enum status search(struct name_search *s, struct kv_keys keys,
                          size_t reads_max)
{
    struct kv_range_result r = {.more = true};
    enum status st = ST_OK;
    scoped_buf from = {0};
    buf_append(&from, keys.key);
    while (st == ST_OK && r.more && s->missing > 0 && s->reads < reads_max) {
        s->reads++;
        st = read_names(s->view, (struct kv_keys){buf_bytes(&from), keys.end},
                        KEYS_PER_READ, &r);
        for (size_t i = 0; i < r.items_count; i++) {
            const struct kv_item *item = &r.items[i];
            struct moved_file *f =
                find_moved(s, kv_lock_file_number(item->ino, item->attrs));
            if (f != NULL && f->name.size == 0) {
                f->name = arena_copy(s->arena, item->key);
                s->missing--;
            }
        }
        r.more = view_next_page(&r, &from);
    }
    return st;
}

/* Most files are renamed within their directory. */
static enum status search_beside(struct name_search *s, struct bytes name)
{
    struct bytes directory = name;
    while (directory.size > 0 && directory.data[directory.size - 1] != '/') {
        directory.size--;
    }
    const struct kv_keys keys = {directory, prefix_end(s->arena, directory)};
    const bool may_read = directory.size > 0 && s->reads < SEARCH_READS_MAX / 2;
    return may_read ? search(s, keys, s->reads + 1) : ST_OK;
}

enum status lock_names_update(struct api_view *v, struct lock_claims *l)
{
    /* Only keelfs's own keys begin with a zero byte. */
    const struct kv_keys all = {bytes_of("\1"), {(const uint8_t *)"", 1}};
    struct name_search s = {.view = v, .arena = &l->arena};
    enum status st = ST_OK;
    for (size_t i = 0; st == ST_OK && i < l->count; i++) {
        struct lock_claim *c = &l->all[i];
        const size_t missing = s.missing;
        if (i > 0 && c[-1].file == c->file &&
            bytes_equal(c[-1].name, c->name)) {
            c->has_former_name = c[-1].has_former_name;
        } else if (!c->is_queued && c->name.size > 0) {
            st = check_name(&s, c);
        }
        if (st == ST_OK && s.missing > missing) {
            st = search_beside(&s, c->name);
        }
    }
    st = st == ST_OK ? search(&s, all, SEARCH_READS_MAX) : st;
    for (size_t i = 0; st == ST_OK && i < l->count; i++) {
        struct lock_claim *c = &l->all[i];
        const struct moved_file *f = find_moved(&s, c->file);
        /* The right to read a record does not extend to the present name. */
        if (c->has_former_name && f->name.size > 0 &&
            api_view_may_read(v, (struct kv_keys){.key = f->name}) == ST_OK) {
            c->key = c->name = f->name;
            c->has_former_name = false;
        }
    }
    return st;
}
