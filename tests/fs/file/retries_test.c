/* A file's only writer continues after failed syncs. Once a sync succeeds, the
 * store has what a local disk would have. */

#include <errno.h>
#include <fcntl.h>

#include "tests/fs/rig.h"

static struct rig r;
static uint64_t node, handle;
static char model[32];

/* Append, overwrite the First or Last byte, Shorten by one byte, Undo an
 * append, Empty. */
static const char edits[] = "AFLSUE";
/* The request is lost (-), or its response (?), or no sync is made (.). */
static const char outcomes[] = "-?.";

static void edit(char kind, char letter)
{
    const size_t size = strlen(model), last = size > 0 ? size - 1 : 0;
    if (strchr("AFL", kind) != NULL) {
        const char text[] = {letter, kind == 'A' ? '+' : '\0', '\0'};
        const size_t at = kind == 'A' ? size : kind == 'L' ? last : 0;
        EXPECT_INT(rig_write(&r, node, handle, at, text,
                             O_WRONLY | (kind == 'A' ? O_APPEND : 0)),
                   0);
        memcpy(model + at, text, kind == 'A' ? 2 : 1);
    } else {
        const size_t to = kind == 'E' || last == 0 ? 0 : last - (kind == 'U');
        EXPECT_INT(rig_truncate(&r, node, handle, to), 0);
        memset(model + to, 0, size - to);
    }
}

static void fail_sync(char outcome)
{
    r.kv.lie = ST_TIMEOUT;
    r.kv.lies = outcome == '?';
    r.kv.fail = outcome == '-' ? ST_TIMEOUT : ST_OK;
    if (outcome != '.' && rig_fsync(&r, node, handle) == 0) {
        EXPECT_TEXT(rig_value(&r, "/k"), model);
    }
    r.kv.lies = 0;
    r.kv.fail = ST_OK;
}

static void run_script(const char *script)
{
    char got[64], wanted[64];
    (void)strncpy(model, "old.", sizeof model);
    (void)fake_put(&r.kv, "/k", model);
    rig_run(&r);
    node = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, O_WRONLY | O_APPEND, &handle), 0);
    for (int i = 0; script[i] != '\0'; i++) {
        i % 2 == 0 ? edit(script[i], (char)('1' + i / 2))
                   : fail_sync(script[i]);
    }
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_INT(rig_release(&r, node, handle), 0);
    (void)snprintf(got, sizeof got, "%s %s", script, rig_value(&r, "/k"));
    (void)snprintf(wanted, sizeof wanted, "%s %s", script, model);
    EXPECT_TEXT(got, wanted);
    EXPECT(fake_get(&r.kv, "/k")->value.size == strlen(model));
}

static void run_scripts(bool has_edits, uint64_t behind_min)
{
    rig_begin(&r, "");
    r.kv.status.edits = has_edits;
    r.kv.status.behind_min = behind_min;
    for (int n = 0; n < 6 * 2 * 6 * 3 * 7; n++) {
        run_script((char[]){edits[n % 6], outcomes[n / 6 % 2],
                            edits[n / 12 % 6], outcomes[n / 72 % 3],
                            edits[n / 216], '\0'});
    }
    rig_end(&r);
}

TEST(retries, with_edits_in_the_store)
{
    run_scripts(true, 1 << 20);
}

TEST(retries, with_a_large_value)
{
    run_scripts(true, 1);
}

TEST(retries, with_an_older_store)
{
    run_scripts(false, 0);
    run_scripts(false, 1);
}

/* Programs undo an append that they could not sync. */
TEST(retries, only_the_undoing_of_an_append_needs_no_store)
{
    rig_begin(&r, "");
    (void)fake_put(&r.kv, "/k", "");
    node = rig_walk(&r, "k");
    EXPECT_INT(rig_open(&r, node, O_RDWR | O_APPEND, &handle), 0);
    EXPECT_INT(rig_write(&r, node, handle, 0, "line", O_RDWR | O_APPEND), 0);
    fail_sync('?');
    r.kv.fail = ST_TIMEOUT;
    EXPECT_INT(rig_truncate(&r, node, handle, 2), ETIMEDOUT);
    EXPECT_INT(rig_truncate(&r, node, handle, 0), 0);
    r.kv.fail = ST_OK;
    EXPECT_INT(rig_fsync(&r, node, handle), 0);
    EXPECT_TEXT(rig_value(&r, "/k"), "");
    EXPECT_INT(rig_release(&r, node, handle), 0);
    rig_end(&r);
}
