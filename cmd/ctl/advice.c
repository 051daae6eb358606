#include "cmd/ctl/advice.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "client/client.h"
#include "lib/base/must.h"

#define CLIENT_PORT_FIX "give the client port, which is 2379 by default"
#define PRIVATE_PORT_FIX                                                       \
    "if the server admits only root and its own user, use sudo, or start it "  \
    "with --listen-client-urls http://localhost:2379"

struct advice_context advice_context;

static struct advice advice_of(const char *cause, const char *fix)
{
    struct advice a;
    (void)snprintf(a.cause, sizeof a.cause, "%s", cause);
    (void)snprintf(a.fix, sizeof a.fix, "%s", fix);
    return a;
}

static bool has(const char *text, const char *part)
{
    return strcasestr(text, part) != NULL;
}

/* --- connections --- */

bool advice_lacks_root(const struct advice_context *context)
{
    return context->endpoints == ENDPOINTS_DEFAULT &&
           context->credentials == CREDENTIALS_UNREADABLE;
}

bool advice_is_peer_port(const struct advice_context *context, const char *why)
{
    return (has(why, ":2380: ") || has(why, ":2381: ")) &&
           context->endpoints != ENDPOINTS_FROM_MACHINE;
}

static const char *fix_for_silence(const struct advice_context *context,
                                   bool is_refused)
{
    switch (context->endpoints) {
    case ENDPOINTS_TYPED:
    case ENDPOINTS_OF_DESTINATION:
        return is_refused ? "start the server, or check the address and port"
                          : "check the address, and that no firewall blocks "
                            "it; on a slow link, raise --dial-timeout";
    case ENDPOINTS_FROM_VARIABLE:
        return "check that the server runs, and the address in the variable "
               "ETCDCTL_ENDPOINTS";
    case ENDPOINTS_FROM_MACHINE:
        return is_refused && context->has_systemd
                   ? "run 'systemctl start keelfs' there, or see 'keelfs "
                     "status'"
                   : "see 'keelfs status'";
    case ENDPOINTS_DEFAULT:
        break;
    }
    return "start your server, or give --endpoints; if this machine is in no "
           "cluster yet, run 'keelfs init' or 'keelfs join'";
}

/* The reason of a TLS failure already names the flags to check. */
static const char *fix_for_tls(const struct advice_context *context,
                               const char *why)
{
    if (context->endpoints == ENDPOINTS_OF_DESTINATION) {
        return "if 'keelfs init' created the destination, use https://, and "
               "run 'keelfs cert issue' there to get the files for "
               "--dest-cacert, --dest-cert and --dest-key";
    }
    if (context->credentials == CREDENTIALS_UNREADABLE) {
        return "only root can use this machine's credentials: use sudo, or get "
               "your own with 'keelfs cert issue'";
    }
    if (context->endpoints == ENDPOINTS_FROM_MACHINE) {
        return "see 'keelfs status'";
    }
    if (context->credentials == CREDENTIALS_READABLE &&
        strncmp(why, "https://", 8) != 0) {
        return "to use this machine's credentials, write the endpoint as "
               "https://HOST:PORT";
    }
    return "if 'keelfs init' created the cluster, use https://, and run "
           "'keelfs cert issue' on a member to get the files for --cacert, "
           "--cert and --key";
}

struct advice advice_for_connection(const struct advice_context *context,
                                    const char *why)
{
    if (advice_lacks_root(context)) {
        return advice_of("only root can use this machine's credentials",
                         "use sudo, or give --endpoints, --cacert, --cert and "
                         "--key");
    }
    const bool is_refused = has(why, ": connection refused");
    const bool is_peer_port = advice_is_peer_port(context, why);
    const bool is_plain_closed =
        has(why, ": closed by the server") && !has(why, "https://");
    const bool is_tls =
        is_plain_closed || has(why, " TLS") || has(why, " certificate");
    /* See cmd/server/private_port.h. */
    const bool may_be_private =
        context->endpoints == ENDPOINTS_DEFAULT && geteuid() != 0 &&
        (is_plain_closed || has(why, " admit only root") ||
         has(why, "connection reset") || has(why, "broken pipe"));
    struct advice a = advice_of("", is_peer_port     ? CLIENT_PORT_FIX
                                    : may_be_private ? PRIVATE_PORT_FIX
                                    : is_tls         ? fix_for_tls(context, why)
                                    : has(why, "cannot resolve")
                                        ? "check the host name"
                                        : fix_for_silence(context, is_refused));
    if (is_refused) {
        (void)snprintf(a.cause, sizeof a.cause,
                       "keelfs is not running at %.*s (connection refused)",
                       (int)(strstr(why, ": ") - why), why);
    } else {
        (void)snprintf(a.cause, sizeof a.cause, "no connection to %s", why);
    }
    return a;
}

