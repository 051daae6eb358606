/* The names of a directory, made from answers of the store.  Pure but for
 * memory.
 *
 * A name that is both a file and a directory is listed as the directory.  The
 * file's key comes first, and the directory's may be far behind it, since
 * "x-1" sorts between "x" and "x/".  Within a page that is found by looking
 * ahead; for the few names that reach over its end the store is asked.
 */

#include "fs/core/listing.h"

#include <stdlib.h>

#include "fs/core/fh_table.h"
#include "fs/core/local.h"
#include "fs/core/serialize.h"
#include "fs/core/shares.h"
#include "fs/core/target.h"
#include "lib/base/must.h"

static void count_bytes(struct fs_listing *l)
{
    const uint64_t now =
        l->text.capacity + l->entries_capacity * sizeof l->entries[0];
    l->fs->listings_bytes += now - l->counted;
    fs_share_add(l->fs, FS_POOL_LISTINGS, l->uid, (int64_t)(now - l->counted));
    l->counted = now;
}

static void forget(struct fs_listing *l)
{
    free(l->entries);
    buf_fini(&l->text);
    l->entries = NULL;
    l->entries_count = l->entries_capacity = l->extras_count = 0;
    l->text = (struct buf){.size = 0};
    count_bytes(l);
}

static void begin_pass(struct fs_listing *l)
{
    buf_clear(&l->next);
    buf_clear(&l->continued);
    if (l->below.size == 0) {
        buf_append_byte(&l->next, 0);
    }
    l->decided = SIZE_MAX;
    l->ended = false;
    l->reads_ahead = true;
}

static struct fs_listing *listing_new(struct fs *fs)
{
    struct fs_listing *l = xcalloc(1, sizeof *l);
    l->fs = fs;
    list_init(&l->link);
    return l;
}

struct fs_listing *fs_listing_new(struct fs *fs, struct fs_node *n)
{
    struct fs_listing *l = listing_new(fs);
    l->number = fs_opened_add(fs, l);
    l->node = fs_node_hold(n);
    fs_journal_touch(fs, FS_JOURNAL_LISTING, &l->journal);
    fs_listing_begin(l);
    return l;
}

struct fs_listing *fs_listing_past(struct fs *fs, struct bytes beginning,
                                   int64_t revision)
{
    struct fs_listing *l = listing_new(fs);
    l->number = fs_opened_add(fs, l);
    l->revision = revision;
    buf_append(&l->below, beginning);
    begin_pass(l);
    return l;
}

void fs_listing_free(struct fs_listing *l)
{
    if (l == NULL) {
        return;
    }
    forget(l);
    fs_journal_forget(l->fs, &l->journal);
    fs_opened_remove(l->fs, l->number);
    fs_node_drop(l->fs, l->node);
    list_remove(&l->link);
    buf_fini(&l->below);
    buf_fini(&l->next);
    buf_fini(&l->continued);
    free(l);
}

/* %root has two ranges, before and behind the keys that begin with '/'. */
static bool is_before_slash(const struct fs_listing *l)
{
    return l->below.size == 0 &&
           bytes_compare(buf_bytes(&l->next), bytes_of("/")) < 0;
}

static void take_name(struct fs_listing *l)
{
    buf_clear(&l->below);
    buf_append(&l->below, fs_node_key(l->node));
}

void fs_listing_begin(struct fs_listing *l)
{
    forget(l);
    take_name(l);
    begin_pass(l);
    l->revision = 0;
}

void fs_listing_move_on(struct fs_listing *l)
{
    if (l->continued.size > 0) {
        struct buf continued = {.size = 0};
        buf_append(&continued, fs_node_key(l->node));
        buf_append(&continued,
                   bytes_after(buf_bytes(&l->continued), l->below.size));
        buf_fini(&l->continued);
        l->continued = continued;
    }
    take_name(l); /* it may have been renamed */
    l->revision = 0;
}

static bool is_top(const struct fs_listing *l)
{
    return bytes_equal(buf_bytes(&l->below), buf_bytes(&l->fs->prefix));
}

