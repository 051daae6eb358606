/* The wildcard addresses, as Go's net.Listen() has them.  socket() is wrapped
 * for a kernel without IPv6. */

#include "lib/net/listener.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "tests/support/test.h"

static bool lacks_ipv6;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl*): the linker's names */
int __real_socket(int family, int type, int protocol);
int __wrap_socket(int family, int type, int protocol);
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl*) */
int __wrap_socket(int family, int type, int protocol)
{
    if (lacks_ipv6 && family == AF_INET6) {
        errno = EAFNOSUPPORT;
        return -1;
    }
    return __real_socket(family, type, protocol);
}

struct world {
    struct loop *loop;
    struct list listeners;
    uint16_t port; /* of the first listener, for all */
    char from[PEER_ADDRESS_TEXT_SIZE];
};

static void accepted(void *arg, int fd, struct tls *tls)
{
    struct world *w = arg;
    union peer_socket_address from;
    socklen_t size = sizeof from;
    (void)tls;
    must(getpeername(fd, &from.any, &size) == 0);
    peer_address_text(&from.any, w->from);
    *strrchr(w->from, ':') = '\0';
    (void)close(fd);
    loop_stop(w->loop);
}

static union peer_socket_address address_of(const char *host, uint16_t port)
{
    char text[64];
    struct peer_address address;
    union peer_socket_address at;
    (void)snprintf(text, sizeof text, "%s:%u", host, port);
    must(peer_address_parse(text, &address, NULL) == ST_OK);
    must(peer_address_is_numeric(&address, &at));
    return at;
}

static int listen_at(struct world *w, const char *host)
{
    const struct listener_options o = {
        .at = address_of(host, w->port), .on_accept = accepted, .arg = w};
    return listener_open(w->loop, &o, &w->listeners, &w->port);
}

/* The client's address as the listener names it. */
static const char *connect_to(struct world *w, const char *host)
{
    const union peer_socket_address at = address_of(host, w->port);
    const int fd = socket(at.any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    const bool is_refused = connect(fd, &at.any, peer_address_size(&at)) != 0;
    if (!is_refused) {
        loop_run(w->loop);
    }
    (void)close(fd);
    return is_refused ? "refused" : w->from;
}

static void begin(struct world *w)
{
    *w = (struct world){.port = 0};
    must(loop_new(&(struct loop_options){0}, &w->loop, NULL) == ST_OK);
    list_init(&w->listeners);
}

static void end(struct world *w)
{
    listeners_close(&w->listeners);
    loop_free(w->loop);
}

static bool machine_has_ipv6(void)
{
    struct world w;
    begin(&w);
    const bool has = listen_at(&w, "[::1]") == 0;
    end(&w);
    return has;
}

static const char *const wildcards[] = {"0.0.0.0", "[::]"};

TEST(listener, a_wildcard_accepts_both_families)
{
    const char *over_ipv6 = machine_has_ipv6() ? "[::1]" : "refused";
    for (size_t i = 0; i < count_of(wildcards); i++) {
        struct world w;
        begin(&w);
        EXPECT_INT(listen_at(&w, wildcards[i]), 0);
        EXPECT_TEXT(connect_to(&w, "127.0.0.1"), "127.0.0.1");
        EXPECT_TEXT(connect_to(&w, "[::1]"), over_ipv6);
        EXPECT_INT(listen_at(&w, "127.0.0.1"), EADDRINUSE);
        EXPECT_INT(listen_at(&w, wildcards[1 - i]), EADDRINUSE);
        end(&w);
    }
}

TEST(listener, a_wildcard_is_ipv4_without_ipv6)
{
    lacks_ipv6 = true;
    for (size_t i = 0; i < count_of(wildcards); i++) {
        struct world w;
        begin(&w);
        EXPECT_INT(listen_at(&w, wildcards[i]), 0);
        EXPECT_TEXT(connect_to(&w, "127.0.0.1"), "127.0.0.1");
        EXPECT_INT(listen_at(&w, "[::1]"), EAFNOSUPPORT);
        end(&w);
    }
    lacks_ipv6 = false;
}

/* keelfs 0.2.0 took these settings. */
TEST(listener, an_ipv6_address_may_have_the_port_of_the_ipv4_wildcard)
{
    static const char *const hosts[] = {"0.0.0.0", "[::1]"};
    for (size_t i = 0; i < count_of(hosts) && machine_has_ipv6(); i++) {
        struct world w;
        begin(&w);
        EXPECT_INT(listen_at(&w, hosts[i]), 0);
        EXPECT_INT(listen_at(&w, hosts[1 - i]), 0);
        EXPECT_TEXT(connect_to(&w, "127.0.0.1"), "127.0.0.1");
        EXPECT_TEXT(connect_to(&w, "[::1]"), "[::1]");
        end(&w);
    }
}
