#include "lib/net/lookup.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <time.h>

#include "lib/base/must.h"
#include "lib/net/interfaces.h"

struct lookup {
    atomic_int references; /* one for the owner and one for the thread */
    struct peer_address address;
    union peer_socket_address preferred; /* AF_UNSPEC: none */
    sem_t ended; /* posted after the fields below are set */
    enum status status;
    union peer_socket_address found;
    struct fault why;
};

static bool has_preferred(const struct lookup *l)
{
    struct addrinfo *list = NULL;
    bool has = false;
    if (l->preferred.any.sa_family == AF_UNSPEC ||
        getaddrinfo(l->address.host, l->address.port, &peer_lookup_hints,
                    &list) != 0) {
        return false;
    }
    for (const struct addrinfo *i = list; i != NULL; i = i->ai_next) {
        has |= i->ai_addrlen == peer_address_size(&l->preferred) &&
               memcmp(i->ai_addr, &l->preferred, i->ai_addrlen) == 0;
    }
    freeaddrinfo(list);
    return has;
}

static void *look_up(void *arg)
{
    struct lookup *l = arg;
    struct loop *loop = NULL;
    if (has_preferred(l)) {
        l->found = l->preferred;
        l->status = ST_OK;
    } else {
        l->status = loop_new(&(struct loop_options){0}, &loop, &l->why);
    }
    if (loop != NULL) {
        l->status = peer_address_lookup(loop, &l->address, &l->found, &l->why);
    }
    loop_free(loop);
    must(sem_post(&l->ended) == 0);
    lookup_free(l);
    return NULL;
}

struct lookup *lookup_start(const struct peer_address *address,
                            const union peer_socket_address *preferred)
{
    struct lookup *l = xcalloc(1, sizeof *l);
    sigset_t all, before;
    pthread_t thread;
    l->address = *address;
    if (preferred != NULL) {
        l->preferred = *preferred;
    }
    atomic_init(&l->references, 2);
    must(sem_init(&l->ended, 0, 0) == 0);
    (void)sigfillset(&all);
    must(pthread_sigmask(SIG_SETMASK, &all, &before) == 0);
    const int error = pthread_create(&thread, NULL, look_up, l);
    must(pthread_sigmask(SIG_SETMASK, &before, NULL) == 0);
    if (error == 0) {
        must(pthread_detach(thread) == 0);
    } else {
        l->status = fault_sys(&l->why, error, "cannot start a thread");
        l->references = 1;
        must(sem_post(&l->ended) == 0);
    }
    return l;
}

bool lookup_wait(struct lookup *l, int64_t wait_ms)
{
    const int64_t until_ns = loop_now_ns() + wait_ms * 1000000;
    const struct timespec until = {until_ns / 1000000000,
                                   until_ns % 1000000000};
    int result;
    do {
        result = wait_ms == 0
                     ? sem_trywait(&l->ended)
                     : sem_clockwait(&l->ended, CLOCK_MONOTONIC, &until);
    } while (result != 0 && errno == EINTR);
    return result == 0;
}

enum status lookup_result(const struct lookup *l,
                          union peer_socket_address *ret, struct fault *reterr)
{
    if (l->status != ST_OK) {
        return fault_set(reterr, l->status, "%s", l->why.text);
    }
    *ret = l->found;
    return ST_OK;
}

void lookup_free(struct lookup *l)
{
    if (l != NULL && atomic_fetch_sub(&l->references, 1) == 1) {
        must(sem_destroy(&l->ended) == 0);
        free(l);
    }
}

enum status lookup_now(const struct peer_address *address, int64_t wait_ms,
                       union peer_socket_address *ret, struct fault *reterr)
{
    if (peer_address_is_numeric(address, ret)) {
        return ST_OK;
    }
    struct lookup *l = lookup_start(address, NULL);
    const enum status st =
        lookup_wait(l, wait_ms)
            ? lookup_result(l, ret, reterr)
            : fault_set(
                  reterr, ST_TIMEOUT,
                  "cannot resolve '%s': the name server has not responded",
                  address->host);
    lookup_free(l);
    return st;
}

void lookup_write_ip(const union peer_socket_address *at, char ret[NI_MAXHOST])
{
    if (at->any.sa_family == AF_UNIX ||
        getnameinfo(&at->any, peer_address_size(at), ret, NI_MAXHOST, NULL, 0,
                    NI_NUMERICHOST) != 0) {
        ret[0] = '\0';
    }
}

bool lookup_is_placeholder(const char *host,
                           const union peer_socket_address *at)
{
    char ip[NI_MAXHOST];
    lookup_write_ip(at, ip);
    return strcmp(ip, DEBIAN_OWN_ADDRESS) == 0 && strcmp(host, ip) != 0;
}