size_t fs_listing_ask_beside(const struct fs_listing *l, struct buf *key,
                             struct kv_op *ops)
{
    const struct bytes below = buf_bytes(&l->below);
    if (is_top(l) && bytes_equal(below, bytes_of("/"))) {
        /* Whether %root has anything to show. */
        const struct bytes from[] = {{(const uint8_t *)"", 1},
                                     {(const uint8_t *)"\0keelfs0", 8},
                                     bytes_of("0")};
        const struct bytes to[] = {
            FS_RESERVED, bytes_of("/"), {(const uint8_t *)"", 1}};
        for (size_t i = 0; i < FS_LISTING_BESIDE; i++) {
            ops[i] = fs_op_key((struct kv_keys){.key = from[i], .end = to[i]});
            ops[i].range.limit = 1;
        }
        return FS_LISTING_BESIDE;
    }
    if (is_top(l) || below.size < 2 || fs_path_is_continued(below)) {
        return 0;
    }
    buf_clear(key);
    buf_append(key, (struct bytes){below.data, below.size - 1});
    ops[0] = fs_op_key((struct kv_keys){.key = buf_bytes(key)});
    return 1;
}

void fs_listing_take_beside(struct fs_listing *l,
                            const struct kv_op_result *results, size_t count)
{
    const struct kv_item *found = NULL;
    for (size_t i = 0; i < count; i++) {
        const struct kv_range_result *range = &results[i].range;
        found = range->items_count > 0 ? &range->items[0] : found;
    }
    if (count > 0 && l->node != NULL && !is_top(l)) {
        struct kv_range_result own = results[0].range;
        fs_local_override(
            l->fs, (struct bytes){l->below.data, l->below.size - 1}, &own);
        found = fs_first(&own);
    }
    if (found != NULL && is_top(l)) {
        fs_listing_add(l, bytes_of(FS_ROOT_NAME),
                       fs_number_of_directory(BYTES_NONE, NULL), true);
    } else if (found != NULL && fs_item_is_file(found)) {
        fs_listing_add(l, bytes_of(FS_VALUE_NAME), fs_number_of(found), false);
        l->entries[l->entries_count - 1].special = fs_item_special(found);
    }
}

void fs_listing_question(const struct fs_listing *l, struct buf *ret_key,
                         struct buf *ret_end, struct kv_range_spec *ret)
{
    must(!l->ended);
    buf_clear(ret_key);
    buf_append(ret_key, buf_bytes(&l->below));
    buf_append(ret_key, buf_bytes(&l->next));
    fs_path_end(buf_bytes(&l->below), ret_end);
    if (is_before_slash(l)) {
        buf_clear(ret_end);
        buf_append_byte(ret_end, '/');
    }
    *ret = (struct kv_range_spec){
        .keys = {.key = buf_bytes(ret_key), .end = buf_bytes(ret_end)},
        .limit = FS_LISTING_PAGE,
        .count_bounded = true,
        .revision = l->revision,
        .keys_only = true,
        .grouped = true,
        .group_from = (uint32_t)l->below.size};
}

bool fs_listing_decides(const struct kv_range_result *answer, size_t at,
                        bool *ret_directory)
{
    const struct bytes key = answer->items[at].key;
    *ret_directory = false;
    for (size_t i = at + 1; i < answer->items_count; i++) {
        const struct bytes next = answer->items[i].key;
        if (!bytes_starts_with(next, key) || next.data[key.size] > '/') {
            return true;
        }
        if (next.data[key.size] == '/') {
            *ret_directory = true;
            return true;
        }
    }
    return !answer->more;
}

void fs_listing_add(struct fs_listing *l, struct bytes name, uint64_t number,
                    bool directory)
{
    if (l->entries_count == l->entries_capacity) {
        l->entries_capacity = l->entries_capacity * 2 + 16;
        l->entries =
            xrealloc(l->entries, l->entries_capacity * sizeof l->entries[0]);
    }
    l->entries[l->entries_count++] = (struct fs_listing_entry){
        .number = number, .name_at = l->text.size, .directory = directory};
    buf_append(&l->text, name);
    buf_append_byte(&l->text, 0);
    count_bytes(l);
}

