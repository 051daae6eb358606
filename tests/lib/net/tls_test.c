/* Two TLS sessions that exchange bytes in memory. Only the certificates depend
 * on the clock. */

#include <openssl/err.h>
#include <openssl/pem.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "lib/base/must.h"
#include "lib/net/tls/tls_internal.h"
#include "tests/support/test.h"

#define PATH_SIZE 256

struct pair {
    char cert[PATH_SIZE], key[PATH_SIZE];
};

/* Creates a self-signed certificate. It has expired if `days` is negative. */
static struct pair own(const char *name, const char *hosts, int64_t days)
{
    struct pair p;
    struct fault fault;
    static const char *directory;
    directory = directory == NULL ? test_directory() : directory;
    (void)snprintf(p.cert, sizeof p.cert, "%s/%s.crt", directory, name);
    (void)snprintf(p.key, sizeof p.key, "%s/%s.key", directory, name);
    EXPECT_INT(tls_make_self_signed(p.cert, p.key, hosts, days, &fault), ST_OK);
    return p;
}

static struct tls *made(const struct tls_options *o)
{
    struct tls *t = NULL;
    struct fault fault = {{0}};
    if (tls_new(o, &t, &fault) != ST_OK) {
        fail_msg("%s", fault.text);
    }
    return t;
}

struct side {
    struct tls_session *session;
    enum status status;
    struct fault fault;
    struct buf said; /* plaintext received from the other side */
};

struct talk {
    struct tls *tls[2];
    struct side client, server;
    size_t step; /* bytes at a time */
};

static void begin(struct talk *t, const struct tls_options *server,
                  const struct tls_options *client, const char *host)
{
    *t = (struct talk){.step = SIZE_MAX};
    t->tls[0] = made(server);
    t->tls[1] = made(client);
    t->server.session = tls_session_new(t->tls[0], "");
    t->client.session = tls_session_new(t->tls[1], host);
}

static void end(struct talk *t)
{
    struct side *const sides[] = {&t->client, &t->server};
    for (size_t i = 0; i < 2; i++) {
        tls_session_free(sides[i]->session);
        buf_fini(&sides[i]->said);
        tls_free(t->tls[i]);
    }
}

/* Delivers one side's output to the other. Returns true if there was any. */
static bool carry(const struct talk *t, struct side *from, struct side *to,
                  const char *plain)
{
    struct buf wire = {0};
    tls_session_send(from->session, bytes_of(plain), &wire);
    struct bytes left = buf_bytes(&wire);
    const bool any = left.size > 0;
    while (left.size > 0 && to->status == ST_OK) {
        const size_t size = left.size < t->step ? left.size : t->step;
        to->status =
            tls_session_receive(to->session, (struct bytes){left.data, size},
                                &to->said, &to->fault);
        left = bytes_after(left, size);
    }
    buf_fini(&wire);
    return any;
}

static void shake(struct talk *t)
{
    bool any;
    do {
        any = carry(t, &t->client, &t->server, "");
        any |= carry(t, &t->server, &t->client, "");
    } while (any);
}

static void expect_words(const struct side *s, enum status st,
                         const char *words)
{
    EXPECT_INT(s->status, st);
    if (strstr(s->fault.text, words) == NULL) {
        fail_msg("'%s' does not say '%s'", s->fault.text, words);
    }
}

static struct tls_options server_of(const struct pair *p)
{
    return (struct tls_options){
        .is_server = true, .cert_file = p->cert, .key_file = p->key};
}

static struct tls_options client_of(const struct pair *trusted)
{
    return (struct tls_options){.ca_file = trusted->cert, .verify = true};
}

static void exchange(size_t step)
{
    const struct pair p = own("server", "127.0.0.1,localhost", 1);
    const struct tls_options server = server_of(&p), client = client_of(&p);
    struct talk t;
    begin(&t, &server, &client, "localhost");
    t.step = step;
    EXPECT(!tls_session_is_open(t.client.session));
    shake(&t);
    EXPECT_INT(t.client.status, ST_OK);
    EXPECT(tls_session_is_open(t.client.session));
    EXPECT(tls_session_is_open(t.server.session));
    EXPECT(carry(&t, &t.client, &t.server, "a question"));
    EXPECT(carry(&t, &t.server, &t.client, "an answer"));
    EXPECT_BYTES(buf_bytes(&t.server.said), bytes_of("a question"));
    EXPECT_BYTES(buf_bytes(&t.client.said), bytes_of("an answer"));
    EXPECT(!tls_session_has_ended(t.server.session));
    tls_session_end(t.client.session);
    EXPECT(carry(&t, &t.client, &t.server, ""));
    EXPECT(tls_session_has_ended(t.server.session));
    end(&t);
}

