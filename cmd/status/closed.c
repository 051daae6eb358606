/* The command `closed`: lists the entries that mounts close because they have
 * no stored mode, and holds an upgrade back that would close some. */

#include <stdio.h>
#include <string.h>

#include "cmd/common/child.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/message.h"
#include "cmd/discovery/top_entries.h"
#include "cmd/local/local_machine.h"
#include "fs/fs.h"
#include "lib/base/codec.h"
#include "lib/base/path.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"
#include "lib/kv/checkpoints.h"
#include "lib/kv/prefix.h"
#include "lib/pki/fields.h"
#include "lib/proto/wire.h"

#define PAGE_KEYS 1000
/* The first release whose mounts close entries. */
#define CLOSING_RELEASE "0.12.0"
#define DEFAULT_MOUNT   "/cluster"

const struct ctl_flag ctl_closed_flags[] = {
    {"before-restart", 0, CTL_BOOL, "false",
     "If this machine's mount runs an earlier release, open the directories "
     "that hold only registrations, print what its restart would close, and "
     "fail if there is any"},
    {0},
};

struct survey {
    struct service service;
    struct fs_options options; /* of the mount */
    const char *mount;         /* NULL: list keys, and change nothing */
    struct buf text;
    /* The prefixes of standbys, each sized. A write there would end a mirror of
     * the previous release for good. */
    struct buf mirrored;
    bool knows_standbys; /* a confined user does not */
};

/* --- standbys --- */

static enum status find_standbys(struct survey *s, struct fault *reterr)
{
    enum { PROMOTED = 4 }; /* lib/proto/standby.proto */
    const struct kv_range_spec spec = {.keys = KV_CHECKPOINTS};
    scoped_arena arena = {0};
    struct response r;
    const enum status st = service_read(&s->service, spec, &arena, &r, reterr);
    for (size_t i = 0; st == ST_OK && i < r.count; i++) {
        bool is_promoted = false;
        (void)WIRE_READ(r.items[i].value, SLOT(PROMOTED, is_promoted));
        if (!is_promoted) {
            write_sized(&s->mirrored, bytes_after(r.items[i].key,
                                                  KV_CHECKPOINTS_PREFIX.size));
        }
    }
    s->knows_standbys = st == ST_OK;
    return st == ST_DENIED ? ST_OK : st;
}

static bool is_mirrored(const struct survey *s, struct bytes key)
{
    struct reader r = reader_of(buf_bytes(&s->mirrored));
    while (!reader_done(&r)) {
        if (bytes_starts_with(key, read_sized(&r))) {
            return true;
        }
    }
    return false;
}

/* --- keelfs's own keys, which its commands read through the API --- */

static bool is_of_deployments(struct bytes key)
{
    return bytes_starts_with(key, bytes_of("/deploy/"));
}

/* A standby has other leases than the keys name, so there every leased key
 * counts. Its source opens the registrations among them. */
static bool is_lock(const struct survey *s, const struct kv_item *item)
{
    return item_is_lock(item) ||
           (item->lease != 0 && is_mirrored(s, item->key));
}

static enum status has_only_locks(struct survey *s, struct bytes directory,
                                  bool *ret, struct fault *reterr)
{
    scoped_buf next = {0};
    buf_append(&next, directory);
    *ret = true;
    for (bool more = true; more;) {
        scoped_arena arena = {0};
        const struct kv_range_spec spec = {
            .keys = {buf_bytes(&next), prefix_end(&arena, directory)},
            .limit = PAGE_KEYS,
            .count_bounded = true,
            .keys_only = true};
        struct response r;
        const enum status st =
            service_read(&s->service, spec, &arena, &r, reterr);
        if (st != ST_OK) {
            return st;
        }
        for (size_t i = 0; i < r.count; i++) {
            *ret = *ret && is_lock(s, &r.items[i]);
        }
        more = *ret && r.more && r.count > 0;
        if (more) {
            buf_clear(&next);
            buf_append(&next, r.items[r.count - 1].key);
            buf_append_byte(&next, 0);
        }
    }
    return ST_OK;
}

static enum status is_own_entry(struct survey *s, const struct kv_item *item,
                                bool *ret, struct fault *reterr)
{
    *ret = is_of_deployments(item->key) || (!item->group && is_lock(s, item));
    return !*ret && item->group ? has_only_locks(s, item->key, ret, reterr)
                                : ST_OK;
}

/* --- listing --- */

