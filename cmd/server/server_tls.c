/* Builds the TLS configurations from the flags. As in etcd, naming a CA makes
 * client certificates mandatory, with or without --client-cert-auth. */

#include "cmd/server/server_tls.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "api/auth/auth.h"
#include "cmd/flags/flag_value.h"
#include "cmd/server/options/paths.h"
#include "cmd/server/options/server_options.h"
#include "lib/base/log.h"

#define DAYS_OF_YEAR 365
#define YEARS_MAX    100

/* --- URLs --- */

static bool is_secure(const char *url)
{
    return strncmp(url, "https://", 8) == 0 || strncmp(url, "unixs://", 8) == 0;
}

/* Returns the list's first URL with TLS or, if `secure` is false, without
 * TLS. */
static const char *first_url(const char *urls, bool secure, size_t *ret_size)
{
    const char *url;
    while ((url = comma_list_next(&urls, ret_size)) != NULL) {
        if (is_secure(url) == secure) {
            return url;
        }
    }
    return NULL;
}

/* Copies the URL's host, without port and brackets. Returns its length, or 0 if
 * it is empty or too long. */
static size_t host_of(const char *url, size_t size, char *to, size_t to_size)
{
    const char *host = strstr(url, "://") + 3;
    size_t left = size - (size_t)(host - url);
    while (left > 0 && host[left - 1] != ':' && host[left - 1] != ']') {
        left--;
    }
    left -= left > 0 && host[left - 1] == ':';
    if (left >= 2 && host[0] == '[') {
        host++;
        left -= 2;
    }
    const int length = snprintf(to, to_size, "%.*s", (int)left, host);
    return length > 0 && (size_t)length < to_size ? (size_t)length : 0;
}

static bool is_local(const char *url, size_t size)
{
    char host[256];
    return strncmp(url, "unix", 4) == 0 ||
           host_of(url, size, host, sizeof host) == 0 ||
           strcmp(host, "localhost") == 0 || strncmp(host, "127.", 4) == 0 ||
           strcmp(host, "::1") == 0;
}

/* --- options from flags --- */

static bool is_set(const struct flags *f, const char *name)
{
    return flags_text(f, name)[0] != '\0';
}

static enum tls_version version_of(const char *text)
{
    return strcmp(text, "TLS1.3") == 0   ? TLS_1_3
           : strcmp(text, "TLS1.2") == 0 ? TLS_1_2
                                         : TLS_ANY;
}

/* Setting a CA, or allowed names or hosts, implies that certificates are
 * required. */
static bool wants_certificates(const struct tls_options *o)
{
    return o->ca_file[0] != '\0' || o->allowed_names[0] != '\0' ||
           o->allowed_hosts[0] != '\0';
}

static void clients_from(const struct flags *f, struct tls_options *o)
{
    o->cert_file = flags_text(f, "cert-file");
    o->key_file = flags_text(f, "key-file");
    o->ca_file = flags_text(f, "trusted-ca-file");
    o->crl_file = flags_text(f, "client-crl-file");
    o->allowed_names = flags_text(f, "client-cert-allowed-cn");
    o->allowed_hosts = flags_text(f, "client-cert-allowed-hostname");
    o->takes_names = flags_bool(f, "client-cert-auth");
    o->verify = o->takes_names || wants_certificates(o);
    o->http = true;
}

/* As in etcd, the server's certificate is also its client certificate unless
 * another is named. */
static void initial_check_from(const struct flags *f,
                               struct server_tls_options *o)
{
    const bool has_own = is_set(f, "client-cert-file");
    o->asking = (struct tls_options){
        .cert_file =
            has_own ? flags_text(f, "client-cert-file") : o->clients.cert_file,
        .key_file =
            has_own ? flags_text(f, "client-key-file") : o->clients.key_file,
        .ca_file = o->clients.ca_file,
        .verify = !o->clients_auto,
        .http = true};
}

static void peers_from(const struct flags *f, struct server_tls_options *o)
{
    struct tls_options *p = &o->peers;
    p->cert_file = flags_text(f, "peer-cert-file");
    p->key_file = flags_text(f, "peer-key-file");
    p->ca_file = flags_text(f, "peer-trusted-ca-file");
    p->crl_file = flags_text(f, "peer-crl-file");
    p->allowed_names = flags_text(f, "peer-cert-allowed-cn");
    p->allowed_hosts = flags_text(f, "peer-cert-allowed-hostname");
    p->verify = flags_bool(f, "peer-client-cert-auth") || wants_certificates(p);
    o->connected = *p;
    o->connected.is_server = false;
    o->connected.verify = true;
    if (is_set(f, "peer-client-cert-file")) {
        o->connected.cert_file = flags_text(f, "peer-client-cert-file");
        o->connected.key_file = flags_text(f, "peer-client-key-file");
    }
}

