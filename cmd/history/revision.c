#include "cmd/history/revision.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "cmd/ctl/binary_data.h"
#include "cmd/ctl/rpc.h"
#include "cmd/flags/flag_value.h"
#include "lib/base/clock.h"
#include "lib/base/fault.h"

#define TIME_SIZE 48

struct revision_argument revision_parse(const char *text)
{
    struct revision_argument r = {.text = text};
    const int64_t now_ns = clock_ns(CLOCK_REALTIME);
    /* Flags accept numbers such as +16 and 0x10. */
    if (!moment_parse(text, now_ns, MOMENT_LOCAL, &r.moment) &&
        (!flag_value_int(text, &r.moment.revision) || r.moment.revision < 0)) {
        ctl_fail(CTL_BAD_ARGS,
                 "bad revision or time '%s': give a revision such as 1200, a "
                 "period such as 90m, 1w or '10 minutes ago', 'today', "
                 "'yesterday', or a date with an "
                 "optional time, such as '2026-01-31 14:00'",
                 text);
    }
    if (r.moment.time_ns > now_ns) {
        ctl_fail(CTL_BAD_ARGS, "the time '%s' is in the future", text);
    }
    return r;
}

static const char *local_time(int64_t seconds, char ret[TIME_SIZE])
{
    const time_t when = (time_t)seconds;
    struct tm t;
    return localtime_r(&when, &t) != NULL &&
                   strftime(ret, TIME_SIZE, "%Y-%m-%d %H:%M:%S %z", &t) > 0
               ? ret
               : "an unknown time";
}

static enum status explain_short_history(const char *wanted,
                                         struct fault *reterr)
{
    char since[TIME_SIZE];
    const char *why;
    const Etcdserverpb__StatusResponse *r = RPC_TRY(&why, status, 0);
    const bool is_known = r != NULL && r->historysince > 0;
    /* Round up, so that the time that is shown lies within the history. */
    return fault_set(reterr, ST_COMPACTED,
                     "the history %s%s%s %s: for older data, mount a backup "
                     "with 'keelfs mount BACKUP DIR'",
                     is_known ? "reaches back only to " : "does not reach back",
                     is_known ? local_time(r->historysince + 1, since) : "",
                     is_known ? ", not to" : " to", wanted);
}

static enum status find(const struct revision_argument *r, struct bytes key,
                        int64_t *ret, struct fault *reterr)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    char text[TIME_SIZE];
    const char *why;
    *ret = r->moment.revision;
    if (!r->moment.is_time) {
        return ST_OK;
    }
    const char *when = local_time(r->moment.time_ns / SECOND_NS, text);
    request.key = (ProtobufCBinaryData){key.size, (uint8_t *)key.data};
    request.keys_only = true;
    request.time_ns = r->moment.time_ns;
    const Etcdserverpb__RangeResponse *response =
        session_try("/keelfspb.Mount/Range", &request.base,
                    &etcdserverpb__range_response__descriptor, &why);
    if (response == NULL && session_error().code == GRPC_UNIMPLEMENTED) {
        return fault_set(reterr, ST_UNSUPPORTED,
                         "this server does not record when changes were made: "
                         "give a revision instead of '%s'",
                         r->text);
    }
    if (response == NULL && session_error().status != ST_COMPACTED) {
        return fault_set(reterr, ST_IO, "%s", why);
    }
    /* Revision 1 is the empty store before the first write. A revert to it
     * would delete every selected key. */
    if (response == NULL || response->count <= 1) {
        return explain_short_history(when, reterr);
    }
    *ret = response->count;
    ctl_note("using revision %" PRId64 ", which was current at %s", *ret, when);
    return ST_OK;
}

int64_t revision_find(const struct revision_argument *r, struct bytes key)
{
    struct fault fault;
    int64_t revision;
    if (find(r, key, &revision, &fault) != ST_OK) {
        ctl_fail(CTL_ERROR, "%s", fault.text);
    }
    return revision;
}

void revision_describe(const struct revision_argument *r, struct bytes key)
{
    struct fault fault;
    int64_t revision;
    if (find(r, key, &revision, &fault) == ST_COMPACTED) {
        ctl_note("%s", fault.text);
    }
}
