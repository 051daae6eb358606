/* `keelfs init` sets up the first member. It only writes files; the server then
 * registers the member and the tokens, and enables authentication. */

#include "cmd/setup/init.h"

#include <inttypes.h>
#include <stdio.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/json_result.h"
#include "cmd/ctl/message.h"
#include "cmd/local/admin_request.h"
#include "cmd/local/clone_check.h"
#include "cmd/setup/recovery_key.h"
#include "cmd/setup/repeated_setup.h"
#include "lib/base/text.h"

const struct ctl_flag ctl_init_flags[] = {
    INIT_FLAGS,
    {0},
};

void init_install(const struct provision *i, struct bytes key,
                  const struct pki_ca *ca, int64_t lifetime_s)
{
    char public_key[PKI_KEY_SIZE];
    scoped_buf text = {0}, user = {0}, grant = {0};
    struct fault why;
    if (!pki_key_public(key, public_key)) {
        ctl_fail(CTL_ERROR, "'%s/%s' is damaged: delete it", i->machine.pki,
                 PKI_KEY);
    }
    buf_printf(&user, PKI_MACHINE_USER "%s", pki_token_new(true).id);
    ctl_check(pki_issue(ca,
                        &(struct pki_subject){.name = buf_text(&user),
                                              .key = public_key,
                                              .hosts = i->address.host,
                                              .lifetime_s = lifetime_s},
                        &text, &why),
              &why);
    fields_set(&grant, PKI_CERT, buf_text(&text));
    buf_clear(&text);
    pki_ca_write(ca, &text);
    fields_set(&grant, PKI_CA, buf_text(&text));
    buf_clear(&text);
    pki_ca_write_trusted(ca, &text);
    fields_set(&grant, PKI_TRUSTED, buf_text(&text));
    buf_clear(&text);
    buf_printf(&text, "%s=https://", i->name);
    pki_write_address(i->address.host, i->port + 1, &text);
    fields_set(&grant, "cluster", buf_text(&text));
    fields_set(&grant, "name", i->name);
    fields_set_number(&grant, "lifetime", lifetime_s);
    provision_finish(i, &grant, true);
}

static void create(struct provision *i, int64_t lifetime_s)
{
    scoped_buf key = {0};
    address_choose(&i->address, "");
    provision_begin(i, &key);
    provision_check_ports(i);
    struct pki_ca *ca = pki_ca_new(NULL, 1);
    const struct pki_recovery_key recovery = recovery_key_install(&i->machine);
    init_install(i, buf_bytes(&key), ca, lifetime_s);
    (void)printf("Created a cluster whose first member is '%s' at %s.\n",
                 i->name, i->address.host);
    address_print_forwarding(&i->address, i->port);
    (void)printf("Before other machines join, open TCP ports %" PRId64
                 " to %" PRId64 " on every member.\n",
                 i->port, i->port + 2);
    recovery_key_print(&recovery);
    pki_ca_free(ca);
}

/* Completes a run that wrote the settings, but may have ended before it showed
 * the recovery key. */
static void complete(const struct machine *m)
{
    if (file_exists(m->data, "store")) { /* the store may have the key */
        ctl_warn("an earlier attempt was interrupted: if it showed no recovery "
                 "key, run 'keelfs recovery-key create --replace'");
        return;
    }
    const struct pki_recovery_key recovery = recovery_key_install(m);
    (void)printf("An earlier attempt was interrupted. Discard any recovery key "
                 "that it showed.\n");
    recovery_key_print(&recovery);
}

void init_make_token(const struct machine *m, int64_t ttl_s, struct buf *ret)
{
    scoped_buf text = {0}, record = {0};
    struct fault why;
    char hash[PKI_HASH_SIZE];
    ctl_check(file_read(m->pki, PKI_CA, &text, &why), &why);
    struct pki_ca *ca = pki_ca_parse(buf_bytes(&text));
    if (ca == NULL) {
        ctl_fail(CTL_ERROR, "'%s/%s' is damaged", m->pki, PKI_CA);
    }
    struct pki_token token = pki_token_new(true);
    memcpy(token.ca_hash, pki_ca_hash(ca), sizeof token.ca_hash);
    pki_hash(bytes_of(token.secret), hash);
    fields_set(&record, "hash", hash);
    fields_set(&record, "kind", "member");
    fields_set_number(&record, "expires", pki_now_s() + ttl_s);
    buf_clear(&text);
    buf_printf(&text, PKI_TOKEN "%s", token.id);
    ctl_check(
        file_write(m->pki, buf_text(&text), 0600, buf_bytes(&record), &why),
        &why);
    buf_clear(ret);
    pki_token_write(&token, ret);
    pki_ca_free(ca);
}

