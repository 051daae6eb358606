#include "cmd/history/owner_text.h"

#include <inttypes.h>

#include "lib/base/quote.h"
#include "lib/base/text.h"
#include "lib/kv/accounts.h"

static const struct account *find(enum account_kind kind, uint32_t name_id)
{
    static struct accounts accounts;
    static bool is_read;
    if (!is_read) {
        is_read = true;
        (void)accounts_read(&accounts); /* without them, numbers are printed */
    }
    return accounts_find(&accounts, kind, name_id);
}

static void put_id(struct buf *to, enum account_kind kind, bool is_given,
                   uint32_t id)
{
    const struct account *a = is_name_id(id) ? find(kind, id) : NULL;
    if (!is_given) {
        buf_puts(to, "default");
    } else if (a != NULL) {
        quote_put(to, bytes_of(a->name), QUOTE_LINE);
    } else {
        buf_printf(to, "%" PRIu32, id);
    }
}

void owner_text_put(struct buf *to, const struct fs_record *r)
{
    if ((r->given & (FS_GIVEN_UID | FS_GIVEN_GID)) != 0) {
        put_id(to, ACCOUNT_USER, (r->given & FS_GIVEN_UID) != 0, r->uid);
        buf_append_byte(to, ':');
        put_id(to, ACCOUNT_GROUP, (r->given & FS_GIVEN_GID) != 0, r->gid);
    }
}
