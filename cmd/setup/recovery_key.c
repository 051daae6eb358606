#include "cmd/setup/recovery_key.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/json_result.h"
#include "cmd/ctl/message.h"
#include "cmd/local/admin_request.h"
#include "lib/base/file.h"

#define FILE_SIZE_MAX 65536

struct pki_recovery_key recovery_key_parse(const char *text, const char *source)
{
    struct pki_recovery_key key;
    if (!pki_recovery_key_parse(bytes_of(text), &key)) {
        ctl_fail(CTL_BAD_ARGS,
                 "%s holds no valid recovery key: copy the whole key, from "
                 "'" PKI_RECOVERY_PREFIX "' to the end of the line",
                 source);
    }
    return key;
}

struct pki_recovery_key recovery_key_read(const char *path)
{
    const bool is_input = strcmp(path, "-") == 0;
    scoped_buf text = {0};
    if (strstr(path, PKI_RECOVERY_PREFIX "30") == path) {
        /* The argument is a recovery key and not a file name: it has the key's
         * prefix, and then the byte 0x30 that starts every DER key. */
        ctl_fail(CTL_BAD_ARGS,
                 "give the name of a file that holds the recovery key, or - "
                 "for standard input, instead of the key itself");
    }
    const int fd = is_input ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC);
    const int error = fd < 0 ? errno : file_read_rest(fd, &text, FILE_SIZE_MAX);
    if (error != 0) {
        ctl_fail(CTL_BAD_ARGS, "cannot read the recovery key from '%s': %s",
                 path, strerror(error));
    }
    if (!is_input) {
        (void)close(fd);
    }
    return recovery_key_parse(buf_text(&text),
                              is_input ? "standard input" : path);
}

struct pki_recovery_key recovery_key_install(const struct machine *m)
{
    const struct pki_recovery_key key = pki_recovery_key_new();
    machine_write(m->pki, PKI_RECOVERY, 0644, key.public_key);
    return key;
}

#define ADVICE                                                                 \
    "This is the cluster's recovery key. It is shown only once: keep it "      \
    "secret, and away\nfrom the members and their backups. 'keelfs restore' "  \
    "needs it to restore the cluster's\ncertificate authority (CA) from a "    \
    "backup.\n"

void recovery_key_print(const struct pki_recovery_key *key)
{
    result_keep_private();
    result_text("recovery_key", key->text);
    (void)printf("\n" ADVICE "  %s\n\n",
                 result_is_wanted()
                     ? "(see \"recovery_key\" in the JSON output)"
                     : key->text);
    (void)fflush(stdout); /* the command may yet be killed */
}

/* --- the `recovery-key` commands --- */

const struct ctl_flag ctl_recovery_key_create_flags[] = {
    {"replace", 0, CTL_BOOL, "false",
     "Replace the cluster's recovery key; existing backups still need the old "
     "key"},
    {0},
};

int ctl_recovery_key_create(const struct args *a)
{
    const struct pki_recovery_key key = pki_recovery_key_new();
    scoped_buf request = {0};
    if (a->words_count > 0) {
        ctl_fail(CTL_BAD_ARGS, "usage: keelfs recovery-key create [--replace]");
    }
    fields_set(&request, "key", key.public_key);
    fields_set(&request, "replace", args_bool(a, "replace") ? "true" : "");
    const bool had_key =
        !fields_has(admin_request("recovery-key", &request), "key", "");
    (void)fputs(ADVICE, stderr);
    result_keep_private();
    result_text("recovery_key", key.text);
    if (result_is_wanted() ? !result_end(true)
                           : puts(key.text) < 0 || fflush(stdout) != 0) {
        ctl_fail(CTL_ERROR,
                 "cannot print the new recovery key (%s): create another with "
                 "'keelfs recovery-key create --replace'",
                 strerror(errno));
    }
    (void)fputs(had_key ? "The old key still opens the CA in earlier backups. "
                          "If it has leaked, now run 'keelfs ca rotate'.\n"
                        : "Earlier backups do not include the CA.\n",
                stderr);
    return 0;
}

int ctl_recovery_key_check(const struct args *a)
{
    ctl_expect_arguments(a, 1, "usage: keelfs recovery-key check FILE");
    const struct pki_recovery_key key = recovery_key_read(a->words[0]);
    const struct buf *r = admin_request("recovery-key", &(struct buf){0});
    if (fields_has(r, "key", "")) {
        ctl_fail(CTL_ERROR, "the cluster has no recovery key: run 'keelfs "
                            "recovery-key create'");
    }
    if (!fields_has(r, "key", key.public_key)) {
        ctl_fail(CTL_ERROR,
                 "this is not the cluster's current recovery key: if that key "
                 "is lost, run 'keelfs recovery-key create --replace'");
    }
    result_bool("current", true);
    (void)puts("This is the cluster's current recovery key.");
    return 0;
}
