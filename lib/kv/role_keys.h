/* Keys of roles.
 *
 * An application's role protects its keys from other clients of the API, and a
 * plain mkdir must not show them to every local user of a mount. So a member
 * marks each key that a user without the role root puts (api/auth/marking.h),
 * and a mount marks each directory that gets its first mode. Where both marks
 * meet, mounts close the key (fs/core/access/closed.h).
 *
 * A mark is a field of the attribute record, so it follows its key through
 * renames, backups and mirrors. It is no extended attribute, so `cp -a` does
 * not copy it. The store treats the field as an unknown one. */
#ifndef LIB_KV_ROLE_KEYS_H
#define LIB_KV_ROLE_KEYS_H

#include "lib/kv/attr_record.h"

/* The attribute through which a directory's owner chooses its mark. */
#define ROLE_KEYS_NAME   "user.keelfs.role_keys"
#define ROLE_KEYS_OPEN   "open"
#define ROLE_KEYS_CLOSED "closed"

/* These numbers are stored. */
enum role_mark : uint8_t {
    ROLE_MARK_NONE,
    ROLE_MARK_KEY,     /* of a key: a role has put it */
    ROLE_MARK_DEFAULT, /* of a directory whose owner has not chosen */
    ROLE_MARK_OPEN,
    ROLE_MARK_CLOSED
};

enum role_mark role_mark_of(const struct fs_record *r);
/* Replaces the record's mark. r->others then borrows from `storage`, which must
 * be empty. */
void role_mark_set(struct fs_record *r, enum role_mark mark,
                   struct buf *storage);

/* What the directories above a key say about it. It starts zeroed. */
struct role_path {
    enum role_mark mark; /* the one that applies */
    size_t marked_size;  /* the size of that directory's key */
    bool is_restricted;  /* one admits only its owner and its group */
};

/* Adds a directory, whose key has this size. Begin with the highest one below
 * the store's root. */
void role_path_enter(struct role_path *p, size_t key_size,
                     const struct fs_record *directory);
/* Whether the keys of roles are closed there. */
bool role_path_closes(const struct role_path *p);
/* Whether the file with this record is closed there. */
bool role_path_closes_file(const struct role_path *p,
                           const struct fs_record *file);

#endif
