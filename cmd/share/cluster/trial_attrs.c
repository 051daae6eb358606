#include "cmd/share/cluster/trial_attrs.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/xattr.h>

#include "cmd/share/files/side.h"
#include "lib/base/array.h"
#include "lib/base/text.h"
#include "lib/kv/trial.h"
#include "lib/pki/records.h"

#define VALUE_SIZE 1024
#define LANE_SIZE  24
#define PACKAGED   "packaged"
#define LANE       "lane"
/* All attributes of a directory have 64 KiB, and the verdict must always fit.
 */
#define RECORDS_MAX  100
#define FAILURES_MAX 120
#define RECORD_SIZE  400 /* beyond this, no names of files are added */

void trial_attrs_init(struct trial_attrs *attrs, const char *directory,
                      const char *file, const char *machine)
{
    *attrs = (struct trial_attrs){.directory = directory, .machine = machine};
    const int size =
        snprintf(attrs->prefix, sizeof attrs->prefix, KV_TRIAL_ATTRIBUTE);
    if (file != NULL) {
        (void)snprintf(attrs->prefix + size,
                       sizeof attrs->prefix - (size_t)size, "f%08" PRIx64 ".",
                       hash_of(bytes_of(file)) >> 32);
    }
}

void trial_attrs_fini(struct trial_attrs *attrs)
{
    free(attrs->others);
    buf_fini(&attrs->names);
    buf_fini(&attrs->values);
    buf_fini(&attrs->own);
}

static struct place open_home(const struct trial_attrs *attrs)
{
    return (struct place){
        side_open(AT_FDCWD, attrs->directory, O_RDONLY | O_DIRECTORY, true),
        "."};
}

static void add_name(struct buf *list, const char *name)
{
    buf_append(list, (struct bytes){(const uint8_t *)name, strlen(name) + 1});
}

/* Returns what follows the prefix and `kind` in a name, or NULL. */
static const char *rest_of(const struct trial_attrs *attrs, const char *name,
                           const char *kind)
{
    const size_t size = strlen(attrs->prefix);
    return strncmp(name, attrs->prefix, size) == 0 &&
                   strncmp(name + size, kind, strlen(kind)) == 0
               ? name + size + strlen(kind)
               : NULL;
}

static const char *lane_name(unsigned lane, char ret[LANE_SIZE])
{
    (void)snprintf(ret, LANE_SIZE, LANE "%u.", lane);
    return lane != 0 ? ret : "";
}

/* Returns 0 for another attribute. */
static uint64_t serial_of(const struct trial_attrs *attrs, unsigned lane,
                          const char *name)
{
    char kind[LANE_SIZE];
    const char *digits = rest_of(attrs, name, lane_name(lane, kind));
    uint64_t serial;
    return digits != NULL && digits[0] != '0' &&
                   text_number(bytes_of(digits), 10, INT64_MAX, &serial)
               ? serial
               : 0;
}

static const char *verdict_attribute(const struct trial_attrs *attrs,
                                     const struct verdict *v,
                                     char ret[XATTR_NAME_MAX])
{
    char kind[LANE_SIZE];
    (void)snprintf(ret, XATTR_NAME_MAX, "%s%s%" PRIu64, attrs->prefix,
                   lane_name(v->lane, kind), v->serial);
    return ret;
}

/* Finds the lane's highest serial number. */
static int list(const struct trial_attrs *attrs, int fd, unsigned lane,
                struct buf *names, uint64_t *ret)
{
    const ssize_t size = flistxattr(
        fd, (char *)buf_reserve(names, XATTR_LIST_MAX), XATTR_LIST_MAX);
    *ret = 0;
    if (size < 0) {
        return errno;
    }
    (void)buf_extend(names, (size_t)size);
    registry_each (name, names) {
        const uint64_t serial = serial_of(attrs, lane, name);
        *ret = serial > *ret ? serial : *ret;
    }
    return 0;
}

/* A value that is too long counts as empty. */
static int get(int fd, const char *name, char ret[VALUE_SIZE])
{
    const ssize_t size = fgetxattr(fd, name, ret, VALUE_SIZE - 1);
    ret[size > 0 ? size : 0] = '\0';
    return size >= 0 || errno == ERANGE ? 0 : errno;
}

/* --- records: [failed SHARE FINGERPRINT...] [packaged FINGERPRINT...] --- */

static void put_versions(struct buf *to, const struct versions *v)
{
    for (size_t i = 0; i < v->count; i++) {
        buf_printf(to, " %" PRIx64, v->all[i]);
    }
}

static void format_record(const struct machine_record *r, const char *share,
                          struct buf *to)
{
    if (r->failed.count > 0) {
        buf_printf(to, KV_TRIAL_FAILED " %s", share);
        put_versions(to, &r->failed);
    }
    if (r->packaged.count > 0) {
        buf_puts(to, to->size > 0 ? " " PACKAGED : PACKAGED);
        put_versions(to, &r->packaged);
    }
}

