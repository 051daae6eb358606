#include "cmd/server/failure.h"

#include <string.h>

#include "lib/base/log.h"

const char *failure_advice(enum status why, const struct fault *fault)
{
    if (why == ST_NO_SPACE) {
        return "; free some disk space, then restart the server; no "
               "acknowledged write has been lost";
    }
    if (why == ST_IO) {
        return "; look for disk errors in dmesg, then restart the server; no "
               "acknowledged write has been lost";
    }
    /* A fault with a remedy of its own has that after a semicolon. */
    if (why == ST_CORRUPT && strchr(fault->text, ';') == NULL) {
        return "; do not delete anything: copy the data directory to a safe "
               "place, then replace this member, or restore a backup if no "
               "member is intact";
    }
    if (why == ST_DENIED) {
        return "; run the server as the owner of the data directory, or change "
               "the directory's permissions";
    }
    return "";
}

void failure_log_start(const struct server_options *o, enum status st,
                       const struct fault *why)
{
    log_error("cannot start the member with its data in '%s': %s%s",
              o->data_dir, why->text, failure_advice(st, why));
}
