/* The command `closed`: lists the entries that mounts close because they have
 * no stored mode, or the directories that show the keys of roles to all. */

#include <stdio.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/message.h"
#include "cmd/discovery/top_entries.h"
#include "cmd/status/exposed.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"
#include "lib/kv/prefix.h"

#define PAGE_KEYS 1000

const struct ctl_flag ctl_closed_flags[] = {
    {"before-restart", 0, CTL_BOOL, "false",
     "Do nothing and succeed, because no restart closes an entry"},
    {"exposed", 0, CTL_BOOL, "false",
     "List instead the directories that a role can write, and whose keys all "
     "local users can read"},
    {0},
};

struct survey {
    struct service service;
    struct buf text;
};

static void add_entry(struct survey *s, struct bytes key)
{
    quote_put(&s->text, key, QUOTE_NAME);
    buf_puts(&s->text, "\n");
}

/* Lists the entries in the range, whose names begin at offset `from`. */
static enum status list_range(struct survey *s, struct kv_keys keys,
                              size_t from, struct fault *reterr)
{
    scoped_buf next = {0};
    enum status st = ST_OK;
    buf_append(&next, keys.key);
    for (bool more = true; more && st == ST_OK;) {
        scoped_arena arena = {0};
        const struct kv_range_spec spec = {.keys = {buf_bytes(&next), keys.end},
                                           .limit = PAGE_KEYS,
                                           .count_bounded = true,
                                           .keys_only = true,
                                           .grouped = true,
                                           .group_from = (uint32_t)from};
        struct response r;
        st = service_read(&s->service, spec, &arena, &r, reterr);
        for (size_t i = 0; st == ST_OK && i < r.count; i++) {
            const struct kv_item *item = &r.items[i];
            const bool is_open = item_has_mode(item) || item->key.size == from;
            enum top_state state = is_open ? TOP_OPEN : TOP_CLOSED;
            /* A client finds groups by skipping keys, without their markers. */
            if (!is_open && item->group) {
                st =
                    top_directory_state(&s->service, item->key, &state, reterr);
            }
            if (st == ST_OK && state != TOP_OPEN) {
                add_entry(s, item->key);
            }
        }
        more = st == ST_OK && r.more && r.count > 0;
        if (more) {
            const struct kv_item *last = &r.items[r.count - 1];
            buf_clear(&next);
            buf_append(&next,
                       last->group ? prefix_end(&arena, last->key) : last->key);
            buf_append(&next,
                       (struct bytes){(const uint8_t *)"", !last->group});
        }
    }
    return st;
}

static enum status list_entries(struct survey *s, struct bytes prefix,
                                struct fault *reterr)
{
    scoped_arena arena = {0};
    const struct kv_keys below = {prefix, prefix_end(&arena, prefix)};
    enum top_state root;
    enum status st = top_directory_state(&s->service, prefix, &root, reterr);
    if (st != ST_OK || !top_entries_close(&s->service)) {
        return st;
    }
    if (prefix.size > 1 && root != TOP_CLOSED) {
        if (root == TOP_PARTLY_CLOSED) {
            add_entry(s, prefix);
        }
        return ST_OK;
    }
    st = list_range(s, below, prefix.size, reterr);
    /* Keys without a leading slash are in %root. Reserved ones begin with NUL.
     */
    const struct kv_keys others[] = {{bytes_of("\1"), prefix},
                                     {below.end, {(const uint8_t *)"", 1}}};
    for (size_t i = 0; i < count_of(others) && prefix.size == 1; i++) {
        st = st == ST_OK ? list_range(s, others[i], 0, reterr) : st;
    }
    return st;
}

int ctl_closed(const struct args *a)
{
    static struct survey s;
    struct fault why;
    const bool is_before_restart = args_bool(a, "before-restart");
    if (a->words_count > (is_before_restart ? 0 : 1)) {
        ctl_fail(CTL_BAD_ARGS, "usage: keelfs closed [--exposed] [PREFIX]");
    }
    if (is_before_restart) {
        return 0;
    }
    const struct bytes prefix =
        bytes_of(a->words_count > 0 ? a->words[0] : "/");
    if (prefix.size == 0 || prefix.data[prefix.size - 1] != '/') {
        ctl_fail(CTL_BAD_ARGS, "the prefix must end with a slash");
    }
    service_open(&s.service, a, NULL, (struct client_options){0});
    if (args_bool(a, "exposed")) {
        ctl_check(exposed_list(&s.service, a, prefix, &s.text, &why), &why);
    } else {
        ctl_check(list_entries(&s, prefix, &why), &why);
    }
    service_close(&s.service);
    (void)fputs(buf_text(&s.text), stdout);
    return 0;
}
