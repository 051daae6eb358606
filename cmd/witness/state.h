/* What a witness keeps on its disk (README.md), and the token that admits a
 * cluster to it. */
#ifndef CMD_WITNESS_STATE_H
#define CMD_WITNESS_STATE_H

#include "node/witness/protocol.h"

#define WITNESS_KEY_FILE   "key"
#define WITNESS_STATE_FILE "state"

/* Written as keelfs1-witness-SECRET-PIN. */
struct witness_token {
    char secret[sizeof(struct pki_token){0}.secret];
    char pin[PKI_HASH_SIZE]; /* of the witness's key */
};
void witness_token_write(const struct witness_token *t, struct buf *to);
bool witness_token_parse(const char *text, struct witness_token *ret) MUST_USE;

struct witness_state {
    struct witness_token token;
    struct witness_members members; /* none until a cluster has enrolled */
    struct raft_witness_record record;
};

static inline bool witness_state_serves(const struct witness_state *s)
{
    return s->members.count > 0 && !s->record.is_retired;
}

void witness_state_write(const struct witness_state *s, struct buf *to);
/*   ST_CORRUPT      the bytes are damaged
 *   ST_UNSUPPORTED  a later release has written them */
enum status witness_state_parse(struct bytes file,
                                struct witness_state *ret) MUST_USE;

/* Also checks that the state belongs to the directory's key.
 *   ST_NOT_FOUND    there is neither a state nor a key
 *   ST_CORRUPT      one of them is missing or damaged
 *   others          they cannot be read, or are of a later release */
enum status witness_state_load(const char *dir, struct witness_state *ret,
                               struct fault *reterr) MUST_USE;

/* Returns ST_BUSY if another process has the directory. The other functions
 * need this lock, which ends when the descriptor is closed. */
enum status witness_state_lock(const char *dir, int *ret_fd,
                               struct fault *reterr) MUST_USE;
/* Replaces the state file atomically and durably. */
enum status witness_state_save(const char *dir, const struct witness_state *s,
                               struct fault *reterr) MUST_USE;
/* Makes a new witness, with a new key, in place of any earlier one. */
enum status witness_state_create(const char *dir, struct witness_state *ret,
                                 struct fault *reterr) MUST_USE;

#endif
