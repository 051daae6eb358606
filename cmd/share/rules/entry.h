/* One version of a shared path: everything about it that a share carries. */
#ifndef CMD_SHARE_RULES_ENTRY_H
#define CMD_SHARE_RULES_ENTRY_H

#include "lib/base/codec.h"
#include "lib/base/hash/sha256.h"

enum entry_kind { ENTRY_NONE, ENTRY_FILE, ENTRY_DIRECTORY, ENTRY_LINK };

/* The bits of `acl_mask`. */
enum { MASK_RIGHTS = 07, MASK_PRESENT = 010, MASK_BITS = 4 };

/* A zeroed struct stands for a missing path. It has no padding. */
struct entry {
    uint16_t kind;     /* enum entry_kind */
    uint16_t acl_mask; /* on this machine (acl_masks.h); 0 without an ACL */
    uint32_t mode;     /* a file has no set-ID bits, and a link no mode */
    uint32_t uid, gid; /* as this machine shows them; 0 for a link */
    uint64_t size;
    uint8_t hash[SHA256_SIZE]; /* of a file's contents, or a link's target */
};

#define ENTRY_MISSING (&(const struct entry){0})

static inline bool entry_equal(const struct entry *a, const struct entry *b)
{
    return memcmp(a, b, sizeof *a) == 0;
}

static inline bool entry_has_contents(const struct entry *e)
{
    return e->kind == ENTRY_FILE || e->kind == ENTRY_LINK;
}

/* Names this version of the path in the same way on every machine. It leaves
 * out the owners and the mask, and is never 0. */
uint64_t entry_fingerprint(const char *key, const struct entry *e);

void entry_write(struct buf *to, const struct entry *e);
void entry_read(struct reader *r, struct entry *ret);

/* Ends the hash, and returns its first eight bytes. */
uint64_t hash_finish(struct sha256 *hash);
uint64_t hash_of(struct bytes data);

#endif
