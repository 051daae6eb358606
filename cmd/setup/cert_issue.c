/* `keelfs cert issue`, and the issuing of credentials. */

#include "cmd/setup/cert_issue.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/status/overview.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/json_result.h"
#include "cmd/ctl/message.h"
#include "cmd/local/admin_request.h"
#include "cmd/local/local_machine.h"
#include "lib/base/comma_list.h"
#include "lib/base/file.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"

static void check_request(const struct credential_request *q)
{
    if (!pki_is_name(q->user)) {
        ctl_fail(CTL_BAD_ARGS,
                 "the user name for a certificate must have at most 64 "
                 "characters, each a letter, a digit or one of ._-@");
    }
    if (q->lifetime_s < PKI_LIFETIME_S_MIN ||
        q->lifetime_s > PKI_LIFETIME_S_MAX) {
        ctl_fail(CTL_ERROR, "--lifetime must be from 10 seconds to 10 years");
    }
}

static void report_lifetime(int64_t old_s, int64_t new_s)
{
    char old_text[32], new_text[32];
    if (old_s > 0 && llabs(new_s - old_s) > 1) {
        (void)overview_flag_duration(old_s, old_text);
        ctl_warn("the certificate's lifetime has changed from %s to %s; to "
                 "keep it, repeat the command with --lifetime %s",
                 old_text, overview_flag_duration(new_s, new_text), old_text);
    }
}

void credential_issue(const struct credential_request *q, struct credential *c)
{
    scoped_buf request = {0};
    char public_key[PKI_KEY_SIZE];
    check_request(q);
    if (c->key.size == 0) {
        pki_key_new(&c->key);
    }
    if (!pki_key_public(buf_bytes(&c->key), public_key)) {
        ctl_fail(CTL_ERROR, "the existing key is not a private key that keelfs "
                            "can certify: give a new directory");
    }
    fields_set(&request, "user", q->user);
    fields_set(&request, "key", public_key);
    fields_set_number(&request, "lifetime", q->lifetime_s);
    fields_set(&request, "kind", q->is_read_only ? "read-only mount" : "mount");
    fields_set(&request, "prefixes", q->prefixes != NULL ? q->prefixes : "");
    fields_set(&request, "deploys", q->deploys != NULL ? q->deploys : "");
    if (!fields_has(&request, "prefixes", "") ||
        !fields_has(&request, "deploys", "")) {
        (void)admin_request("grant", &request);
    }
    const bool has_old = q->old_cert != NULL && q->old_cert->size > 0;
    if (has_old) {
        fields_set_number(&request, "replaces",
                          pki_cert_expiry(buf_bytes(q->old_cert)));
    } else if (q->old_cert == NULL) {
        fields_set(&request, "replaces", "all");
    }
    const struct buf *r = admin_request("issue", &request);
    report_lifetime(has_old ? pki_cert_lifetime(buf_bytes(q->old_cert))
                            : fields_number(r, "previous-lifetime"),
                    q->lifetime_s);
    buf_puts(&c->cert, fields_get(r, PKI_CERT));
    buf_puts(&c->trusted, fields_get(r, PKI_TRUSTED));
    buf_puts(&c->endpoints, fields_get(r, PKI_ENDPOINTS));
}

void credential_fini(struct credential *c)
{
    buf_fini(&c->key);
    buf_fini(&c->cert);
    buf_fini(&c->trusted);
    buf_fini(&c->endpoints);
}

/* --- `keelfs cert issue` --- */

const struct ctl_flag ctl_cert_issue_flags[] = {
    {"lifetime", 0, CTL_TIME, "8760h",
     "Make the client certificate expire after this duration"},
    {"deploy", 0, CTL_LIST, "",
     "<SERVICE> Create the user, and allow it only to deploy this service; may "
     "be repeated"},
    {"prefix", 0, CTL_LIST, "",
     "<PREFIX> Create the user, and allow it only the keys with this prefix; "
     "may be repeated, and combined with --deploy"},
    {"read-only", 0, CTL_BOOL, "false",
     "Allow the user to read the keys of --prefix but not to write them"},
    {0},
};

#define KEY_FILE_MAX 65536
#define CLIENT_KEY   "client.key"
#define CLIENT_CERT  "client.crt"

/* Reads a file of the current directory, `dir`, if it exists. */
static void read_file(const char *dir, const char *name, struct buf *ret)
{
    struct fault why;
    int fd;
    if (!file_exists(".", name)) {
        return;
    }
    ctl_check(safe_path_open(name, O_RDONLY | O_NONBLOCK, 0, &fd, &why), &why);
    if (file_read_rest(fd, ret, KEY_FILE_MAX) != 0) {
        ctl_fail(CTL_ERROR, "cannot read '%s/%s'", dir, name);
    }
    (void)close(fd);
}

