#include "cmd/share/cluster/publisher.h"

#include <errno.h>
#include <sys/mman.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "cmd/share/local/authors.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"

/* The memory that both processes share. */
struct report {
    enum status status;
    struct fault why;
    bool has_lost_blob;
    struct step steps[];
};

/* It names nobody for another person's edit. */
static struct author find_author(const struct side *s,
                                 const struct steps *steps)
{
    struct author found = {.person = AUTHOR_NOBODY};
    for (size_t i = 0; i < steps->count; i++) {
        scoped_buf path = {0};
        ledger_put_path(s->ledger, steps->all[i].key, false, &path);
        const struct author a = authors_find(safe_path_last(buf_text(&path)));
        if (found.program[0] == '\0') {
            found = a;
        } else if (a.program[0] != '\0' && a.person != found.person) {
            return (struct author){.person = AUTHOR_NOBODY};
        }
    }
    return found;
}

struct publication {
    const struct side *source;
    struct author author;
    size_t count;
    struct report *report;
};

static bool write_in_child(const void *arg)
{
    const struct publication *p = arg;
    const struct side *s = p->source;
    struct report *r = p->report;
    struct steps steps = {r->steps, p->count, p->count};
    author_assume(&p->author);
    (void)umask(0);
    enum status st = stage_prepare(s, &steps, &r->why);
    st = st == ST_OK ? stage_apply(s, &steps, &r->why) : st;
    stage_remove(s, &steps);
    r->has_lost_blob = s->blobs->has_lost_one;
    r->status = st;
    _exit(0);
}

enum status publisher_run(const struct side *source, struct steps *steps,
                          void (*pause)(void *arg), void *arg,
                          struct fault *reterr)
{
    const size_t steps_size = steps->count * sizeof *steps->all;
    struct report *r =
        mmap(NULL, sizeof *r + steps_size, PROT_READ | PROT_WRITE,
             MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (r == MAP_FAILED) {
        return fault_sys(reterr, errno, "cannot publish");
    }
    memcpy(r->steps, steps->all, steps_size);
    r->status =
        fault_set(&r->why, ST_IO, "the process that publishes has ended");
    const struct publication p = {source, find_author(source, steps),
                                  steps->count, r};
    const struct child writer = {.words = (const char *[]){"keelfs", NULL},
                                 .prepare = write_in_child,
                                 .arg = &p};
    (void)child_await(&writer,
                      &(struct child_await){.pause = pause, .arg = arg});
    const enum status st = r->status;
    memcpy(steps->all, r->steps, steps_size);
    source->blobs->has_lost_one |= r->has_lost_blob;
    *reterr = r->why;
    (void)munmap(r, sizeof *r + steps_size);
    return st;
}
