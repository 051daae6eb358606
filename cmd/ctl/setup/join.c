/* `keelfs join` adds this machine to a cluster, as a member or as a mount-only
 * machine. */

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/result.h"
#include "cmd/ctl/session.h"
#include "cmd/ctl/setup/install.h"
#include "cmd/ctl/setup/original.h"
#include "cmd/ctl/setup/repetition.h"
#include "lib/base/file.h"
#include "lib/base/text.h"

#define REQUEST_MS     30000
#define ABSENT_MS      15000 /* how long to retry while no member responds */
#define TOKEN_SIZE_MAX 4096

const struct ctl_flag ctl_join_flags[] = {
    INSTALL_FLAGS,
    {"token-file", 0, CTL_TEXT, "", "Read the join token from this file"},
    {"mount-only", 0, CTL_BOOL, "false",
     "Mount the cluster's keys on this machine without making the machine a "
     "member"},
    {"prefix", 0, CTL_TEXT, "",
     "Mount only the keys with this prefix; requires --mount-only; default: "
     "all keys that the join token gives access to"},
    {"read-only", 0, CTL_BOOL, "false",
     "Mount the cluster's keys read-only; requires --mount-only"},
    {"timeout", 0, CTL_TIME, "2m",
     "Retry for at most this long if the cluster is not ready to add this "
     "machine"},
    {0},
};

static struct pki_token read_token(const struct args *a)
{
    const char *path = args_text(a, "token-file");
    struct pki_token token;
    struct buf text = {0};
    if (a->words_count != (path[0] != '\0' ? 1 : 2)) {
        ctl_fail(CTL_BAD_ARGS,
                 "'keelfs join' needs a member's address and a join token: "
                 "give ADDRESS TOKEN, or ADDRESS --token-file FILE, or ADDRESS "
                 "- to read the token from standard input");
    }
    path = path[0] != '\0' ? path : a->words[1];
    if (a->words_count == 2 && strcmp(path, "-") != 0) {
        char *hidden = args_hide((char *)a->words[1]);
        buf_puts(&text, hidden);
        free(hidden);
    } else {
        const int fd = strcmp(path, "-") == 0
                           ? STDIN_FILENO
                           : open(path, O_RDONLY | O_CLOEXEC);
        const int error =
            fd < 0 ? errno : file_read_rest(fd, &text, TOKEN_SIZE_MAX);
        if (error != 0) {
            ctl_fail(CTL_BAD_ARGS, "cannot read the join token from '%s': %s",
                     path, strerror(error));
        }
        if (fd != STDIN_FILENO) {
            (void)close(fd);
        }
    }
    if (!pki_token_parse(buf_bytes(&text), &token)) {
        ctl_fail(CTL_BAD_ARGS, "the join token is malformed: copy the whole "
                               "token, from 'keelfs1-' to the end of the line");
    }
    buf_fini(&text);
    return token;
}

static void request_with_retries(const struct args *a, const char *address,
                                 struct pki_request *q, struct buf *response)
{
    const int64_t began_ns = loop_now_ns(), busy_ms = args_ms(a, "timeout");
    struct fault why, shown = {""};
    /* When the member stopped responding; 0 while it responds. */
    int64_t absent_ns = 0;
    enum status st;
    q->timeout_ms = REQUEST_MS;
    while ((st = pki_ask(address, q, response, &why)) == ST_BUSY ||
           st == ST_IO) {
        const int64_t now_ns = loop_now_ns();
        if (st == ST_BUSY) {
            absent_ns = 0;
        } else if (absent_ns == 0) {
            absent_ns = now_ns;
        }
        if ((now_ns - began_ns) / 1000000 >= busy_ms ||
            (st == ST_IO && (now_ns - absent_ns) / 1000000 >= ABSENT_MS)) {
            break;
        }
        if (strcmp(why.text, shown.text) != 0) {
            (void)fprintf(stderr, "Waiting for the cluster: %s\n", why.text);
            shown = why;
        }
        machine_sleep_ms(RETRY_MS);
    }
    if (st == ST_IO) {
        ctl_fail(CTL_ERROR,
                 "%s; check that the member is running, and that you gave the "
                 "port on which it accepts 'keelfs join' (%d by default)",
                 why.text, ENROLLMENT_PORT);
    }
    machine_check(st, &why);
}

/* Fetches the cluster's CAs, and keeps only the one whose hash is in the token.
 * The server is not trusted yet, so nothing secret is sent. */
static void pin_ca(const struct args *a, const char *address,
                   const struct pki_token *token, struct pki_request *q,
                   struct buf *ret)
{
    struct buf response = {0};
    request_with_retries(a, address, q, &response);
    if (!pki_trusted_select(bytes_of(fields_get(&response, PKI_TRUSTED)),
                            token->ca_hash, ret)) {
        ctl_fail(
            CTL_ERROR,
            "cannot join: the server at %s has a different CA than the cluster "
            "that issued the join token; check the address, or create a new "
            "token. The token's secret was not sent to that server",
            address);
    }
    buf_fini(&response);
}

