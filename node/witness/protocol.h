/* The messages between a member and its witness, and the TLS that carries them
 * (cmd/witness/README.md). Each side knows the other by the pin of its key. */
#ifndef NODE_WITNESS_PROTOCOL_H
#define NODE_WITNESS_PROTOCOL_H

#include "lib/base/codec.h"
#include "lib/net/connection.h"
#include "lib/pki/token.h"
#include "raft/message.h"
#include "raft/witness.h"

/* The members that a witness serves. A list replaces one with a lower version,
 * which is an index of the cluster's log. */
struct witness_members {
    uint64_t version;
    size_t count;
    struct witness_member {
        uint64_t id;
        char pin[PKI_HASH_SIZE];
    } all[RAFT_MEMBERS_MAX];
};

/* These numbers are sent: never change one. The comments name the fields of
 * struct witness_message that each type uses. */
enum witness_message_type {
    /* From a member. The witness responds to each, or sends a refusal. */
    WITNESS_REQUEST = 1, /* request, but not request.member */
    WITNESS_INSPECT = 2, /* likewise: a probe that changes nothing */
    WITNESS_ENROLL = 3,  /* text, which is the token's secret, and members */
    WITNESS_MEMBERS = 4, /* members */
    WITNESS_RETIRE = 5,
    /* The witness's responses. */
    WITNESS_RESPONSE = 6, /* response */
    WITNESS_DONE = 7,     /* members.version, of the list that it now has */
    WITNESS_REFUSAL = 8,  /* text */
    /* The witness checks that a member is still there, and that responds. */
    WITNESS_PING = 9,
    WITNESS_PONG = 10
};

struct witness_message {
    enum witness_message_type type;
    struct raft_witness_request request;
    struct raft_witness_response response;
    struct witness_members members;
    char text[256]; /* printable ASCII */
};

/* Appends the message's frame. */
void witness_message_write(const struct witness_message *m, struct buf *to);
void witness_message_send(struct connection *c,
                          const struct witness_message *m);
/* Removes the first frame from the received bytes.
 *   ST_NOT_FOUND  it is not complete yet
 *   ST_INVALID    it is too large or malformed, or has an unknown type */
enum status witness_message_take(struct buf *received,
                                 struct witness_message *ret) MUST_USE;

/* The parts that the witness's state file has too. Invalid contents make the
 * reader fail. */
void witness_record_write(const struct raft_witness_record *r, struct buf *to);
struct raft_witness_record witness_record_read(struct reader *r);
void witness_members_write(const struct witness_members *m, struct buf *to);
void witness_members_read(struct reader *r, struct witness_members *ret);
void witness_text_read(struct reader *r, char *ret, size_t size);

/* Returns the ID of the member with this pin, or 0. */
uint64_t witness_members_find(const struct witness_members *m, const char *pin);
/* Adds a member. Returns false if the list is full, or has its ID or pin. */
bool witness_members_add(struct witness_members *m, uint64_t id,
                         const char *pin);
/* Ignores the versions. */
bool witness_members_equal(const struct witness_members *a,
                           const struct witness_members *b);

/* Writes the pin of a public key that is given as in lib/pki/certificates.h. */
void witness_pin(const char *public_key, char ret[PKI_HASH_SIZE]);
/* Makes a configuration that presents only the key, and accepts any key. */
enum status witness_tls_new(const char *key_file, bool is_server,
                            struct tls **ret, struct fault *reterr) MUST_USE;
/* Returns ST_DENIED unless the other side of an open connection has the key
 * with this pin. Nothing may be sent before this check. */
enum status witness_check_key(const struct connection *c, const char *pin,
                              struct fault *reterr) MUST_USE;

#endif
