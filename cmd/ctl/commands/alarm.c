/* The commands `alarm list` and `alarm disarm`. */

#include <inttypes.h>
#include <stdio.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/commands/endpoint.h"
#include "cmd/ctl/print.h"
#include "cmd/ctl/rpc.h"

static const Etcdserverpb__AlarmResponse *
request_alarms(Etcdserverpb__AlarmRequest__AlarmAction action,
               const Etcdserverpb__AlarmMember *of)
{
    Etcdserverpb__AlarmRequest request = {0};
    request.action = action;
    request.memberid = of == NULL ? 0 : of->memberid;
    request.alarm = of == NULL ? ETCDSERVERPB__ALARM_TYPE__NONE : of->alarm;
    return rpc_alarm(request);
}

static void print_alarms(const struct args *a,
                         const Etcdserverpb__AlarmResponse *r)
{
    if (print_encoded(a, &r->base)) {
        return;
    }
    const bool fields = print_form(a) == FORM_FIELDS;
    if (fields) {
        print_header(r->header);
    }
    for (size_t i = 0; i < r->n_alarms; i++) {
        (void)printf(
            fields ? "\"MemberID\" : %" PRIu64 "\n\"AlarmType\" : %s\n\n"
                   : "memberID:%" PRIu64 " alarm:%s \n",
            r->alarms[i]->memberid, endpoint_alarm_name(r->alarms[i]->alarm));
    }
}

int ctl_alarm_list(const struct args *a)
{
    ctl_expect_arguments(a, 0, "alarm list command accepts no arguments");
    session_begin(a);
    print_alarms(a, request_alarms(
                        ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET, NULL));
    return 0;
}

int ctl_alarm_disarm(const struct args *a)
{
    ctl_expect_arguments(a, 0, "alarm disarm command accepts no arguments");
    session_begin(a);
    const Etcdserverpb__AlarmResponse *all =
        request_alarms(ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET, NULL);
    for (size_t i = 0; i < all->n_alarms; i++) {
        (void)request_alarms(
            ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE,
            all->alarms[i]);
    }
    print_alarms(a, all);
    return 0;
}
