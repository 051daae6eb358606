#include "cmd/share/verdict.h"

#include <errno.h>
#include <inttypes.h>
#include <linux/limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/xattr.h>

#include "lib/base/mount_table.h"
#include "lib/base/text.h"
#include "lib/kv/trial.h"
#include "lib/pki/records.h"

#define VALUE_SIZE 256
#define NAME_CHARACTERS                                                        \
    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"

static const struct {
    const char *code, *text;
} outcomes[] = {
    [OUTCOME_NONE] = {"none", "the trial has no result"},
    [OUTCOME_TRYING] = {"trying", "the trial is in progress"},
    [OUTCOME_GOOD] = {"good", "the service has survived"},
    [OUTCOME_CHECK_FAILED] = {"check-failed", "the check has failed"},
    [OUTCOME_RELOAD_FAILED] = {"reload-failed", "the reload has failed"},
    [OUTCOME_STOPPED] = {"stopped", "the service has stopped"},
    [OUTCOME_TIMED_OUT] = {"timed-out", "the reload has not finished"}};

const char *outcome_text(enum outcome o)
{
    return outcomes[o].text;
}

void verdict_name(const char *machine, char ret[VERDICT_NAME_SIZE])
{
    (void)snprintf(ret, VERDICT_NAME_SIZE, "%s",
                   machine[0] != '\0' ? machine : "_");
    for (char *c = ret; *(c += strspn(c, NAME_CHARACTERS)) != '\0';) {
        *c = '_';
    }
}

/* --- the value: OUTCOME MACHINE CLUSTER NAMES PATTERNS REVISION BEATS --- */

static struct bytes take_word(const char **text)
{
    const struct bytes word = {(const uint8_t *)*text, strcspn(*text, " ")};
    *text += word.size + ((*text)[word.size] != '\0');
    return word;
}

/* Later releases may add words. */
void verdict_parse(const char *text, struct verdict *ret)
{
    struct verdict v = {.serial = ret->serial};
    uint64_t revision = 0;
    *ret = v;
    const struct bytes code = take_word(&text);
    const size_t name_size = strspn(text, NAME_CHARACTERS);
    const struct bytes name = take_word(&text);
    const bool is_valid =
        name.size == name_size && name.size > 0 &&
        name.size < VERDICT_NAME_SIZE &&
        text_number(take_word(&text), 16, UINT64_MAX, &v.cluster) &&
        text_number(take_word(&text), 16, UINT64_MAX, &v.version.names) &&
        text_number(take_word(&text), 16, UINT64_MAX, &v.version.patterns) &&
        text_number(take_word(&text), 10, INT64_MAX, &revision) &&
        text_number(take_word(&text), 10, UINT64_MAX, &v.beats);
    for (size_t i = 0; is_valid && i < count_of(outcomes); i++) {
        if (bytes_equal(code, bytes_of(outcomes[i].code))) {
            v.outcome = (enum outcome)i;
            v.version.revision = (int64_t)revision;
            memcpy(v.machine, name.data, name.size);
            *ret = v;
        }
    }
}

/* --- the attributes --- */

static const char *name_of(uint64_t serial, char ret[VALUE_SIZE])
{
    (void)snprintf(ret, VALUE_SIZE, KV_TRIAL_ATTRIBUTE "%" PRIu64, serial);
    return ret;
}

/* Returns 0 for another attribute. */
static uint64_t serial_of(const char *name)
{
    const size_t size = strlen(KV_TRIAL_ATTRIBUTE);
    uint64_t serial;
    return strncmp(name, KV_TRIAL_ATTRIBUTE, size) == 0 && name[size] != '0' &&
                   text_number(bytes_of(name + size), 10, INT64_MAX, &serial)
               ? serial
               : 0;
}

/* Finds the highest serial number. */
static int list(const char *directory, struct buf *names, uint64_t *ret)
{
    const ssize_t size = llistxattr(
        directory, (char *)buf_reserve(names, XATTR_LIST_MAX), XATTR_LIST_MAX);
    if (size < 0) {
        return errno;
    }
    (void)buf_extend(names, (size_t)size);
    *ret = 0;
    registry_each (name, names) {
        *ret = serial_of(name) > *ret ? serial_of(name) : *ret;
    }
    return 0;
}

int verdict_cluster(const char *directory, uint64_t *ret)
{
    char root[PATH_MAX] = "", since[32] = "", text[32] = "";
    struct stat top;
    if (stat(directory, &top) != 0) {
        return errno;
    }
    (void)mount_table_find_keelfs(top.st_dev, root);
    (void)getxattr(root, "user.keelfs.stale_since", since, sizeof since - 1);
    if (strtoll(since, NULL, 10) != 0) {
        return ESTALE;
    }
    (void)getxattr(root, "user.keelfs.cluster_id", text, sizeof text - 1);
    *ret = strtoull(text, NULL, 16);
    return 0;
}

int verdict_read(const char *directory, struct verdict *ret)
{
    char name[VALUE_SIZE], value[VALUE_SIZE] = "";
    scoped_buf names = {0};
    *ret = (struct verdict){0};
    const int error = list(directory, &names, &ret->serial);
    if (error != 0 || ret->serial == 0) {
        return error;
    }
    if (lgetxattr(directory, name_of(ret->serial, name), value,
                  sizeof value - 1) < 0 &&
        errno != ERANGE) {
        return errno;
    }
    verdict_parse(value, ret);
    return 0;
}

static int put(const char *directory, const struct verdict *v, int flags)
{
    char name[VALUE_SIZE], value[VALUE_SIZE];
    (void)snprintf(
        value, sizeof value,
        "%s %s %" PRIx64 " %" PRIx64 " %" PRIx64 " %" PRId64 " %" PRIu64,
        outcomes[v->outcome].code, v->machine, v->cluster, v->version.names,
        v->version.patterns, v->version.revision, v->beats);
    return lsetxattr(directory, name_of(v->serial, name), value, strlen(value),
                     flags) == 0
               ? 0
               : errno;
}

/* A slow machine can create a number that a later trial has removed again. It
 * then finds that trial's higher number. */
int verdict_claim(const char *directory, const struct verdict *v)
{
    scoped_buf names = {0};
    uint64_t highest = 0;
    int error = put(directory, v, XATTR_CREATE);
    if (error != 0 || (error = list(directory, &names, &highest)) != 0) {
        return error;
    }
    registry_each (name, &names) {
        if (serial_of(name) != 0 && serial_of(name) < highest) {
            (void)lremovexattr(directory, name); /* or the next claim does */
        }
    }
    return highest <= v->serial ? 0 : EEXIST;
}

void verdict_begin(const char *directory)
{
    struct verdict first = {.machine = "_"}, copied;
    if (verdict_cluster(directory, &first.cluster) == 0 &&
        verdict_read(directory, &copied) == 0) {
        first.serial = copied.serial + 1;
        (void)verdict_claim(directory, &first); /* stock etcd refuses it */
    }
}

int verdict_replace(const char *directory, const struct verdict *v)
{
    return put(directory, v, XATTR_REPLACE);
}

/* Machines that ignore other patterns have other names. A bad verdict then
 * holds them back all the same. */
bool verdict_covers(const struct verdict *v, struct share_version files)
{
    const bool are_comparable = v->version.patterns == files.patterns;
    const bool has_names = v->version.names == files.names ||
                           (!are_comparable && outcome_is_bad(v->outcome));
    return has_names && files.revision <= v->version.revision;
}
