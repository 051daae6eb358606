/* What keeps a long-running command connected to its cluster. */
#ifndef CMD_CTL_CONNECTION_H
#define CMD_CTL_CONNECTION_H

#include "client/address_book.h"
#include "cmd/flags/args.h"

/* Returns the address book for these endpoints, which it borrows, or NULL if
 * only they may be used. That is the case unless the command is long-running
 * and has a certificate from a CA of `keelfs init`. `prefix` is as in tls.h,
 * and each prefix has one book. */
struct address_book *connection_book(const struct args *a, const char *prefix,
                                     const char *endpoints);

enum connection_state { CONNECTION_NEW, CONNECTION_UP, CONNECTION_LOST };

/* These print one line when an outage begins, and one when it ends. */
void connection_lost(enum connection_state *state, const char *why);
void connection_up(enum connection_state *state, const char *endpoint);

#endif