TEST(tls, what_is_said_arrives)
{
    exchange(SIZE_MAX);
}

TEST(tls, bytes_may_come_one_by_one)
{
    exchange(1);
}

TEST(tls, much_at_once_arrives_whole)
{
    const struct pair p = own("server", "127.0.0.1,localhost", 1);
    const struct tls_options server = server_of(&p), client = client_of(&p);
    struct talk t;
    const size_t size = 1 << 20;
    char *text = xmalloc(size + 1);
    memset(text, 'x', size);
    text[size] = '\0';
    begin(&t, &server, &client, "127.0.0.1");
    shake(&t);
    t.step = 1000;
    EXPECT(carry(&t, &t.client, &t.server, text));
    EXPECT_BYTES(buf_bytes(&t.server.said), bytes_of(text));
    free(text);
    end(&t);
}

/* OpenSSL has one error queue per thread, shared by all of its users. */
TEST(tls, errors_of_others_end_no_session)
{
    const struct pair p = own("server", "localhost", 1);
    const struct tls_options server = server_of(&p), client = client_of(&p);
    struct talk t;
    struct buf wire = {0};
    begin(&t, &server, &client, "localhost");
    shake(&t);
    tls_session_send(t.client.session, bytes_of("a question"), &wire);
    ERR_raise(ERR_LIB_RSA, ERR_R_PASSED_INVALID_ARGUMENT);
    EXPECT_INT(tls_session_receive(t.server.session, buf_bytes(&wire),
                                   &t.server.said, &t.server.fault),
               ST_OK);
    EXPECT_BYTES(buf_bytes(&t.server.said), bytes_of("a question"));
    buf_fini(&wire);
    end(&t);
}

/* Handshake messages can also arrive after the handshake. */
TEST(tls, half_a_message_ends_the_session_and_nothing_else)
{
    const struct pair p = own("server", "localhost", 1);
    struct tls_options server = server_of(&p), client = client_of(&p);
    struct talk t;
    struct buf wire = {0}, said = {0};
    server.ca_file = client.cert_file = p.cert;
    client.key_file = p.key;
    server.verify = true;
    begin(&t, &server, &client, "localhost");
    /* The ticket, which holds the client's certificate, takes two records. */
    EXPECT_INT(SSL_set_max_send_fragment(t.server.session->ssl, 512), 1);
    EXPECT(carry(&t, &t.client, &t.server, ""));
    EXPECT(carry(&t, &t.server, &t.client, ""));
    EXPECT(carry(&t, &t.client, &t.server, ""));
    tls_session_send(t.server.session, BYTES_NONE, &wire);
    const size_t first = 5 + ((size_t)wire.data[3] << 8 | wire.data[4]);
    EXPECT(first < wire.size);
    EXPECT_INT(tls_session_receive(t.client.session,
                                   (struct bytes){wire.data, first}, &said,
                                   &t.client.fault),
               ST_OK);
    EXPECT(tls_session_is_open(t.client.session));
    EXPECT(!carry(&t, &t.client, &t.server, "a question"));
    t.client.status = tls_session_receive(t.client.session,
                                          bytes_after(buf_bytes(&wire), first),
                                          &said, &t.client.fault);
    expect_words(&t.client, ST_INVALID, "cannot encrypt outgoing data");
    buf_fini(&wire);
    buf_fini(&said);
    end(&t);
}

