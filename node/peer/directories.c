#include "node/peer/directories.h"

#include "lib/base/codec.h"
#include "lib/base/hash/crc32c.h"

/* The low bits of an ID. In 0.5.0 they were random, and odd. */
#define TAG_BITS       20
#define TAG_ORDINARY   1u
#define TAG_DELIBERATE 2u

struct directories directories_new(uint64_t cluster_id, uint64_t member_id,
                                   uint64_t random, bool is_deliberate)
{
    return (struct directories){
        .cluster_id = cluster_id,
        .member_id = member_id,
        .own = random << TAG_BITS |
               (is_deliberate ? TAG_DELIBERATE : TAG_ORDINARY)};
}

bool directories_are_deliberate(const struct directories *d)
{
    return d->may_be_restored || (d->own != 0 && d->own % 2 == 0);
}

bool directories_are_untagged(const struct directories *d)
{
    const uint64_t tag = d->own % (UINT64_C(1) << TAG_BITS);
    return tag != TAG_ORDINARY && tag != TAG_DELIBERATE;
}

/* Returns 0 if there is no record of that member. */
static uint64_t recorded(const struct directories *d, uint64_t member)
{
    for (size_t i = 0; i < d->count; i++) {
        if (d->others[i].member == member) {
            return d->others[i].id;
        }
    }
    return 0;
}

struct peer_directories directories_for(const struct directories *d,
                                        uint64_t member)
{
    return (struct peer_directories){.sender = d->own,
                                     .receiver = recorded(d, member)};
}

/* An ID is 0 if it is not known. */
static bool differ(uint64_t a, uint64_t b)
{
    return a != 0 && b != 0 && a != b;
}

enum directories_verdict directories_check(struct directories *d,
                                           uint64_t member,
                                           struct peer_directories presented)
{
    if (differ(presented.sender, recorded(d, member))) {
        return DIRECTORIES_PEER_EMPTIED;
    }
    if (differ(presented.receiver, d->own)) {
        return DIRECTORIES_SELF_EMPTIED;
    }
    if (d->own == 0 && presented.receiver != 0) {
        d->own = presented.receiver;
        d->is_changed = true;
    }
    return DIRECTORIES_MATCH;
}

void directories_update(struct directories *d, const struct membership *m,
                        uint64_t (*presented)(void *arg, uint64_t member),
                        void *arg)
{
    for (size_t i = d->count; i-- > 0;) {
        if (membership_find(m, d->others[i].member) == NULL &&
            membership_has_left(m, d->others[i].member)) {
            d->others[i] = d->others[--d->count];
            d->is_changed = true;
        }
    }
    /* A member that is still joining must contradict no other. If it was added
     * to a test copy, the peer URL in its list is that of the copy's source. */
    if (membership_waits(m)) {
        return;
    }
    /* A first start that has failed may be repeated with a new directory. */
    for (size_t i = 0; i < m->count && d->count < DIRECTORIES_MAX; i++) {
        const uint64_t member = m->members[i].id;
        const uint64_t id = m->members[i].started && member != d->member_id &&
                                    recorded(d, member) == 0
                                ? presented(arg, member)
                                : 0;
        if (id != 0) {
            d->others[d->count].member = member;
            d->others[d->count++].id = id;
            d->is_changed = true;
        }
    }
}

void directories_write(const struct directories *d, struct buf *to)
{
    const size_t start = to->size;
    write_u64(to, d->cluster_id);
    write_u64(to, d->member_id);
    write_u64(to, d->own);
    for (size_t i = 0; i < d->count; i++) {
        write_u64(to, d->others[i].member);
        write_u64(to, d->others[i].id);
    }
    write_u32(to, crc32c(0, bytes_after(buf_bytes(to), start)));
}

bool directories_read(struct bytes from, struct directories *ret)
{
    struct reader r = reader_of(from);
    struct directories d = {.cluster_id = read_u64(&r)};
    d.member_id = read_u64(&r);
    d.own = read_u64(&r);
    while (r.left.size >= 16 && d.count < DIRECTORIES_MAX) {
        d.others[d.count].member = read_u64(&r);
        d.others[d.count++].id = read_u64(&r);
    }
    const uint32_t crc = read_u32(&r);
    if (!reader_done(&r) ||
        crc != crc32c(0, (struct bytes){from.data, from.size - 4})) {
        return false;
    }
    *ret = d;
    return true;
}
