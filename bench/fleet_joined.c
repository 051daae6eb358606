/* Simulated joined machines for bench/joined. Each runs the code of `keelfs
 * mount --pki-dir` without FUSE: its own TLS connection with beats and pulses,
 * a mirror of all keys, and the threads for renewals and heartbeats.
 *
 *   bench-fleet-joined KEY DIAL-US PKI-DIRECTORY...
 *
 * The machines start one after another. Each reads KEY linearizably when it has
 * started, and after each event. When all have read the same value, the program
 * prints it. It runs until it is killed, or a machine is refused as a copy.
 *
 * Real machines each have a CPU for their handshakes. Thousands on one core
 * would spend it all on attempts that they are then too slow to complete. So
 * once all have started, the process opens one client connection in DIAL-US
 * microseconds on average, and the other attempts fail as if they were refused.
 * Likewise, all processes with the same $KEELFS_ROOT take turns to renew.
 */

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "client/address_book.h"
#include "client/mirror/mirror.h"
#include "cmd/local/cert_renewal.h"
#include "lib/base/file.h"
#include "lib/base/time_units.h"
#include "lib/pki/files.h"
#include "lib/pki/request.h"

#define REQUEST_MS     5000 /* a mount's default */
#define START_PAUSE_NS (SECOND_NS / 200)
#define REREAD_NS      (SECOND_NS / 10)
#define DIAL_BURST     6
#define RENEWALS_MAX   8           /* at the same time */
#define FIRST_SOURCE   0x7f010000U /* 127.1.0.0 */
#define SOURCES        0x10000U

struct machine {
    const char *dir;
    char *endpoints;
    struct address_book book;
    struct client *client;
    struct renewal *renewal;
    struct mirror *mirror;
    struct kv_watch watch;
    struct kv_range read;
    struct loop_timer *read_timer;
    int64_t event_revision, read_revision;
    bool is_loaded, is_reading;
};

static struct loop *loop;
static struct loop_timer *start_timer;
static struct bytes key;
static struct kv_keys all_keys;
static struct machine *machines;
static size_t count, started_count;
static int64_t newest_revision;
static size_t newest_count; /* the machines that have read that revision */
static int64_t dial_ns;

static bool may_dial(void)
{
    static int64_t charged_ns;
    const bool is_renewal = gettid() != getpid();
    if (is_renewal || started_count < count) {
        return true;
    }
    const int64_t now_ns = loop_now_ns();
    if (charged_ns - now_ns > DIAL_BURST * dial_ns) {
        return false;
    }
    charged_ns = (charged_ns > now_ns ? charged_ns : now_ns) + dial_ns;
    return true;
}

/* Replaces libc's function, to give each connection another source address.
 * Members limit the connections and requests of one address. */
int connect(int fd, __CONST_SOCKADDR_ARG to, socklen_t size)
{
    static _Atomic uint32_t serial;
    const int on = 1;
    const struct sockaddr_in source = {
        .sin_family = AF_INET,
        .sin_addr.s_addr = htonl(FIRST_SOURCE + serial++ % SOURCES)};
    if (!may_dial()) {
        errno = ECONNREFUSED;
        return -1;
    }
    if (to.__sockaddr__->sa_family == AF_INET) {
        must(setsockopt(fd, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &on,
                        sizeof on) == 0);
        must(bind(fd, (const struct sockaddr *)&source, sizeof source) == 0);
    }
    return (int)syscall(SYS_connect, fd, to.__sockaddr__, size);
}

/* The linker's --wrap=pki_ask prescribes these symbols. */
typeof(pki_ask) ask_now __asm__("__real_pki_ask");
typeof(pki_ask) ask_in_turn __asm__("__wrap_pki_ask");

enum status ask_in_turn(const char *address, struct pki_request *q,
                        struct buf *response, struct fault *reterr)
{
    char path[PATH_MAX];
    if (strcmp(q->operation, "renew") != 0) {
        return ask_now(address, q, response, reterr);
    }
    (void)snprintf(path, sizeof path, "%s/turn-%d", getenv("KEELFS_ROOT"),
                   gettid() / 2 % RENEWALS_MAX); /* two threads a machine */
    const int turn = open(path, O_RDONLY | O_CREAT | O_CLOEXEC, 0600);
    must(turn >= 0 && flock(turn, LOCK_EX) == 0);
    const enum status st = ask_now(address, q, response, reterr);
    (void)close(turn);
    return st;
}

static void check(enum status st, const struct fault *why)
{
    if (st != ST_OK) {
        (void)fprintf(stderr, "bench-fleet-joined: %s\n", why->text);
        exit(1);
    }
}

static void count_read(struct machine *m, const struct kv_item *item)
{
    if (item->mod_revision > newest_revision) {
        newest_revision = item->mod_revision;
        newest_count = 0;
    }
    const bool is_new = item->mod_revision > m->read_revision;
    m->read_revision = item->mod_revision;
    if (is_new && m->read_revision == newest_revision &&
        ++newest_count == count) {
        (void)printf("%.*s\n", (int)item->value.size,
                     (const char *)item->value.data);
    }
}

