#include "lib/net/local_peer.h"

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/tcp.h>
#include <string.h>
#include <unistd.h>

#include "lib/net/peer/peer_address.h"

static void describe(const union peer_socket_address *a, uint32_t ret_host[4],
                     uint16_t *ret_port)
{
    if (a->any.sa_family == AF_INET) {
        ret_host[0] = a->v4.sin_addr.s_addr;
        *ret_port = a->v4.sin_port;
    } else {
        memcpy(ret_host, &a->v6.sin6_addr, sizeof a->v6.sin6_addr);
        *ret_port = a->v6.sin6_port;
    }
}

/* Asks the kernel for the owner of the client's socket (sock_diag(7)). */
static bool find_owner(const union peer_socket_address *client,
                       const union peer_socket_address *server, uid_t *ret)
{
    struct {
        struct nlmsghdr header;
        struct inet_diag_req_v2 body;
    } request = {
        .header = {.nlmsg_len = sizeof request,
                   .nlmsg_type = SOCK_DIAG_BY_FAMILY,
                   .nlmsg_flags = NLM_F_REQUEST},
        .body = {.sdiag_family = (uint8_t)client->any.sa_family,
                 .sdiag_protocol = IPPROTO_TCP,
                 .id.idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}}};
    struct {
        struct nlmsghdr header;
        struct inet_diag_msg body;
    } response;
    struct inet_diag_sockid *id = &request.body.id;
    describe(client, id->idiag_src, &id->idiag_sport);
    describe(server, id->idiag_dst, &id->idiag_dport);
    if (memcmp(id->idiag_src, id->idiag_dst, sizeof id->idiag_src) != 0) {
        return false;
    }
    const int fd = socket(AF_NETLINK, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC,
                          NETLINK_SOCK_DIAG);
    if (fd < 0) {
        return false;
    }
    /* A socket that its process has closed is reported as root's, and has no
     * inode. One that is only shut down for writing still has its owner. For a
     * socket that is gone, the kernel may describe a listener on its port. */
    const bool found =
        send(fd, &request, sizeof request, 0) == sizeof request &&
        recv(fd, &response, sizeof response, 0) == sizeof response &&
        response.header.nlmsg_type == SOCK_DIAG_BY_FAMILY &&
        response.body.idiag_state != TCP_LISTEN &&
        response.body.idiag_inode != 0;
    (void)close(fd);
    if (found) {
        *ret = response.body.idiag_uid;
    }
    return found;
}

bool local_peer_is_root(int fd)
{
    union peer_socket_address client = {0}, server = {0};
    struct ucred peer;
    socklen_t sizes[] = {sizeof client, sizeof server, sizeof peer};
    if (getpeername(fd, &client.any, &sizes[0]) != 0 ||
        getsockname(fd, &server.any, &sizes[1]) != 0) {
        return false;
    }
    const bool found =
        server.any.sa_family == AF_UNIX
            ? getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &sizes[2]) == 0
            : find_owner(&client, &server, &peer.uid);
    return found && (peer.uid == 0 || peer.uid == geteuid());
}