struct advice advice_for_client(struct client *c, enum status st)
{
    const char *why;
    const enum client_reach reach = client_reach(c, &why);
    const bool is_outage = st == ST_NO_LEADER || st == ST_TIMEOUT;
    const bool is_tls =
        reach == CLIENT_UNTRUSTED_SERVER || reach == CLIENT_REFUSED_CERTIFICATE;
    if (is_tls || (is_outage && reach == CLIENT_UNREACHABLE)) {
        return advice_for_connection(&advice_context, why);
    }
    if (!is_outage || reach > CLIENT_NO_QUORUM) {
        return advice_of("", "");
    }
    /* A client reconnects after a timeout, so use the member's last status. */
    struct kv_status last;
    kv_status(client_kv(c), &last);
    const bool lacks_leader = last.header.member_id != 0 && last.leader == 0;
    return advice_for_status(lacks_leader ? ST_NO_LEADER : ST_TIMEOUT);
}

/* --- the errors of etcd's API, whose texts cannot change --- */

static const struct {
    enum status status;
    const char *cause, *fix;
} refusals[] = {
    {ST_NO_LEADER,
     "the cluster has no quorum, or this member is cut off from it",
     "start or reconnect the members that 'keelfs status' shows as down"},
    {ST_TRANSFER_TIMEOUT, "the new leader did not take over in time",
     "check with 'keelfs status' that it runs and has caught up"},
    {ST_TIMEOUT,
     "the cluster did not answer in time, and may still carry out the request",
     "see 'keelfs status', or raise --command-timeout"},
    {ST_STOPPED, "the member is shutting down", "try again"},
    {ST_DENIED, "your user or machine has no role that allows this",
     "run the command as root on a member, or grant the right there with "
     "'keelfs role grant-permission' or 'keelfs machine set'"},
    {ST_NO_SPACE, "the store has reached its quota, or a member's disk is full",
     "'keelfs status' says how to free space"},
    {ST_TOO_LARGE, "the request exceeds the member's --max-request-bytes",
     "write a large value as a file on the mount"},
    {ST_TOO_MANY_OPS, "the transaction exceeds the member's --max-txn-ops",
     "split the transaction, or raise that limit"},
    {ST_TOO_MANY, "the member is overloaded",
     "try again; 'keelfs top' shows the load"},
    {ST_COMPACTED, "the history at that revision has been discarded",
     "give a later revision, or open a backup with 'keelfs mount FILE DIR'"},
    {ST_FUTURE_REVISION, "the cluster has not reached that revision",
     "'keelfs changes' lists the latest revisions"},
    {ST_EMPTY_KEY, "the key is empty", "give a key, such as /app/timeout"},
    {ST_KEY_NOT_FOUND, "--ignore-value and --ignore-lease need an existing key",
     "check the key, or omit the flag"},
    {ST_DUPLICATE_KEY, "the transaction writes one key twice",
     "keep only the last write"},
    {ST_LEASE_NOT_FOUND, "no lease has this ID; it may have expired",
     "'keelfs lease list' shows the IDs, and 'keelfs lease grant SECONDS' "
     "creates a lease"},
    {ST_LEASE_TTL_TOO_LARGE, "a lease cannot last that long",
     "give less than 285 years"},
    {ST_MEMBER_NOT_FOUND, "no member has this ID or name",
     "'keelfs member list' shows the members"},
    {ST_PEER_URL_EXISTS, "another member has this peer URL",
     "'keelfs member list' shows which"},
    {ST_MEMBER_BAD_URLS, "a peer URL is malformed",
     "write it as https://HOST:2380"},
    {ST_LEARNER_NOT_READY, "the learner has not caught up",
     "start it, and use 'keelfs member promote --wait'"},
    {ST_MEMBER_NOT_LEARNER, "the member already votes",
     "'keelfs member list' shows which members are learners"},
    {ST_TOO_MANY_LEARNERS, "the cluster has reached its --max-learners",
     "first promote or remove a learner; see 'keelfs member list'"},
    {ST_NOT_ENOUGH_STARTED,
     "too few running members would be left for a quorum",
     "first add or start another member; see 'keelfs status'"},
    {ST_UNHEALTHY,
     "a member is down or has only just connected, so the change could cost "
     "the quorum",
     "see 'keelfs status', and try again"},
    {ST_LEARNER, "this member is a learner, which serves few requests",
     "wait until it votes, or give another member in --endpoints"},
    {ST_BAD_TRANSFEREE, "only a voting member can become the leader",
     "'keelfs member list' shows the members"},
    {ST_USER_EMPTY, "the cluster requires a login",
     "give --user, or --cert and --key"},
    {ST_USER_EXISTS, "a user has this name",
     "choose another, or change the password with 'keelfs user passwd'"},
    {ST_USER_NOT_FOUND, "no user has this name",
     "'keelfs user list' shows the users, and 'keelfs user add' creates one"},
    {ST_ROLE_EXISTS, "a role has this name",
     "choose another, or change it with 'keelfs role grant-permission'"},
    {ST_ROLE_NOT_FOUND, "no role has this name",
     "'keelfs role list' shows the roles, and 'keelfs role add' creates one"},
    {ST_ROLE_NOT_GRANTED, "the user does not have this role",
     "'keelfs user get NAME' shows the user's roles"},
    {ST_PERMISSION_NOT_GRANTED,
     "the role has no permission for exactly these keys",
     "see 'keelfs role get NAME', and add --prefix if it was granted so"},
    {ST_NO_ROOT_USER, "authentication needs the user root",
     "run 'keelfs user add root'"},
    {ST_NO_ROOT_ROLE, "the user root needs the role root",
     "run 'keelfs user grant-role root root'"},
    {ST_AUTH_FAILED,
     "the password is wrong, or the cluster has no such user; its users are "
     "not those of Linux",
     "as root on a member, see 'keelfs user list' and 'keelfs user passwd'"},
    {ST_NO_PASSWORD, "this user logs in with a certificate",
     "omit --user, and use sudo or give --cert and --key"},
    {ST_AUTH_MANAGEMENT,
     "the change is invalid, or would take away the user root or its role",
     "keep both while authentication is enabled"},
    {ST_AUTH_TOKEN, "the login token is wrong or has expired",
     "get a new token, or give --user"},
    {ST_CORRUPT, "a member's store is damaged, or differs from the others'",
     "see 'keelfs status'"}};