TEST(tls, nothing_is_read_of_who_has_no_certificate)
{
    const struct pair p = own("server", "localhost", 1);
    struct tls_options server = server_of(&p);
    const struct tls_options client = client_of(&p);
    struct talk t;
    server.ca_file = p.cert;
    server.verify = true;
    begin(&t, &server, &client, "localhost");
    t.step = SIZE_MAX;
    EXPECT(carry(&t, &t.client, &t.server, ""));
    EXPECT(carry(&t, &t.server, &t.client, ""));
    /* In TLS 1.3 a client may send data before it learns that it was
     * refused. */
    EXPECT(tls_session_is_open(t.client.session));
    EXPECT(carry(&t, &t.client, &t.server, "let me in"));
    expect_words(&t.server, ST_DENIED,
                 "a client that presented no certificate");
    EXPECT_INT(t.server.said.size, 0);
    EXPECT(!tls_session_is_open(t.server.session));
    EXPECT(carry(&t, &t.server, &t.client, ""));
    expect_words(&t.client, ST_DENIED, "requires a client certificate");
    EXPECT_INT(tls_session_failure(t.client.session).cause, TLS_CAUSE_REQUIRED);
    end(&t);
}

/* Each row has the client's certificate and the errors that both sides
 * report. */
TEST(tls, each_refusal_says_which_and_why_on_both_sides)
{
    const struct pair p = own("server", "localhost", 1);
    const struct pair good = own("good", "a.example", 1);
    const struct pair old = own("old", "a.example", -1);
    const struct pair stranger = own("stranger", "a.example", 1);
    const struct {
        const struct pair *shown, *trusted;
        const char *hosts, *here, *there;
        enum tls_cause cause;
    } rows[] = {
        {&old, &old, "", "it expired on ", "the certificate has expired",
         TLS_CAUSE_CERTIFICATE},
        {&stranger, &good, "",
         "the certificate is not signed by a CA listed in ",
         "not signed by a CA that the remote side of the TLS connection "
         "trusts",
         TLS_CAUSE_UNKNOWN_CA},
        {&good, &good, "b.example,10.0.0.1",
         "only certificates for b.example,10.0.0.1 are allowed",
         "has a name that the remote side does not allow",
         TLS_CAUSE_CERTIFICATE},
    };
    for (size_t i = 0; i < count_of(rows); i++) {
        struct tls_options server = server_of(&p), client = client_of(&p);
        server.verify = true;
        server.ca_file = rows[i].trusted->cert;
        server.allowed_hosts = rows[i].hosts;
        client.cert_file = rows[i].shown->cert;
        client.key_file = rows[i].shown->key;
        struct talk t;
        begin(&t, &server, &client, "localhost");
        shake(&t);
        expect_words(&t.server, ST_DENIED,
                     "the client's certificate 'O=keelfs'"
                     " (serial ");
        expect_words(&t.server, ST_DENIED, rows[i].here);
        expect_words(&t.client, ST_DENIED, rows[i].there);
        EXPECT_INT(tls_session_failure(t.server.session).cause, rows[i].cause);
        EXPECT_INT(tls_session_failure(t.client.session).cause, rows[i].cause);
        end(&t);
    }
}

TEST(tls, a_certificate_for_another_host_is_refused)
{
    const struct pair p = own("far", "far.example,10.0.0.9", 1);
    const struct tls_options server = server_of(&p), client = client_of(&p);
    static const char *const hosts[] = {"near.example", "127.0.0.1"};
    for (size_t i = 0; i < count_of(hosts); i++) {
        struct talk t;
        char words[100];
        begin(&t, &server, &client, hosts[i]);
        shake(&t);
        (void)snprintf(
            words, sizeof words,
            "the certificate is valid for far.example, 10.0.0.9, not for %s",
            hosts[i]);
        expect_words(&t.client, ST_DENIED, words);
        expect_words(&t.server, ST_DENIED,
                     "refuses the certificate 'O=keelfs'");
        EXPECT(!tls_session_is_open(t.client.session));
        end(&t);
    }
}

/* The same names as in tests/real/ops/security/certificates_test.py, for a
 * server. */
TEST(tls, a_servers_name_is_matched_as_in_go)
{
    const struct pair p = own("names", "*.db,*.net.test,c.test,10.0.0.1", 1);
    const struct tls_options server = server_of(&p), client = client_of(&p);
    static const struct {
        const char *host;
        bool fits;
    } rows[] = {
        {"a.db", true},      {"DB_1.net.test", true},   {"c.test.", true},
        {"a.db.", true},     {"::ffff:10.0.0.1", true}, {"db", false},
        {".db", false},      {"a.b.db", false},         {"-a.db", false},
        {"c.test..", false}, {".test", false},          {"", false}};
    for (size_t i = 0; i < count_of(rows); i++) {
        struct talk t;
        begin(&t, &server, &client, rows[i].host);
        shake(&t);
        if (tls_session_is_open(t.client.session) != rows[i].fits) {
            fail_msg("'%s': %s", rows[i].host, t.client.fault.text);
        }
        end(&t);
    }
}

