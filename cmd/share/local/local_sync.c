#include "cmd/share/local/local_sync.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

/* Returns 0 or an errno. The next scan notices a path that has gone meanwhile.
 * EINVAL is from a filesystem that cannot sync, such as a read-only image. */
static int sync_name(int directory, const char *name, bool is_root,
                     int (*how)(int))
{
    const int fd =
        side_open(directory, name, O_RDONLY | O_NONBLOCK | O_NOCTTY, is_root);
    const int error = fd >= 0 && how(fd) == 0 ? 0 : errno;
    (void)close(fd);
    return side_is_missing(error) || error == EINVAL ? 0 : error;
}

/* A link and a removal are part of their directory. That of a root has no
 * record in the ledger, and may be on another filesystem. */
static int sync_path(const struct side *local, const struct share_path *p,
                     int (*how)(int))
{
    const bool is_root = key_rest(p->key)[0] == '\0';
    const uint32_t kind = p->own.scanned.kind;
    scoped_place at = side_place(local, p->key);
    if (at.directory < 0) {
        return side_is_missing(errno) ? 0 : errno;
    }
    const int error = kind == ENTRY_FILE || kind == ENTRY_DIRECTORY
                          ? sync_name(at.directory, at.name, is_root, how)
                          : 0;
    return error == 0 && is_root ? sync_name(at.directory, ".", false, fsync)
                                 : error;
}

static void mark_directories(struct ledger *l)
{
    ledger_each(p, l)
    {
        /* A directory precedes its contents, so the mark climbs one level. */
        struct share_path *parent = p->needs_sync ? ledger_parent(l, p) : NULL;
        if (parent != NULL) {
            parent->needs_sync = true;
        }
    }
}

enum status local_sync(const struct side *local, struct fault *reterr)
{
    struct ledger *l = local->ledger;
    size_t counts[SHARE_ROOTS_MAX] = {0};
    mark_directories(l);
    ledger_each(p, l)
    {
        counts[key_root(p->key)] += p->needs_sync;
    }
    ledger_each(p, l)
    {
        int error = 0;
        if (counts[key_root(p->key)] <= FSYNCS_MAX) {
            error = p->needs_sync ? sync_path(local, p, fsync) : 0;
        } else if (key_rest(p->key)[0] == '\0') {
            error = sync_path(local, p, syncfs);
        }
        if (error != 0) {
            scoped_buf path = {0};
            ledger_put_path(l, p->key, false, &path);
            return fault_sys(reterr, error, "cannot sync %s", buf_text(&path));
        }
        p->needs_sync = false;
    }
    return ST_OK;
}
