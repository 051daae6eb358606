#include "cmd/share/cluster/publisher.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "cmd/share/cluster/atomic_edit.h"
#include "cmd/share/files/stage.h"
#include "cmd/share/local/authors.h"
#include "lib/base/safe_path.h"
#include "lib/base/text.h"

/* The memory that both processes share. */
struct report {
    enum part_result result;
    struct fault why;
    bool has_lost_blob, has_timed_out;
    struct step steps[];
};

/* It names nobody for another person's edit. All parts of an edit need the same
 * author, or the history would show them as separate changes. */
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

static enum part_result result_of(const struct source *s,
                                  const struct part *part, int error,
                                  struct fault *reterr)
{
    if (error == 0 || error == EAGAIN) {
        return error == 0 ? PART_PUBLISHED : PART_OUTDATED;
    }
    (void)!fault_sys(reterr, error, "cannot write to %s",
                     side_root(&s->side, 0));
    return error == E2BIG && part->steps.count > 0 ? PART_TOO_LARGE
                                                   : PART_FAILED;
}

static enum part_result change_mark(const struct source *s, const char *from,
                                    const char *to, struct fault *reterr)
{
    const struct part part = {.old_mark = from, .new_mark = to};
    return from[0] != '\0' || to[0] != '\0'
               ? result_of(s, &part, atomic_edit_commit(s, &part), reterr)
               : PART_PUBLISHED;
}

/* A file that no transaction can hold is uploaded to the stage, and renamed.
 * The mark covers that rename, unless it is the whole edit. */
static enum part_result rename_into_place(const struct source *s,
                                          const struct part *part,
                                          struct fault *reterr)
{
    struct step *step = part->steps.all;
    struct steps steps = {0};
    const char *mark = part->old_mark[0] != '\0' || part->new_mark[0] != '\0'
                           ? s->side.machine
                           : "";
    steps_add(&steps, ledger_get(s->side.ledger, step->key), &step->from,
              &step->to);
    enum part_result result = stage_prepare(&s->side, &steps, reterr) == ST_OK
                                  ? change_mark(s, part->old_mark, mark, reterr)
                                  : PART_FAILED;
    if (result == PART_PUBLISHED &&
        stage_apply(&s->side, &steps, reterr) != ST_OK) {
        result = PART_FAILED;
    }
    stage_remove(&s->side, &steps);
    step->result = steps.all[0].result == STEP_DONE
                       ? steps.all[steps.count - 1].result
                       : steps.all[0].result;
    free(steps.all);
    if (result != PART_PUBLISHED) {
        return result;
    }
    return step->result != STEP_SKIPPED
               ? change_mark(s, mark, part->new_mark, reterr)
               : PART_OUTDATED;
}

struct publication {
    const struct source *source;
    struct author author;
    struct part part; /* its steps are those of the report */
    struct report *report;
};

static bool write_in_child(const void *arg)
{
    const struct publication *p = arg;
    struct report *r = p->report;
    author_assume(&p->author);
    (void)umask(0);
    const int error = atomic_edit_commit(p->source, &p->part);
    enum part_result result = result_of(p->source, &p->part, error, &r->why);
    r->has_timed_out = error == ETIMEDOUT;
    if (result == PART_TOO_LARGE && p->part.steps.count == 1) {
        result = rename_into_place(p->source, &p->part, &r->why);
    }
    r->has_lost_blob = p->source->side.blobs->has_lost_one;
    r->result = result;
    _exit(0);
}

enum part_result publisher_run(struct source *source, const struct part *part,
                               void (*pause)(void *arg), void *arg,
                               struct fault *reterr)
{
    const struct steps *steps = &part->steps;
    const size_t size =
        sizeof(struct report) + steps->count * sizeof *steps->all;
    struct report *r = mmap(NULL, size, PROT_READ | PROT_WRITE,
                            MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (r == MAP_FAILED) {
        (void)!fault_sys(reterr, errno, "cannot publish");
        return PART_FAILED;
    }
    for (size_t i = 0; i < steps->count; i++) {
        r->steps[i] = steps->all[i];
    }
    r->result = PART_FAILED;
    (void)!fault_set(&r->why, ST_IO, "the process that publishes has ended");
    struct publication p = {source, find_author(&source->side, part->edit),
                            *part, r};
    p.part.steps.all = r->steps;
    const struct child writer = {.words = (const char *[]){"keelfs", NULL},
                                 .prepare = write_in_child,
                                 .arg = &p};
    (void)child_await(&writer,
                      &(struct child_await){.pause = pause, .arg = arg});
    const enum part_result result = r->result;
    for (size_t i = 0; i < steps->count; i++) {
        steps->all[i].result = r->steps[i].result;
    }
    source->side.blobs->has_lost_one |= r->has_lost_blob;
    const bool ends_edit =
        result == PART_PUBLISHED && part->new_mark[0] == '\0';
    source->needs_small_parts =
        r->has_timed_out || (source->needs_small_parts && !ends_edit);
    *reterr = r->why;
    (void)munmap(r, size);
    return result;
}