static enum status check_urls(const struct flags *f, const char *name,
                              bool has_certificate, const char *advice,
                              struct fault *reterr)
{
    size_t size;
    const char *url = first_url(flags_text(f, name), true, &size);
    return url == NULL || has_certificate
               ? ST_OK
               : fault_set(
                     reterr, ST_INVALID,
                     "--%s has '%.*s', which needs a certificate: give %s",
                     name, (int)size, url, advice);
}

static enum status check_all_urls(const struct flags *f,
                                  const struct server_tls_options *o,
                                  struct fault *reterr)
{
    static const char *const lists[] = {
        "listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"};
    enum status st = ST_OK;
    for (size_t i = 0; i < count_of(lists) && st == ST_OK; i++) {
        st = check_urls(f, lists[i],
                        o->clients_auto || o->clients.cert_file[0] != '\0',
                        "--cert-file and --key-file, or --auto-tls", reterr);
    }
    if (st == ST_OK) {
        st = check_urls(f, "listen-peer-urls",
                        o->peers_auto || o->peers.cert_file[0] != '\0',
                        "--peer-cert-file and --peer-key-file, or "
                        "--peer-auto-tls",
                        reterr);
    }
    return st;
}

enum status server_tls_options_from(const struct flags *f,
                                    struct server_tls_options *ret,
                                    struct fault *reterr)
{
    struct server_tls_options o = {
        .clients.is_server = true,
        .peers.is_server = true,
        .clients_auto = flags_bool(f, "auto-tls"),
        .peers_auto = flags_bool(f, "peer-auto-tls"),
        .any_peer_address = flags_bool(f, "peer-skip-client-san-verification")};
    clients_from(f, &o.clients);
    peers_from(f, &o);
    initial_check_from(f, &o);
    struct tls_options *const all[] = {&o.clients, &o.peers, &o.connected,
                                       &o.asking};
    for (size_t i = 0; i < count_of(all); i++) {
        all[i]->ciphers = flags_text(f, "cipher-suites");
        all[i]->version_min = version_of(flags_text(f, "tls-min-version"));
        all[i]->version_max = version_of(flags_text(f, "tls-max-version"));
    }
    const int64_t years = flags_int(f, "self-signed-cert-validity");
    if (years < 1 || years > YEARS_MAX) {
        return fault_set(reterr, ST_INVALID,
                         "--self-signed-cert-validity is %lld: it must be from "
                         "1 to %d (years)",
                         (long long)years, YEARS_MAX);
    }
    o.self_signed_days = years * DAYS_OF_YEAR;
    *ret = o;
    return check_all_urls(f, &o, reterr);
}

/* --- self-signed certificates --- */

static void add_hosts(const char *urls, char *to, size_t size)
{
    const char *url;
    size_t url_size;
    while ((url = comma_list_next(&urls, &url_size)) != NULL) {
        char host[256];
        const size_t length = host_of(url, url_size, host, sizeof host);
        const size_t used = strlen(to);
        if (strncmp(url, "unix", 4) != 0 && length > 0 &&
            !comma_list_has(to, host, length) && used + length + 2 < size) {
            (void)snprintf(to + used, size - used, ",%s", host);
        }
    }
}

/* Creates a self-signed certificate at etcd's path, such as
 * DATA/fixtures/client/cert.pem. */
static enum status make_self_signed(const struct server_options *o,
                                    const char *whose, const char *hosts,
                                    char cert[], char key[], size_t size,
                                    struct fault *reterr)
{
    const int length =
        snprintf(cert, size, "%s/fixtures/%s/cert.pem", o->data_dir, whose);
    if (length < 0 || (size_t)length >= size) {
        return fault_set(
            reterr, ST_INVALID,
            "the data directory's path is too long; use a shorter --data-dir");
    }
    (void)snprintf(key, size, "%s/fixtures/%s/key.pem", o->data_dir, whose);
    const enum status st = paths_make_parents(cert, reterr);
    return st == ST_OK ? tls_make_self_signed(cert, key, hosts,
                                              o->tls.self_signed_days, reterr)
                       : st;
}

/* --- loading the certificates --- */

static void on_files(void *arg, bool are_good, const char *text)
{
    const char *whose = arg;
    if (are_good) {
        log_info("reloaded the certificates for %s: %s", whose, text);
    } else {
        log_warn("cannot use the changed certificates for %s, so the previous "
                 "ones stay in use: %s",
                 whose, text);
    }
}

