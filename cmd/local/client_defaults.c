#include "cmd/local/client_defaults.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "cmd/ctl/advice.h"
#include "cmd/ctl/message.h"
#include "cmd/ctl/tls.h"
#include "cmd/local/local_machine.h"
#include "lib/net/routes.h"

static bool uses_machine_certificate;

static void apply(struct args *a, const char *flag, const struct buf *settings,
                  const char *variable)
{
    struct fault why;
    if (!args_given(a, flag) && !fields_has(settings, variable, "")) {
        ctl_check(
            args_set(a, flag, fields_get(settings, variable), variable, &why),
            &why);
    }
}

static void use_pki_dir(struct args *a, const char *dir)
{
    static const char *const flags[][2] = {
        {"cacert", PKI_TRUSTED}, {"cert", PKI_CERT}, {"key", PKI_KEY}};
    char path[PATH_MAX];
    struct fault why;
    if (dir[0] != '/') {
        ctl_fail(CTL_BAD_ARGS, "--pki-dir must be an absolute path");
    }
    routes_use(dir);
    for (size_t i = 0; i < count_of(flags); i++) {
        ctl_check(args_set(a, flags[i][0], path_join(dir, flags[i][1], path),
                           "--pki-dir", &why),
                  &why);
    }
}

/* Call this before any default is applied. */
static struct advice_context context_of(const struct args *a,
                                        const struct machine *m)
{
    char path[PATH_MAX];
    struct advice_context c = {.endpoints = ENDPOINTS_DEFAULT,
                               .has_systemd = m->has_systemd};
    if (access(path_join(m->etc, CLIENT_SETTINGS, path), R_OK) == 0) {
        c.credentials = CREDENTIALS_READABLE;
        c.endpoints = ENDPOINTS_FROM_MACHINE;
    } else if (errno == EACCES) {
        c.credentials = CREDENTIALS_UNREADABLE;
    }
    const bool is_typed =
        args_typed(a, "endpoints") || a->command->connection == CTL_MOUNT;
    if (is_typed || args_given(a, "endpoints")) {
        c.endpoints = is_typed ? ENDPOINTS_TYPED : ENDPOINTS_FROM_VARIABLE;
        c.credentials =
            args_given(a, "cert") ? CREDENTIALS_NONE : c.credentials;
    }
    return c;
}

void defaults_apply(struct args *a)
{
    scoped_buf settings = {0};
    struct machine m;
    machine_open(&m);
    advice_context = context_of(a, &m);
    const bool is_mount = a->command->connection == CTL_MOUNT;
    if (is_mount && args_given(a, "pki-dir")) {
        use_pki_dir(a, args_text(a, "pki-dir"));
        return;
    }
    const bool has_endpoints = is_mount || args_given(a, "endpoints");
    const char *endpoints = is_mount && a->words_count > 0
                                ? a->words[0]
                                : args_text(a, "endpoints");
    /* Endpoints that the user gave may belong to another cluster if they use no
     * TLS, or if the user also gave --cacert or --insecure-skip-tls-verify. In
     * those cases, do not apply this machine's client settings. A command that
     * acts only on this machine's cluster assumes TLS without https://. */
    const bool has_tls =
        tls_is_in(endpoints) || a->command->connection == CTL_MACHINE;
    const bool is_other =
        has_endpoints &&
        (!has_tls || strstr(endpoints, "http://") != NULL ||
         args_given(a, "cacert") || args_given(a, "insecure-skip-tls-verify"));
    if (!is_other && settings_read(&m, SETTINGS_CLIENT, &settings)) {
        scoped_buf listed = {0};
        if (fields_has(&settings, "ETCDCTL_ENDPOINTS", "") &&
            file_read(m.pki, PKI_ENDPOINTS, &listed, NULL) == ST_OK) {
            fields_set(&settings, "ETCDCTL_ENDPOINTS", buf_text(&listed));
        }
        apply(a, "endpoints", &settings, "ETCDCTL_ENDPOINTS");
        apply(a, "cacert", &settings, "ETCDCTL_CACERT");
        if (!args_given(a, "cert") && !args_given(a, "key")) {
            apply(a, "cert", &settings, "ETCDCTL_CERT");
            apply(a, "key", &settings, "ETCDCTL_KEY");
            uses_machine_certificate = true;
        }
    }
}

bool defaults_is_above_prefix(struct bytes key)
{
    scoped_buf settings = {0};
    struct machine m;
    bool is_above = false;
    machine_open(&m);
    if (uses_machine_certificate && m.is_mount &&
        settings_read(&m, SETTINGS_JOINED, &settings)) {
        /* `keelfs join` writes the prefix as the first option. */
        const char *options = fields_get(&settings, "KEELFS_MOUNT_OPTIONS");
        const size_t start = strlen("prefix=");
        is_above = strncmp(options, "prefix=", start) == 0 &&
                   key.size < strcspn(options + start, ",") &&
                   memcmp(options + start, key.data, key.size) == 0;
    }
    return is_above;
}
