/* This machine's accounts, and their name IDs.
 *
 * A *name ID* is a number from a reserved range that is computed from an
 * account's name. An attribute record holds it in place of a local ID, so that
 * the owner is the same account on every machine.
 *
 * Only /etc/passwd and /etc/group count. NSS may query the network, or a
 * service that waits for a mount. */
#ifndef LIB_KV_ACCOUNTS_H
#define LIB_KV_ACCOUNTS_H

#include "lib/base/buf.h"

/* The range and the formula are stored data (store/FORMAT.md). The range is
 * above those of SSSD and of systemd's containers, and below 2^31. */
#define NAME_ID_FIRST UINT32_C(2010000000)
#define NAME_ID_COUNT UINT32_C(130000000)
uint32_t name_id_of(struct bytes name);

static inline bool is_name_id(uint32_t id)
{
    return id - NAME_ID_FIRST < NAME_ID_COUNT;
}

/* Root and nobody are the same everywhere, so they stay numbers. */
static inline bool may_store_by_name(uint32_t id)
{
    return id != 0 && id != 65534 && !is_name_id(id);
}

enum account_kind { ACCOUNT_USER, ACCOUNT_GROUP, ACCOUNT_KINDS };

struct account {
    uint32_t local_id, name_id;
    char *name;
};

/* The accounts that are stored by name, in the order of the files. A zeroed
 * struct has none. */
struct accounts {
    struct account_list {
        struct account *all;
        size_t count, capacity;
    } of[ACCOUNT_KINDS];
};

/* Adds the accounts in the text of /etc/passwd or /etc/group. Malformed lines
 * are skipped. */
void accounts_parse(struct accounts *a, enum account_kind kind,
                    struct bytes text);
/* Reads both files, and may block. Returns 0, or an errno with *ret empty. A
 * missing file has no accounts. */
int accounts_read(struct accounts *ret);
void accounts_fini(struct accounts *a);

/* Returns NULL if no account has this name ID, or if several with different
 * local IDs have it. */
const struct account *accounts_find(const struct accounts *a,
                                    enum account_kind kind, uint32_t name_id);
/* Returns the first account with this local ID, or NULL. */
const struct account *accounts_find_local(const struct accounts *a,
                                          enum account_kind kind, uint32_t id);

#endif
