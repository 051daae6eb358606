#include "lib/kv/lock_ticket.h"

#include <inttypes.h>

#include "lib/base/hash/sha256.h"
#include "lib/base/text.h"

bool kv_lock_ticket(struct bytes secret, int64_t lease, struct buf *to)
{
    scoped_buf input = {0};
    uint8_t digest[SHA256_SIZE];
    if (secret.size == 0) {
        return false;
    }
    /* The input's size is fixed, so nobody can extend it to another ticket. */
    buf_append(&input, secret);
    buf_printf(&input, " lock ticket %016" PRIx64, (uint64_t)lease);
    sha256(buf_bytes(&input), digest);
    buf_printf(to, KV_LOCK_TICKET_START "%016" PRIx64 "-", (uint64_t)lease);
    for (size_t i = 0; i < sizeof digest; i++) {
        buf_printf(to, "%02x", digest[i]);
    }
    return true;
}