struct advice advice_for_status(enum status st)
{
    for (size_t i = 0; i < count_of(refusals); i++) {
        if (refusals[i].status == st) {
            return advice_of(refusals[i].cause, refusals[i].fix);
        }
    }
    return advice_of("", "");
}

/* Parts of other messages that must stay as etcdctl has them. */
static const struct {
    const char *part, *cause, *fix;
} phrases[] = {
    {"unknown service etcdserverpb.", "this port does not serve clients",
     CLIENT_PORT_FIX},
    {"is not an address (host:port)", "",
     "write each address with its port, as in https://10.0.0.1:2379"},
    {"bad lease ID", "that is not a lease's ID, which is a hexadecimal number",
     "'keelfs lease grant SECONDS' prints a new ID, and 'keelfs lease list' "
     "all of them"},
    {"bad TTL", "that is not a lease's lifetime",
     "give a number of seconds, or a time such as 5m"},
    {"strconv.Parse", "that is not a whole number, or it is too large", ""},
    {"invalid permission type", "",
     "give read, write or readwrite after the role's name"},
    {"unsupported output format", "",
     "give -w json, fields, protobuf, simple or table"},
    {"not supported as output format", "", "omit -w, or try -w json"},
    {"session expired",
     "the lease was revoked, or could not be renewed in time",
     "see 'keelfs status', and run the command again"}};

struct advice advice_for_message(const char *message)
{
    /* gRPC refuses a request far above the limit before etcd's own check. */
    if (strstr(message, "grpc: received message larger than max") != NULL) {
        return advice_for_status(ST_TOO_LARGE);
    }
    /* In the table, a text precedes those with which it begins. */
    for (size_t i = 0; i < count_of(refusals); i++) {
        if (strstr(message, status_text(refusals[i].status)) != NULL) {
            return advice_for_status(refusals[i].status);
        }
    }
    for (size_t i = 0; i < count_of(phrases); i++) {
        if (strstr(message, phrases[i].part) != NULL) {
            return advice_of(phrases[i].cause, phrases[i].fix);
        }
    }
    const bool is_denied = strstr(message, strerror(EACCES)) != NULL ||
                           strstr(message, strerror(EPERM)) != NULL;
    const bool says_so = has(message, "as root") || has(message, "sudo");
    return advice_of("", is_denied && !says_so && geteuid() != 0
                             ? "run the command as root, with sudo"
                             : "");
}