static void describe(const struct install *i, const struct args *a,
                     const struct pki_token *token, struct buf *to)
{
    fields_set(to, "id", token->id);
    fields_set(to, "secret", token->secret);
    fields_set(to, "name", i->name);
    fields_set(to, "kind",
               i->is_member                ? "member"
               : args_bool(a, "read-only") ? "read-only mount"
                                           : "mount");
    fields_set(to, "prefix", args_text(a, "prefix"));
    fields_set(to, "host", i->host);
    fields_set_number(to, "peer-port", i->port + 1);
}

/* Fails if the cluster has registered another peer URL for this member, which
 * an earlier attempt with the same token may have done. */
static void check_grant(const struct install *i, const struct buf *grant)
{
    struct buf url = {0};
    buf_puts(&url, "https://");
    pki_write_address(i->host, i->port + 1, &url);
    if (i->is_member && !fields_has(grant, "url", fields_text(&url))) {
        ctl_fail(CTL_ERROR,
                 "this join token was already used to add a member with the "
                 "peer URL %s: run 'keelfs join' with the same --address and "
                 "--port as before, or use a new token",
                 fields_get(grant, "url"));
    }
    buf_fini(&url);
}

static void enroll(struct install i, const struct args *a, const char *address,
                   const struct pki_token *token)
{
    const char *dir = i.machine.pki;
    struct buf key = {0}, pem = {0}, request = {0}, grant = {0};
    struct pki_request first = {.operation = "ca"};
    install_begin(&i, &key);
    pin_ca(a, address, token, &first, &pem);
    machine_write(dir, PKI_PINNED, 0644, fields_text(&pem));
    buf_clear(&pem);
    if (!pki_key_self_sign(buf_bytes(&key), &pem)) {
        ctl_fail(CTL_ERROR, "'%s/%s' is damaged: delete it", dir, PKI_KEY);
    }
    machine_write(dir, PKI_SELF_SIGNED, 0644, fields_text(&pem));
    i.host = i.host[0] != '\0' ? i.host : first.local_host;
    if (i.is_member) {
        install_check_ports(&i);
    }
    describe(&i, a, token, &request);
    request_with_retries(a, address,
                         &(struct pki_request){.dir = dir,
                                               .cert = PKI_SELF_SIGNED,
                                               .trusted = PKI_PINNED,
                                               .operation = "join",
                                               .body = buf_bytes(&request)},
                         &grant);
    check_grant(&i, &grant);
    machine_delete(dir, PKI_PINNED);
    machine_delete(dir, PKI_SELF_SIGNED);
    install_finish(&i, &grant, false);
    if (i.is_member) {
        (void)printf(
            "Joined as the learner '%s' at %s. This machine becomes a voting "
            "member automatically when it has caught up with the leader.\n",
            fields_get(&grant, "name"), i.host);
    } else {
        (void)printf("Joined as the mount-only machine '%s', with %s access to "
                     "the keys under %s. The mount point is %s.\n",
                     fields_get(&grant, "name"),
                     fields_has(&grant, "kind", "mount") ? "read-write"
                                                         : "read-only",
                     fields_get(&grant, "prefix"), i.mount);
    }
    buf_fini(&key);
    buf_fini(&pem);
    buf_fini(&request);
    buf_fini(&grant);
}

static void check_kind(const struct args *a, const struct pki_token *token)
{
    const char *prefix = args_text(a, "prefix");
    if (token->is_member == args_bool(a, "mount-only")) {
        ctl_fail(
            CTL_BAD_ARGS, "%s",
            token->is_member
                ? "this join token is for a new member, so it cannot be used "
                  "with --mount-only: run 'keelfs token create --mount-only' "
                  "on a member to get the right kind of token"
                : "this join token is for a mount-only machine, not for a "
                  "member: add --mount-only to the command");
    }
    if (token->is_member && (prefix[0] != '\0' || args_bool(a, "read-only"))) {
        ctl_fail(CTL_BAD_ARGS, "--prefix and --read-only need --mount-only");
    }
    machine_check_prefix(a);
}

int ctl_join(const struct args *a)
{
    const struct pki_token token = read_token(a);
    char id[PKI_ID_SIZE];
    struct install i;
    struct buf address = {0};
    check_kind(a, &token);
    ctl_warn_ignored(a, "mount-only", "address,port");
    install_open(&i, a, token.is_member);
    original_check(&i.machine);
    machine_read_address(a->words[0], &address);
    machine_id(i.machine.pki, id);
    if (!i.machine.is_member && !i.machine.is_mount) {
        enroll(i, a, fields_text(&address), &token);
    } else if (strcmp(id, token.id) == 0) {
        repetition_warn(&i, a);
        (void)printf("This machine has already joined the cluster with this "
                     "token; the settings in %s/%s are unchanged.\n",
                     i.machine.etc,
                     i.machine.is_member ? MEMBER_SETTINGS : MOUNT_SETTINGS);
    } else {
        ctl_fail(CTL_ERROR, "this machine already belongs to a cluster, and "
                            "nothing was changed; only if you mean to take it "
                            "out of that cluster, run 'keelfs leave' first");
    }
    result_bool("changed", !i.machine.is_member && !i.machine.is_mount);
    result_text("id", token.id);
    install_start(&i, fields_text(&address));
    buf_fini(&address);
    return 0;
}