/* Its certificate does not fit into a session ticket. */
TEST(tls, a_client_may_have_thousands_of_names)
{
    struct buf names = {0};
    for (int i = 0; i < 6000; i++) {
        buf_append(&names, bytes_of("worker.internal.test,"));
    }
    buf_append_byte(&names, '\0');
    const struct pair p = own("server", "localhost", 1);
    const struct pair large = own("large", (const char *)names.data, 1);
    struct tls_options server = server_of(&p), client = client_of(&p);
    server.verify = true;
    server.ca_file = client.cert_file = large.cert;
    client.key_file = large.key;
    struct talk t;
    begin(&t, &server, &client, "localhost");
    shake(&t);
    EXPECT_TEXT(t.server.fault.text, "");
    EXPECT(tls_session_is_open(t.server.session));
    buf_fini(&names);
    end(&t);
}

TEST(tls, who_speaks_none_is_told_apart)
{
    const struct pair p = own("server", "localhost", 1);
    const struct tls_options server = server_of(&p), client = client_of(&p);
    struct talk t;
    begin(&t, &server, &client, "localhost");
    t.server.status = tls_session_receive(t.server.session,
                                          bytes_of("GET / HTTP/1.1\r\n\r\n"),
                                          &t.server.said, &t.server.fault);
    expect_words(&t.server, ST_INVALID, "does the client use http://");
    t.client.status =
        tls_session_receive(t.client.session, bytes_of("HTTP/1.1 400 Bad"),
                            &t.client.said, &t.client.fault);
    expect_words(&t.client, ST_INVALID, "does it serve http://");
    EXPECT_INT(tls_session_failure(t.client.session).cause, TLS_CAUSE_NONE);
    end(&t);
}

static void replace(const struct pair *with, const struct pair *old,
                    bool with_key)
{
    EXPECT_INT(unlink(old->cert), 0);
    EXPECT_INT(link(with->cert, old->cert), 0);
    if (with_key) {
        EXPECT_INT(unlink(old->key), 0);
        EXPECT_INT(link(with->key, old->key), 0);
    }
}

/* The name selects a user, so only the exact name "root" may count as root. */
TEST(tls, a_name_that_is_no_text_is_none)
{
    static const struct {
        const char *names[2];
        int sizes[2];
        const char *wanted;
    } rows[] = {
        {{"alice", NULL}, {5, 0}, "alice"},
        {{"root\0.example", NULL}, {13, 0}, ""},
        {{"root", "alice"}, {4, 5}, "alice"},
        {{"much too long", NULL}, {13, 0}, ""},
        {{NULL, NULL}, {0, 0}, ""},
    };
    for (size_t i = 0; i < count_of(rows); i++) {
        X509 *cert = X509_new();
        char name[12];
        for (size_t j = 0; j < 2 && rows[i].names[j] != NULL; j++) {
            must(X509_NAME_add_entry_by_NID(
                     X509_get_subject_name(cert), NID_commonName,
                     V_ASN1_UTF8STRING, (const unsigned char *)rows[i].names[j],
                     rows[i].sizes[j], -1, 0) == 1);
        }
        tls_name_of(cert, name, sizeof name);
        EXPECT_TEXT(name, rows[i].wanted);
        X509_free(cert);
    }
}

/* A resumed session skips verification, so resumption must end when the files
 * change. */
