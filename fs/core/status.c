/* What the store's status means for writes through this mount. */

#include "fs/core/internal.h"

#define POLL_NS 250000000LL

/* Sees a leader go and come, even when no call asks. */
static void on_poll(struct fs *fs, struct fs_timer *timer)
{
    if (!fs->stopping) {
        (void)fs_is_writable(fs);
        if (fs->stale_since_s != 0 && fs_status(fs).writable) {
            fs->stale_since_s = 0;
        }
        if (fs->leaderless_ns != 0) {
            fs_timer_set(fs, timer, fs->now_ns + 5 * FS_ELECTION_LOOK_NS);
        } else if (fs->mount_point != NULL) {
            fs_timer_set(fs, timer, fs->now_ns + POLL_NS);
        }
    }
}

void fs_poll_leader(struct fs *fs)
{
    fs->leaderless.fire = on_poll;
    fs_timer_set(fs, &fs->leaderless, fs->now_ns + FS_ELECTION_LOOK_NS);
}

bool fs_is_writable(struct fs *fs)
{
    if (fs->options.read_only) {
        return false;
    }
    const struct kv_status status = fs_status(fs);
    if (status.writable) {
        fs->leaderless_ns = 0;
        return true;
    }
    if (fs->leaderless_ns == 0) {
        fs->leaderless_ns = fs->now_ns;
        fs_poll_leader(fs);
    }
    if (fs->options.available && status.unreachable_since_ns != 0) {
        return false;
    }
    return status.leaderless_ms < fs->options.timeout_ms &&
           fs->now_ns - fs->leaderless_ns < fs->options.timeout_ms * 1000000;
}

uint64_t fs_value_size_max(struct fs *fs, struct bytes key)
{
    const struct kv_status status = fs_status(fs);
    /* A publication names the key a few times beside the value. */
    const uint64_t rest = FS_REQUEST_OVERHEAD + 4 * key.size;
    if (status.value_bytes_max > status.request_bytes_max) {
        return status.value_bytes_max;
    }
    return status.request_bytes_max > rest ? status.request_bytes_max - rest
                                           : 0;
}