static void put_files(struct buf *to, const char *files)
{
    while (files[0] != '\0') {
        const size_t size = strcspn(files, " ");
        buf_puts(to, to->size > 0 ? " " : "");
        if (to->size + size > RECORD_SIZE) {
            buf_puts(to, "more");
            return;
        }
        buf_printf(to, "%.*s", (int)size, files);
        files += size + (files[size] != '\0');
    }
}

static void parse_record(char *text, struct machine_record *ret)
{
    struct versions *list = NULL;
    while (text != NULL) {
        const char *word = strsep(&text, " ");
        uint64_t fingerprint;
        if (strcmp(word, KV_TRIAL_FAILED) == 0) {
            list = &ret->failed;
            (void)strsep(&text, " ");
        } else if (!text_number(bytes_of(word), 16, UINT64_MAX, &fingerprint)) {
            list = strcmp(word, PACKAGED) == 0 ? &ret->packaged : NULL;
        } else if (list != NULL) {
            versions_add(list, fingerprint);
        }
    }
}

static const char *text_at(const struct buf *texts, size_t i)
{
    const char *text = (const char *)texts->data;
    for (; i > 0; i--) {
        text += strlen(text) + 1;
    }
    return text;
}

const char *trial_attrs_value(const struct trial_attrs *attrs, size_t i)
{
    must(i < attrs->others_count);
    return text_at(&attrs->values, i);
}

/* A name has a hash of its value, so each value is read once. */
static int read_record(const struct trial_attrs *old, int fd, const char *name,
                       struct machine_record *ret, struct buf *values)
{
    char value[VALUE_SIZE] = "";
    size_t i = 0;
    registry_each (known, &old->names) {
        if (strcmp(known, name) == 0) {
            *ret = old->others[i];
            add_name(values, trial_attrs_value(old, i));
            return 0;
        }
        i++;
    }
    const int error = strchr(name, '@') != NULL ? get(fd, name, value) : -1;
    add_name(values, value);
    if (error == 0) {
        parse_record(value, ret);
    }
    return error > 0 ? error : 0;
}

static int read_records(const struct trial_attrs *old, int fd,
                        const struct buf *names, struct trial_attrs *ret)
{
    size_t capacity = 0;
    int error = 0;
    registry_each (name, names) {
        struct machine_record record = {0};
        scoped_buf machine = {0};
        const char *rest = rest_of(old, name, KV_TRIAL_MACHINE);
        if (rest == NULL || error != 0) {
            continue;
        }
        buf_printf(&machine, "%.*s", (int)strcspn(rest, "@"), rest);
        verdict_name(buf_text(&machine), record.machine);
        if (strcmp(record.machine, old->machine) == 0) {
            add_name(&ret->own, name);
            continue;
        }
        error = read_record(old, fd, name, &record, &ret->values);
        array_grow(ret->others, ret->others_count, capacity);
        ret->others[ret->others_count++] = record;
        add_name(&ret->names, name);
    }
    return error;
}

/* A machine stores its record before it gives up its claim, so the names are
 * listed after the value is read. That of the serial in *ret is tried first. */
static int read_verdict(const struct trial_attrs *attrs, int fd,
                        struct buf *names, struct verdict *ret)
{
    enum { ATTEMPTS_MAX = 10 };
    char name[XATTR_NAME_MAX], value[VALUE_SIZE] = "";
    for (int i = 0; i < ATTEMPTS_MAX; i++) {
        const uint64_t tried = ret->serial;
        int error = tried != 0
                        ? get(fd, verdict_attribute(attrs, ret, name), value)
                        : 0;
        const bool is_read = error == 0;
        buf_clear(names);
        error = error == 0 || error == ENODATA
                    ? list(attrs, fd, ret->lane, names, &ret->serial)
                    : error;
        if (error != 0 || ret->serial == 0 ||
            (is_read && ret->serial == tried)) {
            verdict_parse(ret->serial != 0 ? value : "", ret);
            return error;
        }
    }
    return EAGAIN;
}

static int read_once(struct trial_attrs *attrs, int fd)
{
    scoped_buf names = {0};
    struct trial_attrs now = {.directory = attrs->directory,
                              .machine = attrs->machine,
                              .cluster = attrs->cluster,
                              .is_unsupported = attrs->is_unsupported,
                              .verdict.serial =
                                  fd >= 0 ? attrs->verdict.serial : 0};
    memcpy(now.prefix, attrs->prefix, sizeof now.prefix);
    int error = fd >= 0 ? read_verdict(attrs, fd, &names, &now.verdict) : 0;
    error = error == 0 ? read_records(attrs, fd, &names, &now) : error;
    const unsigned lane = verdict_lane(attrs->machine, now.others_count);
    now.turn = now.verdict;
    if (error == 0 && lane != 0) {
        now.turn = (struct verdict){.lane = lane, .serial = attrs->turn.serial};
        error = read_verdict(attrs, fd, &names, &now.turn);
    }
    trial_attrs_fini(error == 0 ? attrs : &now);
    *attrs = error == 0 ? now : *attrs;
    return error;
}

