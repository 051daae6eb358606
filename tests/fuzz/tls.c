/* The first, unauthenticated bytes of a TLS handshake, at a server that
 * requires certificates and at a client. */

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "lib/base/must.h"
#include "lib/net/tls/tls.h"
#include "tests/fuzz/fuzz.h"

static struct tls *sides[2]; /* the client, the server */

static void make_sides(void)
{
    char cert[256], key[256];
    struct fault fault;
    char directory[] = "/tmp/keelfs-fuzz-XXXXXX";
    must(mkdtemp(directory) != NULL);
    (void)snprintf(cert, sizeof cert, "%s/crt", directory);
    (void)snprintf(key, sizeof key, "%s/key", directory);
    must(tls_make_self_signed(cert, key, "localhost", 1, &fault) == ST_OK);
    struct tls_options o = {.cert_file = cert,
                            .key_file = key,
                            .ca_file = cert,
                            .verify = true,
                            .http = true};
    must(tls_new(&o, &sides[0], &fault) == ST_OK);
    o.is_server = true;
    must(tls_new(&o, &sides[1], &fault) == ST_OK);
    /* Both sides keep the certificates that they have loaded. */
    must(unlink(cert) == 0);
    must(unlink(key) == 0);
    must(rmdir(directory) == 0);
}

/* The first byte selects the receiving side and the size of each read. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz_input in = {{data, size}};
    if (sides[0] == NULL) {
        make_sides();
    }
    const uint8_t how = fuzz_byte(&in);
    struct tls_session *s = tls_session_new(sides[how & 1], "localhost");
    struct buf said = {0}, sent = {0};
    struct fault fault;
    enum status st = ST_OK;
    while (st == ST_OK && in.left.size > 0) {
        const size_t step = how < 128 ? in.left.size : 1 + (size_t)how % 61;
        st = tls_session_receive(s, fuzz_bytes(&in, step), &said, &fault);
        tls_session_send(s, BYTES_NONE, &sent);
    }
    must(said.size == 0); /* no peer was authenticated */
    must(!tls_session_is_open(s));
    tls_session_free(s);
    buf_fini(&said);
    buf_fini(&sent);
    return 0;
}

/* The seeds are the first messages of each side. */
bool fuzz_seed(size_t n, struct buf *to)
{
    if (n >= 4) {
        return false;
    }
    if (sides[0] == NULL) {
        make_sides();
    }
    struct tls_session *client = tls_session_new(sides[0], "localhost");
    struct tls_session *server = tls_session_new(sides[1], "");
    struct buf hello = {0}, unused = {0};
    struct fault fault;
    tls_session_send(client, BYTES_NONE, &hello);
    buf_append_byte(to, (uint8_t)((n < 2 ? 1 : 0) + (n % 2 == 1 ? 150 : 0)));
    if (n < 2) {
        buf_append(to, buf_bytes(&hello));
    } else {
        must(tls_session_receive(server, buf_bytes(&hello), &unused, &fault) ==
             ST_OK);
        tls_session_send(server, BYTES_NONE, to);
    }
    tls_session_free(client);
    tls_session_free(server);
    buf_fini(&hello);
    buf_fini(&unused);
    return true;
}
