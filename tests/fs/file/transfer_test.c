/* How a publication sends its value: the table in fs/file/README.md. */

#include <fcntl.h>

#include "fs/file/handle.h"
#include "tests/fs/rig.h"

/* What the store accepts. Each level includes those before it. */
enum accepts { VALUES, TAILS, PATCHES, EDITS };

#define LARGE_MIN 8
#define SMALL     "0123"
#define LARGE     "0123456789abcdef"
#define REPLACE   (O_WRONLY | O_TRUNC)
#define APPEND    (O_WRONLY | O_APPEND)

static const struct row {
    enum accepts accepts;
    const char *old;
    uint32_t flags;
    const char *written;
    unsigned lost_races;
    enum fs_transfer expected, without_edit;
} rows[] = {
    {EDITS, SMALL, REPLACE, "x", 0, FS_SEND_WHOLE, FS_SEND_WHOLE},
    {EDITS, LARGE, REPLACE, "x", 0, FS_SEND_WHOLE, FS_SEND_WHOLE},
    {EDITS, SMALL, REPLACE, "x", 1, FS_SEND_EDIT, FS_SEND_WHOLE},
    {EDITS, SMALL, APPEND, "x", 0, FS_SEND_EDIT, FS_SEND_WHOLE},
    {EDITS, LARGE, APPEND, "x", 0, FS_SEND_EDIT, FS_SEND_TAIL},
    {EDITS, SMALL, O_RDWR, "x", 0, FS_SEND_EDIT, FS_SEND_WHOLE},
    {EDITS, LARGE, O_RDWR, "x", 0, FS_SEND_EDIT, FS_SEND_PATCH},
    {EDITS, LARGE, O_WRONLY, "x", 0, FS_SEND_EDIT, FS_SEND_PATCH},
    {EDITS, LARGE, O_RDWR, LARGE, 0, FS_SEND_PATCH, FS_SEND_PATCH},
    {EDITS, LARGE, O_RDWR, LARGE, 1, FS_SEND_EDIT, FS_SEND_PATCH},
    {PATCHES, SMALL, REPLACE, "x", 1, FS_SEND_WHOLE, FS_SEND_WHOLE},
    {PATCHES, LARGE, APPEND, "x", 0, FS_SEND_TAIL, FS_SEND_TAIL},
    {PATCHES, LARGE, O_RDWR, "x", 0, FS_SEND_PATCH, FS_SEND_PATCH},
    {TAILS, LARGE, APPEND, "x", 0, FS_SEND_TAIL, FS_SEND_TAIL},
    {TAILS, LARGE, O_RDWR, "x", 0, FS_SEND_WHOLE, FS_SEND_WHOLE},
    {VALUES, LARGE, APPEND, "x", 0, FS_SEND_WHOLE, FS_SEND_WHOLE},
};

TEST(transfer, follows_from_the_change_and_the_store)
{
    static struct rig r;
    for (size_t i = 0; i < count_of(rows); i++) {
        const struct row *row = &rows[i];
        uint64_t handle;
        rig_begin(&r, "");
        r.kv.status.behind_min = row->accepts >= TAILS ? LARGE_MIN : 0;
        r.kv.status.patches = row->accepts >= PATCHES;
        r.kv.status.edits = row->accepts >= EDITS;
        (void)fake_put(&r.kv, "/f", row->old);
        const uint64_t node = rig_walk(&r, "f");
        EXPECT_INT(rig_open(&r, node, row->flags, &handle), 0);
        if (row->flags == O_RDWR) { /* so that the buffer has the old value */
            EXPECT_TEXT(rig_read_text(&r, node, handle), row->old);
        }
        EXPECT_INT(rig_write(&r, node, handle, 0, row->written, row->flags), 0);
        const struct fs_handle *h = fs_opened(r.fs, handle);
        h->writing->publication.lost_races = row->lost_races;
        if (fs_choose_transfer(h->writing, true) != row->expected ||
            fs_choose_transfer(h->writing, false) != row->without_edit) {
            fail_msg("row %zu has another transfer", i);
        }
        EXPECT_INT(rig_release(&r, node, handle), 0);
        rig_end(&r);
    }
}
