#include "cmd/ctl/tls.h"

#include <stdio.h>
#include <string.h>

#include "cmd/ctl/message.h"
#include "cmd/flags/flag_value.h"
#include "lib/base/must.h"

static const char *text_of(const struct args *a, const char *prefix,
                           const char *name)
{
    char full[64];
    (void)snprintf(full, sizeof full, "%s%s", prefix, name);
    return args_text(a, full);
}

bool tls_is_in(const char *endpoints)
{
    return strstr(endpoints, "https://") != NULL ||
           strstr(endpoints, "unixs://") != NULL;
}

struct tls *tls_from_args(const struct args *a, const char *prefix,
                          const char *endpoints, bool for_calls)
{
    const struct tls_options o = {
        .cert_file = text_of(a, prefix, "cert"),
        .key_file = text_of(a, prefix, "key"),
        .ca_file = text_of(a, prefix, "cacert"),
        .http = for_calls,
        .verify =
            prefix[0] != '\0' || !args_bool(a, "insecure-skip-tls-verify")};
    bool plain;
    must(text_bool(text_of(a, prefix, "insecure-transport"), &plain));
    const bool wanted =
        o.cert_file[0] != '\0' || o.ca_file[0] != '\0' || !o.verify || !plain;
    struct tls *tls;
    struct fault fault;
    if ((o.cert_file[0] != '\0') != (o.key_file[0] != '\0')) {
        ctl_fail(CTL_BAD_ARGS, "--%scert and --%skey must be given together",
                 prefix, prefix);
    }
    if (!wanted && !tls_is_in(endpoints)) {
        return NULL;
    }
    if (tls_new(&o, &tls, &fault) != ST_OK) {
        ctl_fail(CTL_BAD_ARGS, "%s", fault.text);
    }
    return tls;
}
