/* `owners` shows or changes how the cluster's mounts store owners. */

#include <stdio.h>
#include <string.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/json_result.h"
#include "cmd/ctl/rpc.h"
#include "lib/proto/extension.h"
#include "lib/proto/wire.h"

/* Returns "names" or "numbers". */
static const char *request_owners(void)
{
    /* A linearizable read makes the member catch up. */
    (void)session_members(true);
    const Etcdserverpb__StatusResponse *r = RPC(status, 0);
    if (r->owners[0] == '\0') {
        ctl_fail(CTL_BAD_FEATURE,
                 "the server at %s does not support 'keelfs owners': the "
                 "server must run keelfs 0.12.0 or later",
                 session_current_endpoint());
    }
    return r->owners;
}

int ctl_owners(const struct args *a)
{
    const char *wanted = a->words_count > 0 ? a->words[0] : NULL;
    const bool by_name = wanted != NULL && strcmp(wanted, "names") == 0;
    if (a->words_count > 1 ||
        (wanted != NULL && !by_name && strcmp(wanted, "numbers") != 0)) {
        ctl_fail(CTL_BAD_ARGS,
                 "owners takes 'names', 'numbers' or no argument");
    }
    session_begin(a);
    const char *owners = request_owners();
    /* Only a change needs the newer data format. */
    const bool changes = wanted != NULL && strcmp(wanted, owners) != 0;
    if (changes) {
        scoped_buf request = {0};
        wire_add_number(&request, 1,
                        by_name ? OWNERS_BY_NAME : OWNERS_BY_NUMBER);
        (void)session_request_bytes(
            OWNERS_PATH, buf_bytes(&request),
            &etcdserverpb__compaction_response__descriptor);
        owners = wanted;
    }
    result_text("owners", owners);
    result_bool("changed", changes);
    (void)printf("owners: %s\n", owners);
    return 0;
}