/* Another machine may replace a record that was just listed. */
int trial_attrs_read(struct trial_attrs *attrs)
{
    enum { ATTEMPTS_MAX = 10 };
    if (attrs->is_unsupported) {
        return read_once(attrs, -1);
    }
    scoped_place home = open_home(attrs);
    int error = home.directory >= 0 || side_is_missing(errno) ? ENODATA : errno;
    for (int i = 0; i < ATTEMPTS_MAX && error == ENODATA; i++) {
        error = read_once(attrs, home.directory);
    }
    return error;
}

int trial_attrs_store_record(struct trial_attrs *attrs,
                             const struct machine_record *record,
                             const char *share, const char *files)
{
    scoped_buf name = {0}, value = {0};
    bool is_there = false;
    if (record != NULL) {
        format_record(record, share, &value);
        put_files(&value, files);
        buf_printf(&name, "%s" KV_TRIAL_MACHINE "%s", attrs->prefix,
                   attrs->machine);
    }
    if (value.size > 0) {
        buf_printf(&name, "@%08" PRIx64, hash_of(buf_bytes(&value)) >> 32);
    }
    registry_each (old, &attrs->own) {
        is_there |= strcmp(old, buf_text(&name)) == 0;
    }
    const bool has_room =
        record != NULL &&
        (attrs->own.size > 0 ||
         attrs->others_count <
             (record->failed.count > 0 ? FAILURES_MAX : RECORDS_MAX));
    if (attrs->own.size == (is_there ? name.size + 1 : 0) &&
        (is_there || !has_room)) {
        return 0;
    }
    scoped_place home = open_home(attrs);
    if (home.directory < 0) {
        return errno;
    }
    if (has_room && !is_there &&
        fsetxattr(home.directory, buf_text(&name), buf_text(&value), value.size,
                  0) != 0) {
        return errno;
    }
    registry_each (old, &attrs->own) {
        if (strcmp(old, buf_text(&name)) != 0 &&
            fremovexattr(home.directory, old) != 0 && errno != ENODATA) {
            return errno;
        }
    }
    buf_clear(&attrs->own);
    if (has_room) {
        add_name(&attrs->own, buf_text(&name));
    }
    return 0;
}

int trial_attrs_describe(const struct trial_attrs *attrs, const char *paths)
{
    char name[XATTR_NAME_MAX], old[VALUE_SIZE];
    scoped_place home = open_home(attrs);
    if (home.directory < 0) {
        return errno;
    }
    (void)snprintf(name, sizeof name, "%spaths", attrs->prefix);
    const bool is_there =
        get(home.directory, name, old) == 0 && strcmp(old, paths) == 0;
    return is_there ||
                   fsetxattr(home.directory, name, paths, strlen(paths), 0) == 0
               ? 0
               : errno;
}

int trial_attrs_drop_record(const struct trial_attrs *attrs, size_t i)
{
    scoped_place home = open_home(attrs);
    must(i < attrs->others_count);
    const char *name = text_at(&attrs->names, i);
    return home.directory >= 0 && fremovexattr(home.directory, name) == 0
               ? 0
               : errno;
}

void trial_attrs_drop_failures(const struct trial_attrs *attrs)
{
    for (size_t i = 0; i < attrs->others_count; i++) {
        if (attrs->others[i].failed.count > 0) {
            (void)trial_attrs_drop_record(attrs, i);
        }
    }
}

/* --- the verdict --- */

static int put(const struct trial_attrs *attrs, struct place home,
               const struct verdict *v, int flags)
{
    if (home.directory < 0) {
        return errno;
    }
    char name[XATTR_NAME_MAX];
    scoped_buf value = {0};
    verdict_format(v, &value);
    return fsetxattr(home.directory, verdict_attribute(attrs, v, name),
                     value.data, value.size, flags) == 0
               ? 0
               : errno;
}

/* A slow machine can create a number that a later trial has removed again. It
 * then finds that trial's higher number. */
int trial_attrs_claim(struct trial_attrs *attrs, const struct verdict *v)
{
    scoped_buf names = {0};
    uint64_t highest = 0;
    scoped_place home = open_home(attrs);
    int error = put(attrs, home, v, XATTR_CREATE);
    if (error != 0 ||
        (error = list(attrs, home.directory, v->lane, &names, &highest)) != 0) {
        return error;
    }
    registry_each (name, &names) {
        const uint64_t serial = serial_of(attrs, v->lane, name);
        if (serial != 0 && serial < highest) {
            (void)fremovexattr(home.directory,
                               name); /* or the next claim does */
        }
    }
    return highest <= v->serial ? 0 : EEXIST;
}

int trial_attrs_replace(const struct trial_attrs *attrs,
                        const struct verdict *v)
{
    scoped_place home = open_home(attrs);
    return put(attrs, home, v, XATTR_REPLACE);
}

void trial_attrs_begin(struct trial_attrs *attrs)
{
    if (!attrs->is_unsupported && trial_attrs_read(attrs) == 0 &&
        (attrs->verdict.serial == 0 ||
         attrs->verdict.cluster != attrs->cluster)) {
        (void)trial_attrs_claim(
            attrs, &(struct verdict){.serial = attrs->verdict.serial + 1,
                                     .cluster = attrs->cluster});
    }
}
