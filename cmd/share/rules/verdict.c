#include "cmd/share/rules/verdict.h"

#include <inttypes.h>
#include <stdio.h>

#include "cmd/share/rules/entry.h"
#include "lib/base/must.h"
#include "lib/base/text.h"
#include "lib/kv/trial.h"

#define MACHINES_PER_LANE 10
#define NAME_CHARACTERS                                                        \
    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"

void verdict_name(const char *machine, char ret[VERDICT_NAME_SIZE])
{
    (void)snprintf(ret, VERDICT_NAME_SIZE, "%s",
                   machine[0] != '\0' ? machine : "_");
    for (char *c = ret; *(c += strspn(c, NAME_CHARACTERS)) != '\0';) {
        *c = '_';
    }
}

unsigned verdict_lane(const char *machine, size_t others)
{
    return (unsigned)(hash_of(bytes_of(machine)) %
                      (1 + others / MACHINES_PER_LANE));
}

/* --- the value ---
 *
 *   OUTCOME MACHINE CLUSTER NAMES SCOPE REVISION BEATS confirmed|-
 *   trying HOLDER CLUSTER NAMES SCOPE REVISION BEATS confirmed|- OUTCOME
 *       MACHINE edit|-
 *
 * The words after BEATS may be missing, and later releases may add others. */

void verdict_format(const struct verdict *v, struct buf *to)
{
    const bool is_claimed = v->holder[0] != '\0';
    const char *code = outcome_code(v->outcome);
    const char *machine = v->machine[0] != '\0' ? v->machine : "_";
    buf_printf(to, "%s %s", is_claimed ? KV_TRIAL_CLAIM : code,
               is_claimed ? v->holder : machine);
    buf_printf(
        to, " %" PRIx64 " %" PRIx64 " %" PRIx64 " %" PRId64 " %" PRIu64 " %s",
        v->cluster, v->version.names, v->version.scope, v->version.revision,
        v->beats, v->is_confirmed ? "confirmed" : "-");
    if (is_claimed) {
        buf_printf(to, " %s %s %s", code, machine,
                   v->tries_edit ? KV_TRIAL_EDIT : "-");
    }
}

void verdict_hold_back(struct verdict *v, const char *machine)
{
    v->outcome = OUTCOME_TIMED_OUT;
    v->version = (struct share_version){.revision = INT64_MAX};
    v->is_confirmed = false;
    verdict_name(machine, v->machine);
}

static struct bytes take_word(const char **text)
{
    const struct bytes word = {(const uint8_t *)*text, strcspn(*text, " ")};
    *text += word.size + ((*text)[word.size] != '\0');
    return word;
}

/* Sets the results only if both words are valid. */
static bool take_outcome(const char **text, enum outcome *ret,
                         char ret_machine[VERDICT_NAME_SIZE])
{
    const struct bytes code = take_word(text);
    const size_t size = strspn(*text, NAME_CHARACTERS);
    const struct bytes name = take_word(text);
    const bool is_name =
        name.size == size && size > 0 && size < VERDICT_NAME_SIZE;
    if (!is_name || !outcome_parse(code, ret)) {
        return false;
    }
    memcpy(ret_machine, name.data, size);
    return true;
}

void verdict_parse(const char *text, struct verdict *ret)
{
    struct verdict v = {.lane = ret->lane, .serial = ret->serial};
    uint64_t revision = 0;
    *ret = v;
    const bool is_valid =
        take_outcome(&text, &v.outcome, v.machine) &&
        text_number(take_word(&text), 16, UINT64_MAX, &v.cluster) &&
        text_number(take_word(&text), 16, UINT64_MAX, &v.version.names) &&
        text_number(take_word(&text), 16, UINT64_MAX, &v.version.scope) &&
        text_number(take_word(&text), 10, INT64_MAX, &revision) &&
        text_number(take_word(&text), 10, UINT64_MAX, &v.beats);
    if (!is_valid) {
        return;
    }
    v.version.revision = (int64_t)revision;
    v.is_confirmed = bytes_equal(take_word(&text), bytes_of("confirmed"));
    if (v.outcome == OUTCOME_TRYING) {
        memcpy(v.holder, v.machine, sizeof v.holder);
        memset(v.machine, 0, sizeof v.machine);
        if (!take_outcome(&text, &v.outcome, v.machine) ||
            v.outcome == OUTCOME_TRYING) {
            v.outcome = OUTCOME_NONE;
        }
        v.tries_edit = bytes_equal(take_word(&text), bytes_of(KV_TRIAL_EDIT));
    }
    if (v.version.revision == INT64_MAX) {
        v.outcome = OUTCOME_NONE;
        v.version.revision = 0;
    }
    *ret = v;
}

/* Machines that share other paths have other names. A bad verdict then holds
 * them back all the same. */
bool verdict_covers(const struct verdict *v, struct share_version files)
{
    const bool are_comparable = v->version.scope == files.scope;
    const bool has_names = v->version.names == files.names ||
                           (!are_comparable && outcome_is_bad(v->outcome));
    return has_names && files.revision <= v->version.revision;
}
