/* How a share stores the owners of its files: by name, or as numbers
 * (fs/core/access/owners.h).
 *
 * These functions make blocking system calls, and need root and /proc. `source`
 * is the share's directory on a keelfs mount. No symbolic link is followed
 * below it, nor one that another user could have placed on the way to it
 * (lib/base/safe_path.h). Texts are appended without a NUL, and are
 * printable. */
#ifndef CMD_SHARE_OWNERS_OWNERS_H
#define CMD_SHARE_OWNERS_OWNERS_H

#include "cmd/share/rules/ledger.h"
#include "lib/base/arena.h"
#include "lib/base/omap.h"
#include "lib/kv/accounts.h"

enum share_owners { OWNERS_NUMBERS, OWNERS_NAMES };

/* How this directory on a mount stores owners. A directory that
 * is missing or cannot be read counts as OWNERS_NUMBERS. */
enum share_owners owners_of(const char *source);
/* Marks an empty new directory, before the first copy fills it. The descriptor
 * may have O_PATH. Returns 0 or an errno. */
int owners_mark(int directory_fd, enum share_owners form);

/* Appends readable lines on what a conversion would change; returns the number
 * of affected files. A directory whose mark changes counts too, so 0 means that
 * nothing is left to convert. If the share cannot be converted, the lines say
 * why, and the result is not 0. */
size_t owners_preview(const char *source, enum share_owners to,
                      struct buf *text);
/* Converts in either direction under a running service: each file keeps the
 * owner that this machine shows. It can be repeated after an interruption, when
 * owners_of() may already return `to`. Appends one line without a newline on
 * failure. */
bool owners_convert(const char *source, enum share_owners to,
                    struct buf *error);

/* Who owns the files of the service's local directory, by name. A zeroed struct
 * knows no file. */
struct owners_record {
    struct arena arena;
    struct omap accounts[ACCOUNT_KINDS]; /* those that own some file */
    struct omap private_files;
};
/* Call it before the shared files replace those. It looks at no more than
 * 20,000 files. */
void owners_record_local(const char *directory, struct owners_record *to);
void owners_record_fini(struct owners_record *r);
void owners_record_encode(const struct owners_record *r, struct buf *to);
/* Of damaged data, it takes what it can read. */
void owners_record_decode(struct bytes data, struct owners_record *to);

/* The codes of the findings. The first precedes the others. */
#define OWNERS_DIFFERS   "share_owner_differs"
#define OWNERS_MISSING   "share_owner_missing"
#define OWNERS_MARK_LOST "share_mark_lost"
#define OWNERS_NUMBER    "share_owner_number"
/* A numeric share has a private file without a local counterpart, and its
 * account owns no local file. That is so on the right machine too, so it is
 * only a note, and must not prevent a conversion. */
#define OWNERS_UNKNOWN "owner_unknown"

/* Appends at most one line for each code: "CODE\tPROBLEM\tREMEDY\n". `name` is
 * what follows `keelfs share`, and `expected` is what the share was last known
 * to use. `known` has `source` as its first root, and saves requests; it may be
 * NULL.
 *
 * Returns false if a part of the share could not be read, as in an outage, or
 * if `stop_fd` has become readable; it may be -1. The findings may then be
 * incomplete. */
bool owners_check(const char *name, const char *source,
                  const struct owners_record *local, enum share_owners expected,
                  const struct ledger *known, int stop_fd,
                  struct buf *findings);

struct owners_finding {
    const char *code, *problem, *remedy;
    const char *paths; /* separated by tabs; may be NULL */
};
/* Cuts the next such line off the text. Returns false at its end. */
bool owners_next_finding(char **text, struct owners_finding *ret);

#endif