static enum status open_one(const struct tls_options *options, char *whose,
                            struct tls **ret, struct fault *reterr)
{
    struct tls_options o = *options;
    struct fault why;
    o.on_files = on_files;
    o.arg = whose;
    const enum status st = tls_new(&o, ret, &why);
    if (st != ST_OK) {
        return fault_set(reterr, st, "cannot use the certificates for %s: %s",
                         whose, why.text);
    }
    return ST_OK;
}

static enum status open_clients(const struct server_options *o,
                                struct tls **ret, struct fault *reterr)
{
    static char whose[] = "clients";
    struct tls_options t = o->tls.clients;
    char cert[1024], key[1024], hosts[2048] = "localhost";
    enum status st = ST_OK;
    if (t.cert_file[0] == '\0' && !o->tls.clients_auto) {
        return ST_OK;
    }
    if (t.cert_file[0] == '\0') {
        add_hosts(o->listen_client_urls, hosts, sizeof hosts);
        add_hosts(o->advertise_client_urls, hosts, sizeof hosts);
        st = make_self_signed(o, "client", hosts, cert, key, sizeof cert,
                              reterr);
        t.cert_file = cert;
        t.key_file = key;
        /* As in etcd, --auto-tls disables the verification of clients. */
        t.verify = t.takes_names = false;
    }
    return st == ST_OK ? open_one(&t, whose, ret, reterr) : st;
}

static bool wants_peers(const struct server_options *o)
{
    const struct server_tls_options *t = &o->tls;
    return t->peers_auto || t->connected.cert_file[0] != '\0' ||
           t->connected.ca_file[0] != '\0' ||
           strstr(o->initial_cluster, "=https://") != NULL ||
           strstr(o->initial_cluster, "=unixs://") != NULL;
}

static enum status open_peers(const struct server_options *o,
                              struct server_tls *ret, struct fault *reterr)
{
    static char whose[] = "members", whose_own[] = "connecting to members";
    struct tls_options in = o->tls.peers, out = o->tls.connected;
    char cert[1024], key[1024], hosts[2048] = "localhost";
    enum status st = ST_OK;
    if (!wants_peers(o)) {
        return ST_OK;
    }
    if (in.cert_file[0] == '\0' && o->tls.peers_auto) {
        add_hosts(o->listen_peer_urls, hosts, sizeof hosts);
        add_hosts(o->advertise_peer_urls, hosts, sizeof hosts);
        st = make_self_signed(o, "peer", hosts, cert, key, sizeof cert, reterr);
        in.cert_file = out.cert_file = cert;
        in.key_file = out.key_file = key;
        in.verify = out.verify = false;
    }
    if (st == ST_OK && in.cert_file[0] != '\0') {
        st = open_one(&in, whose, &ret->peers, reterr);
    }
    return st == ST_OK ? open_one(&out, whose_own, &ret->connected, reterr)
                       : st;
}

static enum status open_jwt(const char *token, struct jwt **ret,
                            struct fault *reterr)
{
    static const char prefix[] = "jwt,";
    if (strncmp(token, prefix, sizeof prefix - 1) == 0) {
        return jwt_new(token + sizeof prefix - 1, ret, reterr);
    }
    return strcmp(token, "simple") == 0
               ? ST_OK
               : fault_set(reterr, ST_INVALID,
                           "--auth-token is '%s': it must be 'simple', or "
                           "'jwt' followed by options "
                           "(jwt,sign-method=RS256,priv-key=FILE)",
                           token);
}

static void warn_dates(const struct tls *t, const char *whose)
{
    struct fault why;
    if (t != NULL && tls_check_shown(t, NULL, NULL, &why) != ST_OK) {
        log_warn("%s may refuse this member: %s", whose, why.text);
    }
}

static void log_certificate(const struct tls *t, const char *whose)
{
    warn_dates(t, whose);
    if (t != NULL) {
        log_info("certificate for %s: %s", whose, tls_shown(t));
    }
}

enum status server_tls_open(const struct server_options *o,
                            struct server_tls *ret, struct fault *reterr)
{
    *ret = (struct server_tls){0};
    enum status st = open_clients(o, &ret->clients, reterr);
    if (st == ST_OK) {
        st = open_peers(o, ret, reterr);
    }
    if (st == ST_OK && o->initial_check && ret->clients != NULL) {
        static char whose[] = "the initial corruption check";
        st = open_one(&o->tls.asking, whose, &ret->asking, reterr);
    }
    if (st == ST_OK) {
        st = open_jwt(o->auth_token, &ret->jwt, reterr);
    }
    if (st != ST_OK) {
        server_tls_close(ret);
        return st;
    }
    log_certificate(ret->clients, "clients");
    log_certificate(ret->peers, "members");
    if (strcmp(o->tls.connected.cert_file, o->tls.peers.cert_file) != 0) {
        warn_dates(ret->connected, "members");
    }
    return ST_OK;
}

