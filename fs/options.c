/* Mount options: a comma-separated list of name=value. */

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "fs/core/internal.h"
#include "lib/base/must.h"
#include "lib/base/size.h"

static const char good[] =
    "prefix=, consistency=linearizable|available|serializable, "
    "events=auto|write|rename|off, fmode=, dmode=, uid=, gid=, timeout=, "
    "publish_idle=, publish_max=, xattrs=shown|hidden, control=hidden|visible, "
    "lost_locks=error|kill, links=none|copy, data=direct|pages, "
    "kernel_cache=on|off, kernel_cache_quiet=, "
    "keys=full|plain, temp_names=, "
    "temp_max=, user=, usermap=, ro, rw, noopen, "
    "allow_other, trust_root, noexec";

void fs_options_default(struct fs_options *ret)
{
    *ret = (struct fs_options){
        .prefix = bytes_of("/"),
        .consistency = FS_LINEARIZABLE,
        .events = FS_EVENTS_AUTO,
        .file_mode = 0644,
        .directory_mode = 0755,
        .uid = (uint32_t)getuid(),
        .gid = (uint32_t)getgid(),
        .timeout_ms = 5000,
        .publish_idle_ms = 1000,
        .publish_max_ms = 10000,
        .kernel_cache = true,
        .kernel_cache_quiet_ms = 1000,
        .allow_other = geteuid() == 0,
        .temp_names = bytes_of("+"),
        .temp_max = 64U << 20,
    };
}

/* A number up to max, nothing behind it. */
static bool parse_number(const char *text, int base, uint64_t max,
                         uint64_t *ret)
{
    char *end;
    if (*text < '0' || *text > '9') {
        return false;
    }
    const unsigned long long number = strtoull(text, &end, base);
    if (*end != 0 || number > max) {
        return false;
    }
    *ret = number;
    return true;
}

/* "5s", "250ms", "2m", "1h", or seconds without a unit. */
static bool parse_duration(const char *text, int64_t *ret_ms)
{
    char *end;
    if (*text < '0' || *text > '9') {
        return false;
    }
    const double number = strtod(text, &end);
    double scale;
    if (strcmp(end, "ms") == 0) {
        scale = 1;
    } else if (strcmp(end, "d") == 0) {
        scale = 86400000;
    } else if (strcmp(end, "h") == 0) {
        scale = 3600000;
    } else if (strcmp(end, "m") == 0) {
        scale = 60000;
    } else if (strcmp(end, "s") == 0 || *end == 0) {
        scale = 1000;
    } else {
        return false;
    }
    if (number * scale > 86400000.0) {
        return false;
    }
    *ret_ms = (int64_t)(number * scale);
    return true;
}

static bool parse_size(const char *text, uint64_t *ret)
{
    int64_t size;
    if (!size_parse(text, &size) || size > INT64_C(1) << 40) {
        return false;
    }
    *ret = (uint64_t)size;
    return true;
}

/* The index of the word in the list that a NULL ends; -1: not in it. */
static int word_of(const char *text, const char *const *words)
{
    for (int i = 0; words[i] != NULL; i++) {
        if (strcmp(text, words[i]) == 0) {
            return i;
        }
    }
    return -1;
}

