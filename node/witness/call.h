/* Single requests to a witness, for commands and for threads that may block.
 * Each runs its own event loop.
 *
 *   ST_IO       the witness does not respond
 *   ST_DENIED   it refuses, or the service at the address has another key
 *   ST_INVALID  the address or the key file cannot be used */
#ifndef NODE_WITNESS_CALL_H
#define NODE_WITNESS_CALL_H

#include "node/witness/protocol.h"

struct witness_target {
    const char *address, *key; /* "host:port", and the pin of its key */
    const char *key_file;      /* this machine's */
    int64_t timeout_ms;
};

/* Sends a message that the witness confirms with WITNESS_DONE. */
enum status witness_tell(const struct witness_target *to,
                         const struct witness_message *m,
                         struct fault *reterr) MUST_USE;
/* Returns what this probe would get. It changes nothing at the witness, and
 * does not make a running member look like a copy. */
enum status witness_inspect(const struct witness_target *to,
                            const struct raft_witness_request *probe,
                            struct raft_witness_response *ret,
                            struct fault *reterr) MUST_USE;
/* Makes the witness refuse every member for good. */
enum status witness_retire(const struct witness_target *to,
                           struct fault *reterr) MUST_USE;

#endif
