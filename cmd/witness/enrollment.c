/* `keelfs witness add` and `witness remove`, which run on a member.
 * admin/enroll/witness.c is the server's side. */

#include <stdio.h>

#include "cmd/ctl/json_result.h"
#include "cmd/ctl/message.h"
#include "cmd/local/admin_request.h"
#include "cmd/local/local_machine.h"
#include "cmd/witness/commands.h"
#include "cmd/witness/state.h"
#include "node/witness/call.h"

/* Retires the witness that the cluster has stopped using, if the response names
 * one, so that its machine knows that nobody relies on it. */
static void retire_previous(const struct buf *response)
{
    char key_file[PATH_MAX];
    struct machine m;
    struct fault why;
    machine_open(&m);
    const struct witness_target previous = {
        .address = fields_get(response, "previous-address"),
        .key = fields_get(response, "previous-key"),
        .key_file = path_join(m.pki, PKI_KEY, key_file),
        .timeout_ms = 5000};
    result_text("previous", previous.address);
    if (previous.address[0] == '\0') {
        return;
    }
    (void)printf("The cluster no longer uses the earlier witness at %s.\n",
                 previous.address);
    (void)fflush(stdout);
    if (witness_retire(&previous, &why) == ST_IO) {
        ctl_note("Note: it does not respond. If its machine returns, run "
                 "'systemctl disable --now keelfs-witness' there.");
    }
}

int ctl_witness_add(const struct args *a)
{
    scoped_buf request = {0}, text = {0};
    struct peer_address address;
    struct witness_token token;
    struct fault why;
    admin_expect_arguments(a, 2);
    machine_read_address(a->words[0], &text);
    if (peer_address_parse(buf_text(&text), &address, &why) != ST_OK ||
        !pki_is_host(address.host) || address.path[0] != '\0') {
        ctl_fail(CTL_BAD_ARGS, "the witness's address must be HOST or "
                               "HOST:PORT, and come before the token");
    }
    if (!witness_token_parse(a->words[1], &token)) {
        ctl_fail(CTL_BAD_ARGS,
                 "this is not a witness's complete token: run 'keelfs witness "
                 "init' on the witness's machine to see it");
    }
    fields_set(&request, "address", address.text);
    fields_set(&request, "secret", token.secret);
    fields_set(&request, "key", token.pin);
    const struct buf *response = admin_request("witness-add", &request);
    result_text("address", address.text);
    retire_previous(response);
    (void)puts("One server can now continue without the other. Until both are\n"
               "back, new writes are on one disk, and only that server can "
               "run.");
    return 0;
}

int ctl_witness_remove(const struct args *a)
{
    scoped_buf request = {0};
    admin_expect_arguments(a, 0);
    const struct buf *response = admin_request("witness-remove", &request);
    retire_previous(response);
    (void)puts(fields_has(response, "previous-address", "")
                   ? "Nothing to do: the cluster has no witness."
                   : "Without a witness, the cluster needs three members to "
                     "survive the loss of one.");
    return 0;
}
