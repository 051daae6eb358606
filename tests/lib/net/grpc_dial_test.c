/* Connections that are silent for a while, over loopback. */

#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/base/must.h"
#include "lib/net/grpc/grpc.h"
#include "lib/net/grpc/grpc_dial.h"
#include "tests/support/test.h"

#define MS INT64_C(1000000)

struct world {
    struct loop *loop;
    struct grpc_dialer *dialer;
    struct grpc_conn *conn;
    struct grpc_client_call call;
    struct loop_timer *timer;
    bool down;
};

static void no_message(struct grpc_client_call *call, struct bytes message)
{
    (void)call;
    (void)message;
}

static void no_end(struct grpc_client_call *call,
                   const struct grpc_outcome *how)
{
    (void)call;
    (void)how;
}

static void came_up(void *arg)
{
    struct world *w = arg;
    w->call =
        (struct grpc_client_call){.on_message = no_message, .on_end = no_end};
    grpc_client_start(grpc_conn_client(w->conn), &w->call, "/a/b", 0, NULL, 0);
}

static void went_down(void *arg, const char *why)
{
    struct world *w = arg;
    (void)why;
    w->down = true;
    loop_stop(w->loop);
}

static void time_is_up(void *arg)
{
    struct world *w = arg;
    loop_stop(w->loop);
}

static void world_begin(struct world *w)
{
    struct fault fault;
    const struct loop_options options = {0};
    *w = (struct world){.down = false};
    must(loop_new(&options, &w->loop, &fault) == ST_OK);
    w->dialer = grpc_dialer_new(w->loop);
    w->timer = loop_timer_new(w->loop, time_is_up, w);
}

/* The connection pings after 10 ms and waits 50 ms for the response. The test
 * observes it for 400 ms. */
static void stay_silent(struct world *w, const char *address)
{
    struct fault fault;
    const struct grpc_conn_options options = {.address = address,
                                              .keepalive_ms = 10,
                                              .keepalive_timeout_ms = 50,
                                              .on_up = came_up,
                                              .on_down = went_down,
                                              .arg = w};
    must(grpc_conn_open(w->dialer, &options, &w->conn, &fault) == ST_OK);
    loop_timer_at(w->timer, loop_now_ns() + 400 * MS);
    loop_run(w->loop);
    grpc_conn_close(w->conn);
}

static void world_end(struct world *w)
{
    grpc_dialer_free(w->dialer);
    loop_timer_free(w->timer);
    loop_free(w->loop);
}

static void ignore(struct grpc_call *c, struct bytes message)
{
    (void)c;
    (void)message;
}

static const struct grpc_handler silent = {.on_message = ignore};

static const struct grpc_handler *begin(void *arg, struct grpc_call *c)
{
    (void)arg;
    (void)c;
    return &silent;
}

/* Otherwise a client that waits for rare events (a watch, a lock) would lose
 * its connection. */
TEST(grpc_dial, who_answers_pings_may_say_nothing_else)
{
    struct world w;
    struct fault fault;
    struct grpc_limits limits;
    char directory[] = "/tmp/grpc-dial-XXXXXX", address[64];
    const struct grpc_method method = {"/a/b", true, true, begin, NULL, 0};
    const struct grpc_http http = {.on_request = NULL};
    uint16_t port;
    world_begin(&w);
    grpc_limits_default(&limits);
    limits.ping_interval_min_ms = 0;
    struct grpc_server *server =
        grpc_server_new(w.loop, &limits, &method, 1, &http);
    must(grpc_server_listen(server, "127.0.0.1:0", NULL, &port, &fault) ==
         ST_OK);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", (unsigned)port);
    stay_silent(&w, address);
    EXPECT(!w.down);
    must(mkdtemp(directory) != NULL);
    (void)snprintf(address, sizeof address, "unix:%s/s", directory);
    must(grpc_server_listen(server, address, NULL, &port, &fault) == ST_OK);
    stay_silent(&w, address);
    EXPECT(!w.down);
    grpc_server_free(server);
    stay_silent(&w, address);
    EXPECT(w.down); /* nobody listens there any more */
    (void)unlink(address + strlen("unix:"));
    must(rmdir(directory) == 0);
    world_end(&w);
}

TEST(grpc_dial, who_answers_no_ping_is_given_up)
{
    struct world w;
    struct sockaddr_in at = {.sin_family = AF_INET,
                             .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof at;
    char address[64];
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    must(bind(fd, (const struct sockaddr *)&at, sizeof at) == 0);
    must(listen(fd, 1) == 0);
    must(getsockname(fd, (struct sockaddr *)&at, &size) == 0);
    world_begin(&w);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u",
                   (unsigned)ntohs(at.sin_port));
    stay_silent(&w, address);
    EXPECT(w.down);
    world_end(&w);
    must(close(fd) == 0);
}
