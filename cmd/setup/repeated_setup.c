#include "cmd/setup/repeated_setup.h"

#include <inttypes.h>
#include <stdio.h>

#include "cmd/ctl/message.h"
#include "cmd/local/mount_access.h"
#include "lib/base/text.h"
#include "lib/net/peer/peer_address.h"

#define EDIT   "edit the settings file, and restart the service"
#define MOVE   "run 'keelfs move'"
#define SET    "run 'keelfs machine set' on a member"
#define REJOIN "run 'keelfs leave', and set this machine up again"

static void compare(const struct args *a, const char *flag, const char *wanted,
                    const char *current, const char *remedy)
{
    if (args_given(a, flag) && strcmp(wanted, current) != 0) {
        ctl_warn("--%s is not applied, because this machine is already set up "
                 "with '%s': to change it, %s",
                 flag, current, remedy);
    }
}

static void compare_address(const struct args *a, const char *flag,
                            const char *wanted, const char *current)
{
    if (!address_matches(wanted, current)) {
        compare(a, flag, wanted, current, MOVE);
    }
}

static void compare_member(const struct provision *i, const struct args *a,
                           const struct buf *settings)
{
    struct peer_addresses urls = {0};
    struct fault why;
    char port[24];
    compare(a, "name", i->name, fields_get(settings, "ETCD_NAME"), REJOIN);
    compare(a, "mount-options", i->mount_options,
            fields_get(settings, "KEELFS_MOUNT_OPTIONS"), EDIT);
    compare(a, "backup-dir", i->backup_dir,
            fields_get(settings, "KEELFS_BACKUP_DIR"), EDIT);
    if (peer_addresses_parse(fields_get(settings, "ETCD_ADVERTISE_CLIENT_URLS"),
                             &urls, &why) != ST_OK) {
        urls = (struct peer_addresses){0};
    }
    (void)snprintf(port, sizeof port, "%" PRId64, i->port);
    compare_address(a, "address", i->address.host, urls.list[0].host);
    struct member_address current;
    int64_t unused;
    if (address_read_settings(settings, &current, &unused)) {
        compare_address(a, "listen", i->address.listen, current.listen);
    }
    compare(a, "port", port, urls.list[0].port, MOVE);
}

/* `keelfs join` writes the options as "prefix=PREFIX[,ro][,OPTIONS]". */
static void compare_mount(const struct provision *i, const struct args *a,
                          const struct buf *settings)
{
    scoped_buf prefix = {0}, with_ro = {0};
    bool is_read_only;
    const char *rest = mount_access_read(
        fields_get(settings, "KEELFS_MOUNT_OPTIONS"), &prefix, &is_read_only);
    buf_printf(&with_ro, "ro%s%s", rest[0] != '\0' ? "," : "", rest);
    if (is_read_only && strcmp(buf_text(&with_ro), i->mount_options) == 0) {
        rest = i->mount_options;
    }
    compare(a, "name", i->name, fields_get(settings, "KEELFS_MACHINE"), REJOIN);
    compare(a, "mount-options", i->mount_options, rest, EDIT);
    compare(a, "prefix", args_text(a, "prefix"), buf_text(&prefix), SET);
    compare(a, "read-only", args_bool(a, "read-only") ? "true" : "false",
            is_read_only ? "true" : "false", SET);
}

void repeated_setup_warn(const struct provision *i, const struct args *a)
{
    scoped_buf settings = {0};
    const struct machine *m = &i->machine;
    (void)settings_read(m, SETTINGS_JOINED, &settings);
    compare(a, "mount", i->mount, fields_get(&settings, "KEELFS_MOUNT"), EDIT);
    if (i->is_member) {
        compare_member(i, a, &settings);
    } else {
        compare_mount(i, a, &settings);
    }
}

void repeated_setup_warn_of_init(const struct args *a,
                                 const struct buf *settings)
{
    char lifetime[32];
    (void)snprintf(lifetime, sizeof lifetime, "%" PRId64 "s",
                   args_ms(a, "cert-lifetime") / 1000);
    compare(a, "cert-lifetime", lifetime,
            fields_get(settings, "KEELFS_CERT_LIFETIME"), EDIT);
    const bool wants_tokens =
        args_given(a, "tokens") && args_int(a, "tokens") > 0;
    if (wants_tokens) {
        ctl_warn("--tokens is not applied, because only the first 'keelfs "
                 "init' creates tokens");
    }
    if (args_given(a, "ttl")) {
        ctl_warn("--ttl is not applied, because only the first 'keelfs init' "
                 "creates tokens");
    }
}