static void read_done(struct kv_call *call)
{
    struct machine *m = container_of(call, struct machine, read.call);
    const bool has_value =
        call->status == ST_OK && m->read.result.items_count == 1;
    m->is_reading = false;
    if (has_value) {
        count_read(m, &m->read.result.items[0]);
    }
    if (!has_value || m->read_revision < m->event_revision) {
        loop_timer_at(m->read_timer, loop_now_ns() + REREAD_NS);
    }
}

static void start_read(void *arg)
{
    struct machine *m = arg;
    if (!m->is_reading) {
        m->is_reading = true;
        m->read =
            (struct kv_range){.call = {.done = read_done, .any_revision = true},
                              .spec.keys.key = key};
        kv_range(mirror_kv(m->mirror), &m->read);
    }
}

static void on_events(struct kv_watch *watch, const struct kv_event *events,
                      size_t events_count, struct kv_header header)
{
    struct machine *m = container_of(watch, struct machine, watch);
    (void)header;
    for (size_t i = 0; i < events_count; i++) {
        if (bytes_equal(events[i].item.key, key)) {
            m->event_revision = events[i].item.mod_revision;
            start_read(m);
        }
    }
}

static void on_state(void *arg, enum status st)
{
    struct machine *m = arg;
    if (st != ST_OK || m->is_loaded) {
        return;
    }
    m->is_loaded = true;
    m->watch = (struct kv_watch){
        .keys = all_keys, .first = true, .on_events = on_events};
    kv_watch(mirror_kv(m->mirror), &m->watch);
    start_read(m);
    if (started_count < count) {
        loop_timer_at(start_timer, loop_now_ns() + START_PAUSE_NS);
    }
}

/* Like its namesake in cmd/mount/mount.c. */
static bool on_refused(void *arg, const char *why)
{
    const struct machine *m = arg;
    (void)why;
    if (client_reach(m->client, NULL) != CLIENT_REFUSED_CERTIFICATE ||
        renewal_is_denied(m->renewal)) {
        return true;
    }
    renewal_hurry(m->renewal);
    return false;
}

static void on_copy(void *arg)
{
    const struct machine *m = arg;
    (void)fprintf(stderr, "bench-fleet-joined: %s counts as a copy\n", m->dir);
    _exit(2);
}

static void start_client(struct machine *m)
{
    char cert[PATH_MAX], private_key[PATH_MAX], ca[PATH_MAX];
    const struct tls_options tls = {
        .cert_file = path_join(m->dir, PKI_CERT, cert),
        .key_file = path_join(m->dir, PKI_KEY, private_key),
        .ca_file = path_join(m->dir, PKI_TRUSTED, ca),
        .http = true,
        .verify = true};
    const char *endpoints[CLIENT_ENDPOINTS_MAX];
    struct client_options options = {.endpoints = endpoints,
                                     .book = &m->book,
                                     .request_ms = REQUEST_MS,
                                     .seed = (uint64_t)loop_now_ns(),
                                     .on_refused = on_refused,
                                     .arg = m};
    struct fault why;
    for (char *rest = m->endpoints; rest != NULL;) {
        must(options.endpoints_count < count_of(endpoints));
        endpoints[options.endpoints_count++] = strsep(&rest, ",");
    }
    m->book.given = "";
    m->book.trust = ADDRESS_TRUST_ALWAYS;
    (void)path_join(m->dir, PKI_ENDPOINTS, m->book.file);
    address_book_read(&m->book);
    check(tls_new(&tls, &options.tls, &why), &why);
    check(client_new(loop, &options, &m->client, &why), &why);
}

static void start_next(void *arg)
{
    struct machine *m = &machines[started_count++];
    (void)arg;
    start_client(m);
    m->renewal = renewal_start(m->dir, loop, m->client, on_copy, m);
    m->read_timer = loop_timer_new(loop, start_read, m);
    const struct mirror_options options = {.keys = &all_keys,
                                           .keys_count = 1,
                                           .client = m->client,
                                           .lease_root = all_keys.key,
                                           .request_ms = REQUEST_MS,
                                           .on_state = on_state,
                                           .arg = m};
    m->mirror = mirror_new(loop, client_kv(m->client), &options);
}

int main(int argc, char **argv)
{
    struct fault why;
    if (argc < 4 || getenv("KEELFS_ROOT") == NULL) {
        (void)fputs("usage: KEELFS_ROOT=DIR bench-fleet-joined KEY DIAL-US "
                    "PKI-DIRECTORY...\n",
                    stderr);
        return 2;
    }
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    key = bytes_of(argv[1]);
    dial_ns = 1000 * strtoll(argv[2], NULL, 10);
    all_keys = (struct kv_keys){bytes_of("/"), bytes_of("0")};
    count = (size_t)argc - 3;
    machines = xcalloc(count, sizeof *machines);
    /* This sets the start time of the process, so no thread may run yet. */
    for (size_t i = 0; i < count; i++) {
        machines[i].dir = argv[i + 3];
        machines[i].endpoints = renewal_prepare(machines[i].dir, false);
    }
    check(loop_new(&(struct loop_options){0}, &loop, &why), &why);
    start_timer = loop_timer_new(loop, start_next, NULL);
    start_next(NULL);
    loop_run(loop);
    return 0;
}