void fs_listing_add_empty(struct fs_listing *l, const struct fs_node *n)
{
    struct fs_name name;
    size_t size;
    if (fs_path_split(buf_bytes(&l->fs->prefix), fs_node_key(n), false, &size,
                      &name) &&
        size == l->below.size) {
        fs_listing_add(l, fs_name_bytes(&name), n->id, true);
    }
}

static int compare_names(const void *a, const void *b, void *listing)
{
    return bytes_compare(bytes_of(fs_listing_name(listing, a)),
                         bytes_of(fs_listing_name(listing, b)));
}

void fs_listing_end_extras(struct fs_listing *l)
{
    l->extras_count = l->entries_count;
    if (l->extras_count > 1) {
        qsort_r(l->entries, l->extras_count, sizeof l->entries[0],
                compare_names, l);
    }
}

/* Whether the name is among the extras, of which there can be many. */
static bool is_listed(const struct fs_listing *l, const struct fs_name *name)
{
    for (size_t low = 0, high = l->extras_count; low < high;) {
        const size_t i = low + (high - low) / 2;
        const int order = bytes_compare(
            bytes_of(fs_listing_name(l, &l->entries[i])), fs_name_bytes(name));
        if (order == 0) {
            return true;
        }
        low = order < 0 ? i + 1 : low;
        high = order < 0 ? high : i;
    }
    return false;
}

static void add_item(struct fs_listing *l, const struct kv_range_result *answer,
                     size_t at)
{
    const struct kv_item *item = &answer->items[at];
    struct fs_name name;
    if ((!item->group && !fs_item_is_file(item)) ||
        !fs_path_name(buf_bytes(&l->fs->prefix), buf_bytes(&l->below),
                      item->key, &name)) {
        return; /* the marker, or a name that is not continued */
    }
    bool hidden = false;
    if (name.more) {
        const struct bytes key = {item->key.data, name.covered};
        if (!bytes_equal(key, buf_bytes(&l->continued)) &&
            !is_listed(l, &name)) {
            buf_clear(&l->continued);
            buf_append(&l->continued, key);
            fs_listing_add(l, fs_name_bytes(&name),
                           fs_number_of_directory(key, NULL), true);
        }
        return;
    }
    if (item->group && !is_listed(l, &name)) {
        fs_listing_add(l, fs_name_bytes(&name),
                       fs_number_of_directory(item->key, item), true);
    }
    if (item->group) {
        return;
    }
    const bool decided = fs_listing_decides(answer, at, &hidden);
    if (hidden || is_listed(l, &name) ||
        (l->node != NULL && fs_hold_find(l->fs, item->key) != NULL)) {
        return;
    }
    if (!decided && l->decided == SIZE_MAX) {
        l->decided = l->entries_count;
    }
    fs_listing_add(l, fs_name_bytes(&name), fs_number_of(item), false);
    l->entries[l->entries_count - 1].doubtful = !decided;
    l->entries[l->entries_count - 1].special = fs_item_special(item);
}

/* What the next page begins with. */
static void find_next(struct fs_listing *l,
                      const struct kv_range_result *answer)
{
    struct buf key = {.size = 0};
    if (answer->more) {
        const struct kv_item *last = &answer->items[answer->items_count - 1];
        struct fs_name name;
        if (fs_path_name(buf_bytes(&l->fs->prefix), buf_bytes(&l->below),
                         last->key, &name) &&
            name.more) {
            fs_path_end((struct bytes){last->key.data, name.alike}, &key);
        } else if (last->group) {
            fs_path_end(last->key, &key);
        } else {
            buf_append(&key, last->key);
            buf_append_byte(&key, 0);
        }
        /* Behind all that begins so there is no key of this directory. */
        l->ended = !bytes_starts_with(buf_bytes(&key), buf_bytes(&l->below)) ||
                   bytes_compare(buf_bytes(&key), last->key) <= 0;
        if (l->below.size == 0 && key.data[0] == '/') {
            key.data[0]++; /* not %root's */
            key.size = 1;
        }
    } else if (is_before_slash(l)) {
        buf_append_byte(&key, '/' + 1);
    } else {
        l->ended = true;
    }
    buf_clear(&l->next);
    if (!l->ended) {
        buf_append(&l->next, bytes_after(buf_bytes(&key), l->below.size));
    }
    buf_fini(&key);
}

