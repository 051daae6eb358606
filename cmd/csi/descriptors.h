/* The named descriptors that one process has stored, and the messages in which
 * they travel between its supervisor and the keeper.
 *
 * Each message has a whole set, so none depends on an earlier one. Its text is
 * the kind's letter, the owner's name, a newline, and the descriptors' names
 * separated by colons. Keepers and supervisors of different releases meet in
 * every upgrade, so this format must not change. */
#ifndef CMD_CSI_DESCRIPTORS_H
#define CMD_CSI_DESCRIPTORS_H

#include <sys/un.h>

#include "lib/base/buf.h"
#include "lib/base/fault.h"

#define KEEPER_SOCKET "keeper.sock"

#define DESCRIPTORS_MAX      192 /* three for each mount of a member */
#define DESCRIPTOR_NAME_SIZE 65

struct descriptors {
    size_t count;
    int fds[DESCRIPTORS_MAX];
    char names[DESCRIPTORS_MAX][DESCRIPTOR_NAME_SIZE];
};

/* Takes the descriptor, and replaces one of the same name. Closes it and
 * returns false if the name is invalid or the set is full. */
bool descriptors_add(struct descriptors *d, const char *name, int fd);
void descriptors_remove(struct descriptors *d, const char *name);
void descriptors_close(struct descriptors *d);
/* Appends the names, separated by colons. */
void descriptors_write_names(const struct descriptors *d, struct buf *to);

enum keeper_kind {
    KEEPER_GET = 'G',   /* asks for the set; the keeper replies with SET */
    KEEPER_SET = 'S',   /* replaces the set */
    KEEPER_LEAVE = 'L', /* the last SET; the keeper replies with LEAVE */
};

struct keeper_message {
    enum keeper_kind kind;
    char owner[DESCRIPTOR_NAME_SIZE];
    struct descriptors set;
};

/* Never waits. `set` may be NULL. */
bool keeper_send(int socket, enum keeper_kind kind, const char *owner,
                 const struct descriptors *set) MUST_USE;
/* Returns ST_BUSY if no message has arrived, and ST_IO if the connection has
 * ended or the message is malformed. */
enum status keeper_receive(int socket, struct keeper_message *ret) MUST_USE;

/* One datagram with its descriptors, which the receiver must close. */
struct datagram {
    char text[(DESCRIPTORS_MAX + 2) * DESCRIPTOR_NAME_SIZE]; /* ends in NUL */
    int fds[DESCRIPTORS_MAX];
    size_t count;
};
/* Has the results of keeper_receive(). */
enum status datagram_receive(int socket, struct datagram *ret) MUST_USE;

/* Sets *ret to DIR/NAME. Returns ST_INVALID if that is too long. */
enum status socket_address(const char *dir, const char *name,
                           struct sockaddr_un *ret,
                           struct fault *reterr) MUST_USE;
/* Binds a non-blocking socket that only this user can reach, in place of any
 * file at the address. */
enum status socket_bind(const struct sockaddr_un *at, int type, int *ret,
                        struct fault *reterr) MUST_USE;

#endif