static bool set_word(struct fs_options *o, const char *name, const char *value)
{
    static const char *const consistencies[] = {"linearizable", "serializable",
                                                "available", NULL};
    static const char *const events[] = {"auto", "write", "rename", "off",
                                         NULL};
    static const char *const shown[] = {"shown", "hidden", NULL};
    static const char *const control[] = {"hidden", "visible", NULL};
    static const char *const links[] = {"none", "copy", NULL};
    static const char *const lost[] = {"error", "kill", NULL};
    static const char *const keys[] = {"full", "plain", NULL};
    static const char *const data[] = {"direct", "pages", NULL};
    static const char *const switches[] = {"off", "on", NULL};
    int word = -1;
    if (strcmp(name, "consistency") == 0) {
        word = word_of(value, consistencies);
        o->consistency = word == 1 ? FS_SERIALIZABLE : FS_LINEARIZABLE;
        o->available = word == 2;
    } else if (strcmp(name, "events") == 0) {
        static const enum fs_events kinds[] = {FS_EVENTS_AUTO, FS_EVENTS_WRITE,
                                               FS_EVENTS_RENAME, FS_EVENTS_OFF};
        word = word_of(value, events);
        o->events = kinds[word > 0 ? word : 0];
    } else if (strcmp(name, "xattrs") == 0) {
        word = word_of(value, shown);
        o->xattrs_hidden = word == 1;
    } else if (strcmp(name, "control") == 0) {
        word = word_of(value, control);
        o->control_visible = word == 1;
    } else if (strcmp(name, "links") == 0) {
        word = word_of(value, links);
        o->links = word == 1 ? FS_LINKS_COPY : FS_LINKS_NONE;
    } else if (strcmp(name, "keys") == 0) {
        word = word_of(value, keys);
        o->plain_keys = word == 1;
    } else if (strcmp(name, "lost_locks") == 0) {
        word = word_of(value, lost);
        o->kills_holders = word == 1;
    } else if (strcmp(name, "kernel_cache") == 0) {
        word = word_of(value, switches);
        o->kernel_cache = word == 1;
    } else if (strcmp(name, "data") == 0) {
        word = word_of(value, data);
        o->data = word == 1 ? FS_DATA_PAGES : FS_DATA_DIRECT;
    }
    return word >= 0;
}

static bool set_number(struct fs_options *o, const char *name,
                       const char *value)
{
    uint64_t number = 0;
    if (strcmp(name, "fmode") == 0 && parse_number(value, 8, 0777, &number)) {
        o->file_mode = (uint32_t)number;
    } else if (strcmp(name, "dmode") == 0 &&
               parse_number(value, 8, 02777, &number) &&
               (number & S_ISVTX) == 0) {
        o->directory_mode = (uint32_t)number;
    } else if (strcmp(name, "uid") == 0 &&
               parse_number(value, 10, UINT32_MAX - 1, &number)) {
        o->uid = (uint32_t)number;
    } else if (strcmp(name, "gid") == 0 &&
               parse_number(value, 10, UINT32_MAX - 1, &number)) {
        o->gid = (uint32_t)number;
    } else if (strcmp(name, "temp_max") == 0) {
        return parse_size(value, &o->temp_max);
    } else if (strcmp(name, "timeout") == 0) {
        return parse_duration(value, &o->timeout_ms) && o->timeout_ms > 0;
    } else if (strcmp(name, "publish_idle") == 0) {
        return parse_duration(value, &o->publish_idle_ms);
    } else if (strcmp(name, "kernel_cache_quiet") == 0) {
        return parse_duration(value, &o->kernel_cache_quiet_ms);
    } else if (strcmp(name, "publish_max") == 0) {
        return parse_duration(value, &o->publish_max_ms) &&
               o->publish_max_ms > 0;
    } else {
        return false;
    }
    return true;
}

static bool set_flag(struct fs_options *o, const char *name)
{
    if (strcmp(name, "ro") == 0) {
        o->read_only = true;
    } else if (strcmp(name, "rw") == 0) {
        o->read_only = false;
    } else if (strcmp(name, "noopen") == 0) {
        o->no_open = true;
    } else if (strcmp(name, "allow_other") == 0) {
        o->allow_other = true;
    } else if (strcmp(name, "trust_root") == 0) {
        o->trusts_root = true;
    } else if (strcmp(name, "noexec") == 0) {
        o->no_exec = true;
    } else {
        return false;
    }
    return true;
}

