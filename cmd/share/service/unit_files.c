#include "cmd/share/service/unit_files.h"

#include "cmd/share/local/roots.h"
#include "lib/base/text.h"

static void add_if_shared(const struct ledger *l, const char *path,
                          struct buf *to)
{
    char real[PATH_MAX];
    if (path[0] == '\0' || roots_resolve_local(path, real, NULL) != ST_OK) {
        return;
    }
    for (size_t i = 0; i < l->roots_count; i++) {
        if (roots_overlap(real, l->roots[i].local)) {
            unit_list_add(to, real);
        }
    }
}

/* Whatever a share has in the administrator's directory is its service's own
 * (reserved.h). The other paths matter if they are linked from there. */
void unit_files_find(const struct units *daemons, const struct ledger *l,
                     struct buf *ret)
{
    buf_clear(ret);
    add_if_shared(l, SHARE_UNITS_DIR, ret);
    for (size_t i = 0; i < daemons->count; i++) {
        const struct unit *unit = &daemons->all[i];
        scoped_buf own = {0};
        buf_printf(&own, SHARE_UNITS_DIR "/%s", unit->id);
        add_if_shared(l, buf_text(&own), ret);
        buf_puts(&own, ".d");
        add_if_shared(l, buf_text(&own), ret);
        add_if_shared(l, unit->fragment_path, ret);
        registry_each (path, &unit->drop_in_paths) {
            add_if_shared(l, path, ret);
        }
    }
}