void init_print_tokens(const struct machine *m, const struct args *a)
{
    scoped_buf text = {0}, address = {0};
    (void)settings_read(m, SETTINGS_EFFECTIVE, &text);
    (void)pki_write_enrollment(
        fields_get(&text, "ETCD_INITIAL_ADVERTISE_PEER_URLS"), &address);
    result_text("address", buf_text(&address));
    struct member_address own;
    int64_t port;
    if (address_read_settings(&text, &own, &port)) {
        buf_clear(&address);
        address_write_contacts(&own, port, &address);
    }
    result_open_array("tokens");
    for (int64_t n = 0; n < args_int(a, "tokens"); n++) {
        init_make_token(m, args_ms(a, "ttl") / 1000, &text);
        result_text(NULL, buf_text(&text));
        if (result_is_wanted()) {
            continue;
        }
        (void)printf("%s  keelfs join %s %s\n",
                     n > 0 ? ""
                           : "\nOn each machine that you want to add as a "
                             "member, run one of these commands\n(as ./keelfs "
                             "in the archive's directory, if it is not "
                             "installed there):\n",
                     buf_text(&address), buf_text(&text));
    }
    result_close();
    (void)printf("\nEach token lets one machine join. For more tokens, run "
                 "'keelfs token create'.\n");
}

void init_check_flags(const struct args *a)
{
    if (args_int(a, "tokens") > TOKENS_MAX) {
        ctl_fail(CTL_BAD_ARGS, "--tokens must be at most %d", TOKENS_MAX);
    }
    if (args_ms(a, "ttl") < 1000) {
        ctl_fail(CTL_BAD_ARGS, "--ttl must be at least 1s");
    }
    const int64_t lifetime_s = admin_read_lifetime_s(a, "cert-lifetime");
    if (lifetime_s < PKI_LIFETIME_S_MIN || lifetime_s > PKI_LIFETIME_S_MAX) {
        ctl_fail(
            CTL_ERROR,
            "a certificate's lifetime must be between 10 seconds and 10 years");
    }
}

int ctl_init(const struct args *a)
{
    struct provision i;
    scoped_buf settings = {0};
    if (a->words_count > 0) {
        ctl_fail(CTL_BAD_ARGS, "'keelfs init' takes only flags, not arguments");
    }
    init_check_flags(a);
    provision_open(&i, a, true);
    clone_check(&i.machine);
    (void)settings_read(&i.machine, SETTINGS_JOINED, &settings);
    const bool is_repeated =
        fields_has(&settings, "ETCD_INITIAL_CLUSTER_STATE", "new");
    if (is_repeated) {
        repeated_setup_warn(&i, a);
        repeated_setup_warn_of_init(a, &settings);
        (void)printf("Nothing to do: this machine has already created a "
                     "cluster. The settings in %s/%s are unchanged. For join "
                     "tokens, run 'keelfs token create'.\n",
                     i.machine.etc, MEMBER_SETTINGS);
        if (file_exists(i.machine.pki, UNFINISHED)) {
            complete(&i.machine);
        }
    } else if (i.machine.is_member || i.machine.is_mount) {
        ctl_fail(CTL_ERROR, "this machine already belongs to a cluster, and "
                            "nothing was changed; only if you mean to take it "
                            "out of that cluster, run 'keelfs leave' first");
    } else {
        create(&i, args_ms(a, "cert-lifetime") / 1000);
    }
    result_bool("changed", !is_repeated);
    provision_start(&i, NULL);
    if (!is_repeated) {
        init_print_tokens(&i.machine, a);
    }
    return 0;
}
