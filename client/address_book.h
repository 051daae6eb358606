/* The addresses at which a long-running client looks for its cluster. They come
 * from the user, from the cluster's member list, and from a file beside the
 * client's certificates. Several channels may share one book.
 *
 * All lists are separated by commas. The connections use TLS. */
#ifndef CLIENT_ADDRESS_BOOK_H
#define CLIENT_ADDRESS_BOOK_H

#include <limits.h>

#include "lib/base/buf.h"
#include "lib/base/prng.h"

/* When an address in the file may be used without a matching cluster ID. */
enum address_trust {
    ADDRESS_TRUST_NEVER,    /* the user may have named another cluster */
    ADDRESS_TRUST_AT_START, /* until the first member has responded */
    ADDRESS_TRUST_ALWAYS    /* this machine's service keeps the file current */
};

struct address_book {
    /* The owner sets these three fields. */
    const char *given; /* may be empty if the file lists an address */
    char file[PATH_MAX];
    enum address_trust trust;

    char *listed, *learned; /* from the file and the member list, or NULL */
    uint64_t cluster_id;    /* of `learned` */
    uint64_t changes;       /* counts the changes of the two lists */
};

/* Whether the list, which may be NULL, has this address in any spelling. */
bool address_list_has(const char *list, const char *address);
bool address_list_has_all(const char *list, const char *addresses);

/* Reads the file. If it is missing or empty, its former addresses stay. */
void address_book_read(struct address_book *b);
/* Whether any cluster is acceptable at this address, such as a restored one. */
bool address_book_trusts(const struct address_book *b, const char *address);
/* Takes the members from the MemberListResponse of the server at `address`.
 * Returns NULL, or the reason not to use that server. */
const char *address_book_learn(struct address_book *b, const char *address,
                               struct bytes response);

/* The endpoints in the order in which a channel tries them. */
struct address_order {
    char **endpoints;
    size_t count, given_count; /* the given endpoints come first */
};

/* Lists the book's addresses, and then `extra` unless it is NULL or among them.
 * With `chance`, the given ones and the others are each shuffled. */
struct address_order address_book_order(const struct address_book *b,
                                        const char *extra, struct prng *chance);
void address_order_fini(struct address_order *o);

#endif