void server_tls_close(struct server_tls *t)
{
    tls_free(t->clients);
    tls_free(t->peers);
    tls_free(t->connected);
    tls_free(t->asking);
    jwt_free(t->jwt);
    *t = (struct server_tls){0};
}

struct expiry_set server_tls_expiry(const struct server_tls *t)
{
    return (struct expiry_set){{{"client", t->clients},
                                {"peer", t->peers},
                                {"peer-client", t->connected},
                                {"initial-check", t->asking}}};
}

size_t server_tls_files(const struct server_options *o,
                        const char *to[SERVER_TLS_FILES_MAX])
{
    const struct tls_options *const all[] = {&o->tls.clients, &o->tls.peers};
    const char *const own[] = {o->tls.connected.cert_file,
                               o->tls.connected.key_file,
                               o->tls.asking.cert_file, o->tls.asking.key_file};
    size_t count = 0;
    for (size_t i = 0; i < count_of(all); i++) {
        const char *const files[] = {all[i]->cert_file, all[i]->key_file,
                                     all[i]->ca_file, all[i]->crl_file};
        for (size_t j = 0; j < count_of(files); j++) {
            to[count] = files[j];
            count += files[j][0] != '\0';
        }
    }
    for (size_t i = 0; i < count_of(own); i++) {
        to[count] = own[i];
        count += own[i][0] != '\0';
    }
    return count;
}

/* --- warnings --- */

static void warn_unused_certificate(const char *urls, const char *cert_file,
                                    const char *flag)
{
    size_t size;
    const char *url = first_url(urls, false, &size);
    if (url != NULL && cert_file[0] != '\0') {
        log_warn("%.*s is served without TLS despite --%s: use an https:// or "
                 "unixs:// URL",
                 (int)size, url, flag);
    }
}

/* Returns the first URL that other machines can reach and that has no TLS. */
static const char *exposed_url(const char *urls, size_t *ret_size)
{
    const char *url;
    while ((url = comma_list_next(&urls, ret_size)) != NULL) {
        if (!is_secure(url) && !is_local(url, *ret_size)) {
            return url;
        }
    }
    return NULL;
}

/* Warns if the flags set rules for certificates, but certificates are not
 * verified. */
static void warn_unverified(const struct tls_options *t, bool is_auto,
                            const char *whose)
{
    const bool makes_own = is_auto && t->cert_file[0] == '\0';
    if ((t->crl_file[0] != '\0' || t->verify) && (makes_own || !t->verify)) {
        log_warn("certificates from %s are not checked against the configured "
                 "CA, revocation list or allowed names: %s",
                 whose,
                 makes_own
                     ? "--auto-tls and --peer-auto-tls use self-signed "
                       "certificates and turn certificate verification off"
                     : "no certificate is required");
    }
}

void server_tls_warn(const struct server_options *o)
{
    warn_unverified(&o->tls.clients, o->tls.clients_auto, "clients");
    warn_unverified(&o->tls.peers, o->tls.peers_auto, "members");
    const char *const lists[] = {o->listen_client_urls, o->listen_http_urls,
                                 o->listen_peer_urls};
    const char *url = NULL;
    size_t size = 0;
    for (size_t i = 0; i < count_of(lists) && url == NULL; i++) {
        url = exposed_url(lists[i], &size);
    }
    if (url != NULL) {
        log_warn("%.*s is reachable from the network and served without TLS: "
                 "anyone on the network path can read and modify all traffic "
                 "(use https:// with --cert-file or --peer-cert-file)",
                 (int)size, url);
        return;
    }
    warn_unused_certificate(o->listen_client_urls, o->tls.clients.cert_file,
                            "cert-file");
    warn_unused_certificate(o->listen_peer_urls, o->tls.peers.cert_file,
                            "peer-cert-file");
}

struct enroll_tls server_tls_to_enroll(struct server_tls *t)
{
    return (struct enroll_tls){.clients = t->clients,
                               .peers = t->peers,
                               .connected = t->connected,
                               .clients_gate = &t->clients_gate,
                               .peers_gate = &t->peers_gate};
}