TEST(tls, sessions_are_taken_up_again_while_the_files_stay)
{
    const struct pair p = own("server", "localhost", 1);
    const struct pair first = own("one", "a.example", 1);
    const struct pair now = own("other", "a.example", 1);
    struct tls_options server = server_of(&p), client = client_of(&p);
    server.verify = server.takes_names = true;
    server.ca_file = first.cert;
    client.cert_file = first.cert;
    client.key_file = first.key;
    struct talk t;
    begin(&t, &server, &client, "localhost");
    shake(&t);
    EXPECT(!tls_session_was_resumed(t.client.session));
    static const bool wanted[] = {true, true, false};
    for (size_t i = 0; i < count_of(wanted); i++) {
        if (!wanted[i]) {
            /* The client's CA is no longer trusted. */
            replace(&now, &first, false);
        }
        tls_session_free(t.server.session);
        tls_session_free(t.client.session);
        t.server.session = tls_session_new(t.tls[0], "");
        t.client.session = tls_session_new(t.tls[1], "localhost");
        shake(&t);
        EXPECT_INT(tls_session_was_resumed(t.client.session), wanted[i]);
        EXPECT_INT(tls_session_is_open(t.server.session), wanted[i]);
    }
    expect_words(&t.server, ST_DENIED, "not signed by a CA");
    end(&t);
}

static void note_files(void *arg, bool are_good, const char *text)
{
    char *notes = arg;
    (void)text;
    notes[strlen(notes)] = are_good ? '+' : '-';
}

TEST(tls, changed_files_count_for_new_sessions)
{
    const struct pair first = own("first", "localhost", 1);
    const struct pair second = own("second", "localhost", 1);
    const struct pair now = own("now", "localhost", 1);
    replace(&first, &now, true);
    char notes[10] = "";
    struct tls_options server = server_of(&now);
    struct tls_options client = client_of(&first);
    server.on_files = note_files;
    server.arg = notes;
    struct talk t;
    begin(&t, &server, &client, "localhost");
    shake(&t);

    replace(&second, &now, false); /* the key file is still the first one's */
    tls_session_free(tls_session_new(t.tls[0], ""));
    EXPECT_TEXT(notes, "-");
    replace(&second, &now, true);
    struct tls *newer =
        made(&(struct tls_options){.ca_file = second.cert, .verify = true});
    struct talk u = {.step = SIZE_MAX};
    u.server.session = tls_session_new(t.tls[0], "");
    u.client.session = tls_session_new(newer, "localhost");
    EXPECT_TEXT(notes, "-+");
    shake(&u);
    EXPECT(tls_session_is_open(u.client.session));
    u.tls[1] = newer;

    /* Established sessions continue. */
    EXPECT(carry(&t, &t.client, &t.server, "still here"));
    EXPECT_BYTES(buf_bytes(&t.server.said), bytes_of("still here"));
    end(&u);
    end(&t);
}

TEST(tls, a_key_of_another_type_is_refused_and_the_previous_pair_stays)
{
    EVP_PKEY *const keys[] = {EVP_RSA_gen(2048), EVP_EC_gen("P-384"),
                              EVP_PKEY_Q_keygen(NULL, NULL, "ED25519"),
                              EVP_PKEY_Q_keygen(NULL, NULL, "ED448"),
                              EVP_PKEY_Q_keygen(NULL, NULL, "X25519")};
    for (size_t i = 0; i < 2 * count_of(keys); i++) {
        char name[32];
        (void)snprintf(name, sizeof name, "type-%zu", i);
        const struct pair p = own(name, "localhost", 1);
        struct tls_options o = server_of(&p);
        o.is_server = i % 2 == 0;
        struct tls *t = made(&o);
        const struct tls_context *before = t->context;
        FILE *file = fopen(p.key, "we");
        must(file != NULL);
        EXPECT(
            PEM_write_PrivateKey(file, keys[i / 2], NULL, NULL, 0, NULL, NULL));
        EXPECT_INT(fclose(file), 0);
        tls_session_free(tls_session_new(t, "localhost"));
        EXPECT(t->context == before);
        tls_free(t);
        struct fault fault;
        EXPECT_INT(tls_new(&o, &t, &fault), ST_INVALID);
        EXPECT(strstr(fault.text, p.key) != NULL);
    }
    for (size_t i = 0; i < count_of(keys); i++) {
        EVP_PKEY_free(keys[i]);
    }
}

