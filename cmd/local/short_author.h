/* An author (lib/kv/author.h) in a few words. author() in api/ui/dom.js follows
 * the same rules. */
#ifndef CMD_LOCAL_SHORT_AUTHOR_H
#define CMD_LOCAL_SHORT_AUTHOR_H

#include "lib/kv/author.h"

/* Appends "bob on n1" if a member saw the user itself, and "bob via web" if the
 * client reported the user. The verified party follows "via": a machine, a user
 * of the store, or an address. This needs no session, but may block once, for
 * about a second, to ask the members for the machines' names. */
void short_author_put_user(struct buf *to, struct bytes author);
/* Also appends the program: "bob on n1, vim". */
void short_author_put(struct buf *to, struct bytes author);
/* Appends only the machine on which the author ran: the verified one if this
 * machine may see its name, and otherwise as kv_author_machine(). */
void short_author_put_machine(struct buf *to, struct bytes author);

/* From now on, a machine appears as "machine ID", which needs no request. */
void short_author_omit_machine_names(void);

#endif
