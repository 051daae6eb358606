/* The timers of a mount. Its owner drives them by calling fs_on_time(). */

#include "fs/core/internal.h"

void fs_timer_set(struct fs *fs, struct fs_timer *timer, int64_t at_ns)
{
    must(timer->fire != NULL);
    heap_remove(&fs->timers, &timer->node);
    heap_push(&fs->timers, &timer->node, at_ns);
}

void fs_timer_stop(struct fs *fs, struct fs_timer *timer)
{
    heap_remove(&fs->timers, &timer->node);
}

int64_t fs_deadline_ns(struct fs *fs)
{
    const struct heap_node *first = heap_first(&fs->timers);
    return first == NULL ? INT64_MAX : first->at;
}

void fs_on_time(struct fs *fs, int64_t now_ns)
{
    fs->now_ns = now_ns > fs->now_ns ? now_ns : fs->now_ns;
    struct heap_node *first;
    while ((first = heap_first(&fs->timers)) != NULL && first->at <= now_ns) {
        heap_remove(&fs->timers, first);
        struct fs_timer *timer = container_of(first, struct fs_timer, node);
        timer->fire(fs, timer);
    }
}