struct fs_options fs_options_of_mount(const struct fs_options *all,
                                      bool is_no_open)
{
    struct fs_options o = *all;
    o.no_open_at = BYTES_NONE;
    if (o.no_open || is_no_open) {
        o.no_open = o.read_only = true;
        o.consistency = FS_SERIALIZABLE;
        /* These only concern writers and open files. */
        o.links = FS_LINKS_REAL;
        o.available = o.plain_keys = false;
        o.data = FS_DATA_DEFAULT;
    }
    return o;
}

/* *o was parsed with the consistency that noopen implies, so another one was
 * given explicitly. rw is no conflict, because mount(8) always passes it. */
static enum status check_no_open(const struct fs_options *o,
                                 struct fault *reterr)
{
    const char *conflict = NULL;
    if (o->user.size > 0 || o->usermap.size > 0) {
        conflict = "mount option noopen cannot be combined with user= or "
                   "usermap=, because with noopen the kernel serves reads "
                   "without checking keelfs roles";
    } else if (o->events == FS_EVENTS_OFF) {
        conflict = "mount option noopen cannot be combined with events=off, "
                   "because noopen relies on change events to keep the "
                   "kernel's cache up to date";
    } else if (o->no_open && o->consistency != FS_SERIALIZABLE) {
        conflict = "mount option noopen cannot be combined with a consistency= "
                   "value other than serializable";
    }
    return conflict == NULL ? ST_OK
                            : fault_set(reterr, ST_INVALID,
                                        "%s; remove one of the two", conflict);
}

static enum status parse_list(const char *text, struct fs_options *ret,
                              struct fault *reterr)
{
    struct fs_options parsed = *ret;
    while (*text != 0) {
        char option[512];
        const size_t size = strcspn(text, ",");
        if (size >= sizeof option) {
            return fault_set(reterr, ST_INVALID,
                             "mount option '%.40s…' is too long", text);
        }
        memcpy(option, text, size);
        option[size] = 0;
        char *value = strchr(option, '=');
        bool known = size == 0;
        if (value == NULL) {
            known = known || set_flag(&parsed, option);
        } else {
            *value++ = 0;
            /* The bytes are the caller's, as all of `text`. */
            const size_t skip = (size_t)(value - option);
            const struct bytes rest = {(const uint8_t *)text + skip,
                                       size - skip};
            if (strcmp(option, "prefix") == 0) {
                parsed.prefix = rest;
                known = rest.size > 0 && text[size - 1] == '/';
            } else if (strcmp(option, "user") == 0) {
                parsed.user = rest;
                known = rest.size > 0;
            } else if (strcmp(option, "noopen") == 0) {
                known = rest.size > 0 && parsed.no_open_at.size == 0;
                parsed.no_open_at = rest;
            } else if (strcmp(option, "temp_names") == 0) {
                parsed.temp_names = rest;
                known = strchr(value, '/') == NULL;
            } else if (strcmp(option, "usermap") == 0) {
                parsed.usermap = rest;
                known = rest.size > 0 && text[size - 1] != '/';
            } else {
                known = set_word(&parsed, option, value) ||
                        set_number(&parsed, option, value);
            }
        }
        if (!known) {
            return fault_set(reterr, ST_INVALID,
                             "bad mount option '%.*s'; the options are: %s",
                             (int)size, text, good);
        }
        text += size;
        text += *text == ',' ? 1 : 0;
    }
    *ret = parsed;
    return ST_OK;
}

enum status fs_options_parse(const char *text, struct fs_options *ret,
                             struct fault *reterr)
{
    struct fs_options parsed = *ret;
    enum status st = parse_list(text, &parsed, reterr);
    if (st == ST_OK && parsed.no_open) {
        parsed = fs_options_of_mount(ret, true);
        st = parse_list(text, &parsed, reterr);
    }
    if (st == ST_OK && (parsed.no_open || parsed.no_open_at.size > 0)) {
        st = check_no_open(&parsed, reterr);
    }
    if (st == ST_OK) {
        *ret = parsed.no_open ? fs_options_of_mount(&parsed, true) : parsed;
    }
    return st;
}
