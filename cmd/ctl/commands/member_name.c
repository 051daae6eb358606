#include "cmd/ctl/commands/member_name.h"

#include <stdio.h>

#include "cmd/ctl/advice.h"
#include "cmd/ctl/commands/keys.h"
#include "cmd/ctl/session.h"
#include "lib/base/text.h"

/* Members choose their names, so a number with more digits than this is never
 * taken for a name. Docker's host names have 12. */
#define NAME_DIGITS_MAX 12

static struct advice unknown_name;

static void explain_name(struct advice *ret)
{
    *ret = unknown_name;
}

static void expect_unknown(const char *word, const char *why,
                           const Etcdserverpb__MemberListResponse *r)
{
    scoped_buf names = {0};
    for (size_t i = 0; i < r->n_members; i++) {
        const char *name = r->members[i]->name;
        buf_printf(&names, "%s%s", i > 0 ? ", " : "",
                   name[0] != '\0' ? name : "(not started)");
    }
    unknown_name = (struct advice){
        .fix = "give one of these names, or an ID from 'keelfs member list'"};
    (void)snprintf(unknown_name.cause, sizeof unknown_name.cause,
                   "no member is named '%s'; the members are %.*s", word,
                   (int)names.size, (const char *)names.data);
    ctl_expect_error(why, explain_name);
}

bool member_name_resolve(const char *word, uint64_t *ret_id, char why[256])
{
    const bool is_number = keys_number(word, 16, UINT64_MAX, ret_id, why);
    size_t matches = 0;
    uint64_t named = 0;
    if (word[0] == '\0' || (is_number && strlen(word) > NAME_DIGITS_MAX)) {
        return is_number;
    }
    const Etcdserverpb__MemberListResponse *r = session_members(true);
    for (size_t i = 0; i < r->n_members; i++) {
        if (is_number && r->members[i]->id == *ret_id) {
            return true;
        }
        if (strcmp(r->members[i]->name, word) == 0) {
            named = r->members[i]->id;
            matches++;
        }
    }
    if (matches > 1) {
        ctl_fail(CTL_BAD_ARGS,
                 "more than one member has the name '%s': give the ID that "
                 "'keelfs member list' shows",
                 word);
    }
    if (matches == 1) {
        *ret_id = named;
    } else if (!is_number) {
        expect_unknown(word, why, r);
    }
    return is_number || matches == 1;
}