TEST(tls, files_that_are_no_good_are_named)
{
    const struct pair p = own("server", "localhost", 1);
    const struct pair other = own("good", "a.example", 1);
    const struct {
        const char *cert, *key, *ca, *ciphers, *words;
    } rows[] = {
        {"/nowhere/a.crt", p.key, "", "",
         "cannot read the certificate '/nowhere/a.crt': No such file"},
        {p.key, p.key, "", "", "is not a valid certificate"},
        {p.cert, p.cert, "", "",
         "is not a valid private key: PEM block 1 (CERTIFICATE)"},
        {p.cert, other.key, "", "", "does not match the certificate"},
        {p.cert, p.key, p.key, "", "is not a valid CA bundle"},
        {p.cert, p.key, "", "TLS_GOOD", "unknown cipher suite 'TLS_GOOD'"},
    };
    for (size_t i = 0; i < count_of(rows); i++) {
        const struct tls_options o = {.is_server = true,
                                      .verify = true,
                                      .cert_file = rows[i].cert,
                                      .key_file = rows[i].key,
                                      .ca_file = rows[i].ca,
                                      .ciphers = rows[i].ciphers};
        struct tls *t;
        struct fault fault;
        EXPECT(tls_new(&o, &t, &fault) != ST_OK);
        if (strstr(fault.text, rows[i].words) == NULL) {
            fail_msg("'%s' does not say '%s'", fault.text, rows[i].words);
        }
    }
}

/* A disk that is full at the first start, and not at the next. */
TEST(tls, half_a_certificate_of_our_own_is_made_anew)
{
    struct pair p;
    struct rlimit before;
    struct fault fault;
    const char *directory = test_directory();
    (void)snprintf(p.cert, sizeof p.cert, "%s/crt", directory);
    (void)snprintf(p.key, sizeof p.key, "%s/key", directory);
    must(getrlimit(RLIMIT_FSIZE, &before) == 0);
    const struct rlimit small = {400, before.rlim_max};
    void (*const handler)(int) = signal(SIGXFSZ, SIG_IGN);
    must(setrlimit(RLIMIT_FSIZE, &small) == 0);
    const enum status st =
        tls_make_self_signed(p.cert, p.key, "localhost", 1, &fault);
    must(setrlimit(RLIMIT_FSIZE, &before) == 0);
    (void)signal(SIGXFSZ, handler);
    EXPECT(st != ST_OK);
    EXPECT_INT(access(p.key, F_OK), 0); /* it is shorter */
    EXPECT_INT(tls_make_self_signed(p.cert, p.key, "localhost", 1, &fault),
               ST_OK);
    const struct tls_options server = server_of(&p);
    tls_free(made(&server));
}

TEST(tls, versions_and_ciphers_are_those_asked_for)
{
    const struct pair p = own("server", "localhost", 1);
    struct tls_options server = server_of(&p), client = client_of(&p);
    server.version_max = TLS_1_2;
    client.version_min = TLS_1_3;
    struct talk t;
    begin(&t, &server, &client, "localhost");
    shake(&t);
    expect_words(&t.server, ST_INVALID, "unsupported protocol");
    expect_words(&t.client, ST_INVALID, "protocol version");
    end(&t);
    client.version_min = TLS_ANY;
    server.ciphers = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384";
    client.ciphers = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
    begin(&t, &server, &client, "localhost");
    shake(&t);
    expect_words(&t.server, ST_INVALID, "no shared cipher");
    end(&t);
    client.ciphers = "TLS_AES_128_GCM_SHA256,"
                     "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384";
    begin(&t, &server, &client, "localhost");
    shake(&t);
    EXPECT(tls_session_is_open(t.client.session));
    end(&t);
    server.ciphers = "TLS_AES_128_GCM_SHA256"; /* allows none of TLS 1.2 */
    server.version_max = TLS_ANY;
    client.version_max = TLS_1_2;
    begin(&t, &server, &client, "localhost");
    shake(&t);
    EXPECT(!tls_session_is_open(t.client.session));
    end(&t);
}

/* A cipher may be named any number of times. */
TEST(tls, a_long_list_of_ciphers_is_one)
{
    const struct pair p = own("server", "localhost", 1);
    struct tls_options server = server_of(&p);
    const struct tls_options client = client_of(&p);
    struct talk t;
    struct buf list = {0};
    for (int i = 0; i < 200; i++) {
        buf_append(&list, bytes_of("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,"));
    }
    buf_append_byte(&list, '\0');
    server.ciphers = (const char *)list.data;
    begin(&t, &server, &client, "localhost");
    shake(&t);
    EXPECT(tls_session_is_open(t.client.session));
    buf_fini(&list);
    end(&t);
}
