/* Logging in to a member that is slow to check a password. */

#include <netinet/in.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "fake.h"
#include "rig.h"

static struct rig rig;
static struct fake fake;
static struct loop_timer *check;
static int64_t check_ms;
static unsigned logins;
static const struct client_options as_user = {.user = "u", .password = "p"};

static void end_check(void *arg)
{
    struct fake *f = arg;
    struct grpc_call *c = f->held;
    f->held = NULL;
    if (c != NULL) {
        fake_reply(f, c, BYTES_NONE);
    }
}

static void check_slowly(struct fake *f, struct grpc_call *c,
                         struct bytes message)
{
    logins++;
    fake_hold(f, c, message);
    loop_timer_at(check, loop_now_ns() + check_ms * 1000000);
}

static void begin(int64_t ms)
{
    const char *endpoint = fake.address;
    rig_begin(&rig);
    fake_begin(&fake, rig.loop);
    fake.on_login = check_slowly;
    check = loop_timer_new(rig.loop, end_check, &fake);
    check_ms = ms;
    logins = 0;
    rig_connect(&rig, &endpoint, 1, &as_user);
}

static void end(void)
{
    rig_disconnect(&rig);
    loop_timer_free(check);
    fake_end(&fake);
    rig_end(&rig);
}

static void wait_for_connection(unsigned number)
{
    for (int i = 0; i < 60 && rig.ups < number; i++) {
        rig_for_ms(&rig, 1000);
    }
    EXPECT_INT(rig.ups, number);
}

TEST(login, each_attempt_gets_twice_the_time)
{
    begin(8000);
    wait_for_connection(1);
    EXPECT_INT(logins, 3);
    end();
}

/* A client logs in again whenever its token expires. */
TEST(login, a_slow_check_costs_no_further_attempt_the_next_time)
{
    begin(3500);
    wait_for_connection(1);
    logins = 0;
    EXPECT(client_reconnect(rig.client));
    wait_for_connection(2);
    EXPECT_INT(logins, 1);
    end();
}

TEST(login, a_quick_check_restores_the_short_limit)
{
    begin(8000);
    wait_for_connection(1);
    check_ms = 0;
    EXPECT(client_reconnect(rig.client));
    wait_for_connection(2);
    check_ms = 3600 * 1000;
    logins = 0;
    EXPECT(client_reconnect(rig.client));
    rig_for_ms(&rig, 5500);
    EXPECT_INT(logins, 2);
    end();
}

static void refuse(struct fake *f, struct grpc_call *c, struct bytes message)
{
    (void)f;
    (void)message;
    grpc_finish(c, GRPC_UNAVAILABLE, "etcdserver: no leader");
}

/* Otherwise a member that stalls after an outage would keep the client for the
 * longest limit. */
TEST(login, a_quick_failure_does_not_raise_the_limit)
{
    begin(3600 * 1000);
    fake.on_login = refuse;
    while (rig.downs < 4) {
        rig_for_ms(&rig, 100);
    }
    fake.on_login = check_slowly;
    rig_for_ms(&rig, 8000);
    EXPECT_INT(logins, 2);
    end();
}

/* Returns a socket like that of a member that hangs: the kernel accepts
 * connections for it. */
static int listen_silently(char address[32])
{
    struct sockaddr_in at = {.sin_family = AF_INET,
                             .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof at;
    const int fd =
        socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    EXPECT_INT(bind(fd, (struct sockaddr *)&at, size), 0);
    EXPECT_INT(listen(fd, 16), 0);
    EXPECT_INT(getsockname(fd, (struct sockaddr *)&at, &size), 0);
    (void)snprintf(address, 32, "127.0.0.1:%u", ntohs(at.sin_port));
    return fd;
}

/* No scouts replace the last endpoint of a round, so a longer limit would delay
 * the next round. */
TEST(login, a_member_that_sends_nothing_gets_no_more_time)
{
    char address[32];
    const char *endpoint = address;
    const int fd = listen_silently(address);
    rig_begin(&rig);
    rig_connect(&rig, &endpoint, 1, &as_user);
    rig_for_ms(&rig, 20000);
    EXPECT(rig.downs >= 4);
    rig_disconnect(&rig);
    rig_end(&rig);
    (void)close(fd);
}

TEST(login, a_member_that_ignores_the_timeout_is_left)
{
    static const uint8_t empty_settings[9] = {0, 0, 0, 4};
    char address[32];
    const char *endpoint = address;
    const int fd = listen_silently(address);
    int conn = -1;
    rig_begin(&rig);
    rig_connect(&rig, &endpoint, 1, &as_user);
    for (int i = 0; i < 1000 && conn < 0; i++) {
        rig_for_ms(&rig, 100);
        conn = accept4(fd, NULL, NULL, SOCK_CLOEXEC);
    }
    EXPECT_INT(write(conn, empty_settings, sizeof empty_settings),
               sizeof empty_settings);
    rig_for_ms(&rig, 4000);
    EXPECT(rig.downs >= 1);
    rig_disconnect(&rig);
    rig_end(&rig);
    (void)close(conn);
    (void)close(fd);
}

/* On a scout's connection, the settings were exchanged before the login. */
TEST(login, a_member_that_a_scout_has_found_gets_more_time)
{
    char silent[32];
    const int fd = listen_silently(silent);
    const char *endpoints[] = {silent, fake.address, silent};
    for (size_t first = 0; first < 2; first++) {
        begin(3500);
        rig_disconnect(&rig);
        rig_connect(&rig, &endpoints[first], 2, &as_user);
        wait_for_connection(1);
        end();
    }
    (void)close(fd);
}
