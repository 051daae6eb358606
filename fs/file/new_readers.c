/* See new_readers.h. */

#include "fs/file/new_readers.h"

#include "fs/file/handle_index.h"
#include "fs/file/reading_private.h"

#define SEARCHED_MAX 1024 /* the process's most recently used handles */
/* Some descriptors get neither an fstat nor a read, such as one that is kept
 * for a lock. Their size stops counting after this time, which is far longer
 * than a busy machine delays a thread. */
#define UNUSED_NS INT64_C(10000000000)
/* Replaces UNUSED_NS if the fstat comes from a main thread that has just opened
 * the guessed handle. A main thread is in no thread pool, so its fstat is most
 * likely for the descriptor that it has opened last. */
#define SUPERSEDED_NS INT64_C(100000000)

/* A handle does not count if its process has taken a lock since: its next read
 * moves it to the newest revision, so its present size is of no use. */
static bool is_new_reader(const struct fs_handle *h, int64_t age_max_ns)
{
    return h->reading->awaits_stat && h->reading->read_ns == 0 &&
           !fs_handle_is_renewing(h) &&
           h->fs->now_ns - h->opened_ns < age_max_ns;
}

/* The process's new readers, apart from the guessed handle. */
struct others {
    size_t count;
    struct fs_handle *last;
    uint64_t size_max;
};

static struct others find_others(const struct fs_handle *guess, uint32_t thread)
{
    const struct fs_node *n = guess->node;
    struct others found = {};
    if (fs_handle_writes(guess) || n->handles.next == n->handles.prev) {
        return found;
    }
    const uint32_t process = fs_group_of(guess->fs, thread);
    const bool follows_own_open = thread == process &&
                                  guess->thread == thread &&
                                  is_new_reader(guess, UNUSED_NS);
    const int64_t age_max_ns = follows_own_open ? SUPERSEDED_NS : UNUSED_NS;
    const struct fs_index_entry *e = fs_index_first(n, FS_BY_USER, process);
    for (int i = 0; e != NULL && i < SEARCHED_MAX; i++, e = fs_index_next(e)) {
        if (e->handle != guess && is_new_reader(e->handle, age_max_ns)) {
            const uint64_t size = fs_handle_size(e->handle);
            found.count++;
            found.last = e->handle;
            found.size_max = size > found.size_max ? size : found.size_max;
        }
    }
    return found;
}

bool fs_new_readers_hold(const struct fs_handle *guess, uint32_t thread)
{
    return guess->reading->read_ns == 0 &&
           guess->reading->pages == FS_PAGES_UNREAD &&
           !fs_handle_is_renewing(guess) &&
           find_others(guess, thread).count > 0;
}

uint64_t fs_new_readers_stat(struct fs_handle *guess, uint32_t thread)
{
    const struct others others = find_others(guess, thread);
    const uint64_t size = fs_handle_size(guess);
    if (others.count == 0) {
        guess->reading->awaits_stat = false;
    } else if (others.count == 1 && !is_new_reader(guess, UNUSED_NS)) {
        others.last->reading->awaits_stat = false;
    }
    return others.size_max > size ? others.size_max : size;
}
