#include "cmd/share/unit/forgotten_paths.h"

#include <sys/stat.h>

#include "cmd/common/job.h"
#include "cmd/share/cluster/definition.h"
#include "cmd/share/unit/warnings.h"
#include "lib/pki/records.h"

#define INTERVAL_NS (300 * SECOND_NS)

void forgotten_paths_step(struct forgotten_paths *f, const struct runner *r)
{
    const struct share_settings *s = &r->settings;
    scoped_arena arena = {0};
    struct definition d;
    if (job_now_ns() < f->due_ns) {
        return;
    }
    f->due_ns = job_now_ns() + INTERVAL_NS;
    if (definition_read(&arena, s->mount, s->roots[0].source, &d, NULL) !=
        ST_OK) {
        return; /* the last findings stay */
    }
    buf_clear(&f->findings);
    for (size_t i = 1; i < d.roots_count; i++) {
        const struct share_root *root = &d.roots[i];
        struct stat found;
        if (!share_overlaps_root(s, root) &&
            !share_has_declined(s, root->local) &&
            lstat(root->local, &found) == 0 &&
            lstat(root->source, &found) == 0) {
            warnings_of_forgotten_path(r, root->local, &f->findings);
        }
    }
    registry_each (path, &d.reads) {
        struct stat found;
        if (!share_overlaps_path(s, path) && !share_has_declined(s, path) &&
            lstat(path, &found) == 0) {
            warnings_of_forgotten_path(r, path, &f->findings);
        }
    }
    definition_fini(&d);
}