static void add_entry(struct survey *s, const struct kv_item *item,
                      enum top_state state)
{
    const struct bytes prefix = s->options.prefix;
    if (s->mount == NULL) {
        quote_put(&s->text, item->key, QUOTE_NAME);
        buf_puts(&s->text, "\n");
        return;
    }
    if (is_mirrored(s, item->key)) {
        buf_puts(&s->text, "  # in this standby's source, and not here: ");
        quote_put(&s->text, item->key, QUOTE_NAME);
        buf_puts(&s->text, "\n");
        return;
    }
    if (item->group && state == TOP_CLOSED && prefix.size == 1 &&
        s->knows_standbys &&
        top_directory_open(&s->service, item->key, NULL) == ST_OK) {
        return;
    }
    /* The entries of a read-only mount are opened on a member's. */
    const char *mount = s->options.read_only ? DEFAULT_MOUNT : s->mount;
    const struct bytes root = s->options.read_only ? bytes_of("/") : prefix;
    const bool has_prefix = bytes_starts_with(item->key, root);
    scoped_buf path = {0}, word = {0};
    buf_printf(&path, "%s/%s", mount, has_prefix ? "" : "%root/");
    buf_append(&path, bytes_after(item->key, has_prefix ? root.size : 0));
    quote_shell_word(&word, buf_text(&path));
    buf_printf(&s->text, "  chmod %s ", item->group ? "755" : "644");
    quote_put(&s->text, buf_bytes(&word), QUOTE_LINE);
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
            const bool is_open =
                item_has_mode(item) || item->key.size == from ||
                !fs_options_may_close(&s->options, item->group);
            enum top_state state = is_open ? TOP_OPEN : TOP_CLOSED;
            /* A client finds groups by skipping keys, without their markers. */
            if (!is_open && item->group) {
                st =
                    top_directory_state(&s->service, item->key, &state, reterr);
            }
            bool is_own = false;
            if (st == ST_OK && state != TOP_OPEN && s->mount != NULL) {
                st = is_own_entry(s, item, &is_own, reterr);
            }
            if (st == ST_OK && state != TOP_OPEN && !is_own) {
                add_entry(s, item, state);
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

static enum status list_entries(struct survey *s, struct fault *reterr)
{
    scoped_arena arena = {0};
    const struct bytes prefix = s->options.prefix;
    const struct kv_keys below = {prefix, prefix_end(&arena, prefix)};
    enum top_state root;
    enum status st = top_directory_state(&s->service, prefix, &root, reterr);
    if (st != ST_OK || !top_entries_close(&s->service)) {
        return st;
    }
    if (prefix.size > 1 && root != TOP_CLOSED) {
        if (root == TOP_PARTLY_CLOSED) {
            add_entry(s, &(struct kv_item){.key = prefix, .group = true}, root);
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

/* --- before a restart --- */

/* A child reads the file, because the mount may hang. */
static bool mount_has(const char *mount, const char *file, const char *text,
                      struct buf *ret)
{
    char path[PATH_MAX];
    const char *const words[] = {
        "grep", "-s", "-m1", text, path_join(mount, file, path), NULL};
    buf_clear(ret);
    return child_capture(words, ret);
}

/* Whether the restart may close entries, as far as the mount itself can say. */
static bool may_begin_to_close(const char *mount)
{
    scoped_buf line = {0};
    return mount_has(mount, ".keelfs/status", "^version: ", &line) &&
           strverscmp(buf_text(&line), "version: " CLOSING_RELEASE) < 0 &&
           !mount_has(mount, ".keelfs/metrics",
                      "^etcd_debugging_auth_revision 1$", &line);
}

static int check_restart(struct survey *s, const struct args *a)
{
    scoped_buf settings = {0};
    scoped_arena arena = {0};
    struct machine m;
    struct fault why;
    machine_open(&m);
    (void)settings_read(&m, SETTINGS_EFFECTIVE, &settings);
    char *mounts =
        arena_text(&arena, bytes_of(fields_get(&settings, "KEELFS_MOUNT")));
    /* All mounts of a service have the same options. */
    s->mount = mounts[0] != '\0' ? strsep(&mounts, ":") : DEFAULT_MOUNT;
    if (!may_begin_to_close(s->mount)) {
        return 0;
    }
    s->options.cache_max = 1; /* accepts a remote mount's options */
    enum status st = fs_options_parse(
        fields_get(&settings, "KEELFS_MOUNT_OPTIONS"), &s->options, &why);
    if (st == ST_OK && (!fs_options_may_close(&s->options, false) ||
                        is_of_deployments(s->options.prefix))) {
        return 0;
    }
    if (st == ST_OK) {
        service_open(&s->service, a, NULL, (struct client_options){0});
        st = find_standbys(s, &why);
        st = st == ST_OK ? list_entries(s, &why) : st;
        service_close(&s->service);
    }
    if (st == ST_OK && s->text.size == 0) {
        return 0;
    }
    (void)printf("From keelfs " CLOSING_RELEASE " on, only root can read an "
                 "entry of %s that has no stored mode.\n",
                 s->mount);
    if (s->options.read_only) {
        (void)puts("This mount is read-only, so run chmod on a member.");
    }
    if (st == ST_OK) {
        (void)printf("The next restart closes these. First open each one that "
                     "other users or a rendered file need:\n%s",
                     buf_text(&s->text));
    } else {
        (void)printf(
            "They cannot be listed: %s.\nBefore the next restart, run "
            "'keelfs closed' with root's credentials, and open each "
            "one\nthat other users or a rendered file need with chmod.\n",
            why.text);
    }
    (void)printf("Then confirm with 'systemctl restart %s'.\n",
                 m.is_mount && !m.is_member ? "keelfs-mount" : "keelfs");
    return 1;
}

int ctl_closed(const struct args *a)
{
    static struct survey s;
    struct fault why;
    const bool is_before_restart = args_bool(a, "before-restart");
    if (a->words_count > (is_before_restart ? 0 : 1)) {
        ctl_fail(CTL_BAD_ARGS,
                 "usage: keelfs closed [PREFIX | --before-restart]");
    }
    fs_options_default(&s.options);
    if (is_before_restart) {
        return check_restart(&s, a);
    }
    const struct bytes prefix =
        bytes_of(a->words_count > 0 ? a->words[0] : "/");
    if (prefix.size == 0 || prefix.data[prefix.size - 1] != '/') {
        ctl_fail(CTL_BAD_ARGS, "the prefix must end with a slash");
    }
    s.options.prefix = prefix;
    service_open(&s.service, a, NULL, (struct client_options){0});
    ctl_check(list_entries(&s, &why), &why);
    service_close(&s.service);
    (void)fputs(buf_text(&s.text), stdout);
    return 0;
}
