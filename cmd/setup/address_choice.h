/* Chooses a member's addresses, for `init`, `join`, `move` and `restore`.
 * Failures end the process. */
#ifndef CMD_SETUP_ADDRESS_CHOICE_H
#define CMD_SETUP_ADDRESS_CHOICE_H

#include <netdb.h>

#include "cmd/flags/args.h"
#include "lib/base/buf.h"

#define ADDRESS_FLAGS(usual)                                                   \
    {"address", 0, CTL_TEXT, "",                                               \
     "<ADDRESS> Have other machines connect to this IP address or host name, " \
     "which may be a public one in front of NAT, or to this machine's "        \
     "address on this interface or in this subnet; default: " usual},          \
    {                                                                          \
        "listen", 0, CTL_TEXT, "",                                             \
            "<ADDRESS> Behind NAT, listen on this IP address, interface or "   \
            "subnet; default: detected automatically"                          \
    }

struct member_address {
    char host[NI_MAXHOST];   /* advertised; "" until it is chosen */
    char listen[NI_MAXHOST]; /* differs from `host` behind NAT */
    bool is_forwarded; /* the member's settings have `host` in front of NAT */
};

/* Reads the flags, and checks their form. */
struct member_address address_read_flags(const struct args *a);
/* Reads the addresses and the client port from a member's settings. Returns
 * false if they have no valid address. */
bool address_read_settings(const struct buf *settings,
                           struct member_address *ret, int64_t *ret_port);

/* Replaces interfaces, subnets and empty fields with addresses, and says what
 * it has chosen if there was a choice. `source` is the source address of a
 * connection to a member, or "". */
void address_choose(struct member_address *a, const char *source);
/* Whether a flag's value is an interface or a subnet. */
bool address_is_selector(const char *value);
/* Whether a flag's value is this host, or an interface or subnet with it. */
bool address_matches(const char *value, const char *host);
bool address_is_translated(const struct member_address *a);
/* Says which ports must be forwarded, if any. */
void address_print_forwarding(const struct member_address *a, int64_t port);
/* Appends the addresses at which other machines can join through the member. */
void address_write_contacts(const struct member_address *a, int64_t port,
                            struct buf *to);
/* Lets this machine reach its own member without passing through NAT. */
void address_store_route(const struct member_address *a, int64_t port,
                         const char *pki);

/* Returns a socket that listens where the server would for this host, or -1 and
 * the reason. */
int address_listen(const char *host, int64_t port, struct fault *reterr);
/* Like address_listen(), but only tests it. */
bool address_is_free(const char *host, int64_t port, struct fault *reterr);

#endif