void fs_listing_take(struct fs_listing *l, const struct kv_range_result *answer)
{
    must(l->decided == SIZE_MAX);
    for (size_t i = 0; i < answer->items_count; i++) {
        add_item(l, answer, i);
    }
    find_next(l, answer);
}

const struct fs_listing_entry *fs_listing_doubt(const struct fs_listing *l)
{
    return l->decided < l->entries_count ? &l->entries[l->decided] : NULL;
}

void fs_listing_resolve(struct fs_listing *l, bool is_directory)
{
    must(l->decided < l->entries_count);
    if (is_directory) {
        l->entries_count--;
        memmove(l->entries + l->decided, l->entries + l->decided + 1,
                (l->entries_count - l->decided) * sizeof l->entries[0]);
    } else {
        l->decided++;
    }
    while (l->decided < l->entries_count && !l->entries[l->decided].doubtful) {
        l->decided++;
    }
    if (l->decided == l->entries_count) {
        l->decided = SIZE_MAX;
    }
}

/* --- to another process --- */

static void carry_entries(struct fs_carry *c, struct fs_listing *l)
{
    const size_t count = fs_carry_count(c, l->entries_count);
    if (c->loads && count > 0) {
        l->entries = xcalloc(count, sizeof *l->entries);
        l->entries_count = l->entries_capacity = count;
    }
    for (size_t i = 0; i < count; i++) {
        CARRY(c, l->entries[i].number);
        CARRY(c, l->entries[i].name_at);
        CARRY(c, l->entries[i].special);
        CARRY(c, l->entries[i].directory);
        CARRY(c, l->entries[i].doubtful);
    }
}

void fs_listings_carry(struct fs_carry *c)
{
    const size_t count = fs_carry_list(c, &c->fs->listings);
    struct list *at = &c->fs->listings;
    for (size_t i = 0; i < count; i++) {
        at = at->next;
        struct fs_listing *l = c->loads
                                   ? listing_new(c->fs)
                                   : container_of(at, struct fs_listing, link);
        uint64_t number = l->number;
        CARRY(c, number);
        fs_carry_held(c, &l->node);
        CARRY(c, l->untouched);
        CARRY(c, l->revision);
        CARRY(c, l->there);
        CARRY(c, l->below);
        CARRY(c, l->next);
        CARRY(c, l->continued);
        CARRY(c, l->ended);
        CARRY(c, l->reads_ahead);
        carry_entries(c, l);
        CARRY(c, l->extras_count);
        CARRY(c, l->decided);
        CARRY(c, l->text);
        if (c->loads) {
            l->number = number;
            fs_opened_put(c->fs, number, l);
            list_push(&c->fs->listings, &l->link);
            count_bytes(l);
            at = &l->link;
        }
    }
}

void fs_listing_save(struct fs_carry *c, struct fs_listing *l)
{
    if (l->node != NULL) {
        fs_carry_node(c, &l->node);
        CARRY(c, l->number);
    }
}

void fs_listing_load(struct fs_carry *c)
{
    struct fs_node *n = NULL;
    fs_carry_held(c, &n);
    if (n == NULL) {
        return;
    }
    struct fs_listing *l = listing_new(c->fs);
    l->node = n;
    CARRY(c, l->number);
    fs_opened_put(c->fs, l->number, l);
    list_push(&c->fs->listings, &l->link);
    fs_listing_begin(l);
    l->revision = FS_LISTING_LOST;
    l->there = true;
}