static void add_endpoints(const char *list, struct buf *to)
{
    size_t size;
    while (to->size > 0 && to->data[to->size - 1] <= ' ') {
        to->size--; /* an editor's newline */
    }
    for (const char *url; (url = comma_list_next(&list, &size)) != NULL;) {
        if (!comma_list_has(buf_text(to), url, size)) {
            buf_printf(to, "%s%.*s", to->size > 0 ? "," : "", (int)size, url);
        }
    }
}

/* Checks that `dir` has this user's certificate, and reads its private key. A
 * renewal reuses the key, so that key and certificate match at every moment,
 * and the key file keeps its owner and mode. */
static void read_key_to_renew(const char *user, const char *dir,
                              struct buf *ret_cert, struct buf *ret_key)
{
    char name[PKI_NAME_SIZE];
    if (file_read(".", CLIENT_CERT, ret_cert, NULL) != ST_OK ||
        !pki_cert_name(buf_bytes(ret_cert), name)) {
        ctl_fail(CTL_ERROR,
                 "'%s' is not empty, and has no certificate to renew: give a "
                 "new directory",
                 dir);
    }
    if (strcmp(name, user) != 0) {
        ctl_fail(CTL_ERROR,
                 "'%s' has the certificate of another user, '%s': give a new "
                 "directory",
                 dir, name);
    }
    read_file(dir, CLIENT_KEY, ret_key);
}

/* Makes the directory the current one, and creates it if necessary. It may
 * belong to the certificate's user, who could replace it with a link. */
static void enter_directory(const char *dir)
{
    struct fault why;
    int fd;
    const mode_t mask = umask(0);
    ctl_check(
        safe_path_open(dir, O_PATH | O_DIRECTORY | O_CREAT, 0700, &fd, &why),
        &why);
    (void)umask(mask);
    if (fchdir(fd) != 0) {
        ctl_check(fault_sys(&why, errno, "cannot enter '%s'", dir), &why);
    }
    (void)close(fd);
}

static void write_public(const char *name, const struct buf *text)
{
    struct fault why;
    ctl_check(file_update(".", name, 0644, buf_bytes(text), &why), &why);
}

int ctl_cert_issue(const struct args *a)
{
    scoped_buf prefixes = {0}, deploys = {0}, old_cert = {0}, endpoints = {0};
    struct credential c = {0};
    struct fault why;
    admin_expect_arguments(a, 2);
    const char *user = a->words[0], *dir = a->words[1];
    const struct credential_request q = {
        .user = user,
        .old_cert = &old_cert,
        .lifetime_s = admin_read_lifetime_s(a, "lifetime"),
        .prefixes = admin_read_prefixes(a, &prefixes),
        .deploys = admin_read_services(a, "deploy", &deploys),
        .is_read_only = args_bool(a, "read-only")};
    if (q.is_read_only && prefixes.size == 0) {
        ctl_fail(CTL_BAD_ARGS, "--read-only needs --prefix");
    }
    check_request(&q);
    if (dir[0] == '\0') {
        ctl_fail(CTL_ERROR,
                 "the directory's name is empty: give a new directory");
    }
    enter_directory(dir);
    if (!machine_is_empty(".")) {
        read_key_to_renew(user, dir, &old_cert, &c.key);
    }
    /* A plain renewal keeps the file's entries, which may name a proxy. */
    if (prefixes.size == 0 && deploys.size == 0) {
        read_file(dir, PKI_ENDPOINTS, &endpoints);
    }
    const bool keeps_key = c.key.size > 0;
    credential_issue(&q, &c);
    write_public(PKI_TRUSTED, &c.trusted);
    ctl_check(file_write(".", CLIENT_KEY, 0600, buf_bytes(&c.key), &why), &why);
    add_endpoints(buf_text(&c.endpoints), &endpoints);
    write_public(PKI_ENDPOINTS, &endpoints);
    write_public(CLIENT_CERT, &c.cert);
    (void)printf(keeps_key ? "Renewed client.crt and ca.crt for the user '%s' "
                             "in %s; client.key is unchanged\n"
                           : "Wrote client.key, client.crt and ca.crt for the "
                             "user '%s' to %s\n",
                 user, dir);
    if (prefixes.size > 0 || deploys.size > 0) {
        (void)printf("The file 'endpoints' there lists the members. To revoke "
                     "the access, run: keelfs user delete %s\n",
                     user);
    }
    result_text("user", user);
    result_text("directory", dir);
    result_bool("renewed", keeps_key);
    result_words("endpoints", buf_text(&c.endpoints));
    credential_fini(&c);
    return 0;
}
