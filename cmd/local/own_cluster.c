#include "cmd/local/own_cluster.h"

#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/ctl/rpc.h"
#include "cmd/local/local_machine.h"
#include "lib/base/text.h"
#include "lib/net/routes.h"

/* To `keelfs status`, this exit status means that nothing was checked. */
#define REFUSED CTL_BAD_INPUT
#define ADVICE                                                                 \
    "'keelfs %s' acts only on the cluster of the machine that runs it: run "   \
    "it on a machine of the other cluster, or remove --endpoints and "         \
    "ETCDCTL_ENDPOINTS"

/* Lists the client URLs of this machine's cluster, its own member's first. */
static void list_own_endpoints(const struct machine *m, struct buf *to)
{
    scoped_buf settings = {0}, listed = {0};
    (void)settings_read(m, SETTINGS_EFFECTIVE, &settings);
    buf_puts(to, fields_get(&settings, "ETCD_ADVERTISE_CLIENT_URLS"));
    if (file_read(m->pki, PKI_ENDPOINTS, &listed, NULL) == ST_OK) {
        buf_printf(to, ",%s", buf_text(&listed));
    }
    /* Behind NAT, the client settings have the private address. */
    if (m->is_member && file_exists(m->pki, ROUTES_FILE)) {
        buf_printf(to, ",%s", fields_get(&settings, "ETCD_LISTEN_CLIENT_URLS"));
    }
}

/* Returns the ID of the session's cluster, or 0 and the reason. It needs no
 * quorum. */
static uint64_t ask_for_id(const char **ret_why)
{
    Etcdserverpb__MemberListResponse *r = RPC_TRY(ret_why, member_list, 0);
    if (r == NULL) {
        return 0;
    }
    const uint64_t id = r->header->cluster_id;
    protobuf_c_message_free_unpacked(&r->base, NULL);
    *ret_why = "the response has no cluster ID";
    return id;
}

[[noreturn]] static void refuse_unknown(const struct args *a, const char *why)
{
    ctl_fail(REFUSED,
             "cannot tell whether %s belongs to this machine's cluster "
             "(%s). " ADVICE,
             args_text(a, "endpoints"), why, a->command->name);
}

static uint64_t ask_for_own_id(const struct args *a, const struct machine *m,
                               const char *endpoints)
{
    char cert[PATH_MAX], key[PATH_MAX], trusted[PATH_MAX];
    const struct tls_options o = {
        .cert_file = path_join(m->pki, PKI_CERT, cert),
        .key_file = path_join(m->pki, PKI_KEY, key),
        .ca_file = path_join(m->pki, PKI_TRUSTED, trusted),
        .http = true,
        .verify = true};
    struct tls *tls;
    struct fault fault;
    const char *why;
    if (tls_new(&o, &tls, &fault) != ST_OK) {
        refuse_unknown(a, fault.text);
    }
    session_begin_other_with(endpoints, tls);
    const uint64_t id = ask_for_id(&why);
    session_select_cluster(0);
    if (id == 0) {
        refuse_unknown(a, why);
    }
    return id;
}

/* Of the given endpoints, at least one must respond, and none may belong to
 * another cluster. */
static void compare_ids(const struct args *a, uint64_t own_id)
{
    const char *why = "";
    bool any = false;
    for (size_t i = 0; i < session_endpoints(); i++) {
        session_use(i);
        const uint64_t id = ask_for_id(&why);
        if (id != 0 && id != own_id) {
            ctl_fail(REFUSED,
                     "%s belongs to cluster %" PRIx64
                     ", but this machine to cluster %" PRIx64 ". " ADVICE,
                     session_endpoint(i), id, own_id, a->command->name);
        }
        any |= id != 0;
    }
    if (!any) {
        refuse_unknown(a, why);
    }
}

void own_cluster_check(const struct args *a)
{
    char key[PATH_MAX];
    scoped_buf own = {0};
    struct machine m;
    machine_open(&m);
    if ((!m.is_member && !m.is_mount) ||
        access(path_join(m.pki, PKI_KEY, key), R_OK) != 0) {
        return; /* the command can reach no cluster, and will say why */
    }
    list_own_endpoints(&m, &own);
    if (!address_list_has_all(buf_text(&own), args_text(a, "endpoints"))) {
        session_begin(a);
        compare_ids(a, ask_for_own_id(a, &m, buf_text(&own)));
    }
}
