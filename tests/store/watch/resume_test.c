/* Watches that resume from a revision that the history budget has compacted. */

#include "store/backend/deletion_summary.h"
#include "tests/store/rig.h"

static void begin(struct rig *r)
{
    rig_begin(r);
    r->format = STORE_FORMAT_MAX;
}

/* Compacts all revisions so far, and collects the garbage. */
static void compact_all(struct rig *r)
{
    (void)rig_do(r, "put noise 1");
    EXPECT_INT(rig_budget_compact(r, store_revision(r->store)), ST_OK);
    rig_deliver(r);
    rig_settle(r);
}

static bool resumes(struct rig *r, const char *key, const char *end,
                    int64_t revision)
{
    struct rig_watch w;
    rig_watch(r, &w, key, end, revision, false);
    rig_deliver(r);
    const bool continues = !w.ended;
    if (continues) {
        EXPECT_INT(store_watched(r->store, &w.watch), store_revision(r->store));
    }
    rig_unwatch(r, &w);
    return continues;
}

TEST(resume, only_watches_that_missed_a_change_end)
{
    struct rig r;
    begin(&r);
    (void)rig_do(&r, "grant 1 10");
    (void)rig_do(&r, "put idle/a 1");
    (void)rig_do(&r, "put changed/a 1");
    (void)rig_do(&r, "put deleted/a 1");
    (void)rig_do(&r, "put moved/a 1");
    (void)rig_do(&r, "put leased/a 1 lease=1");
    (void)rig_do(&r, "put noise 1"); /* 7 */
    (void)rig_do(&r, "put changed/a 2");
    (void)rig_do(&r, "del deleted/a");
    (void)rig_do(&r, "move moved/ target/ prefix");
    (void)rig_do(&r, "revoke 1 term=1");
    (void)rig_do(&r, "put brief/a 1");
    (void)rig_do(&r, "del brief/a"); /* 13 */
    compact_all(&r);
    rig_restart(&r);
    static const char *const missed[] = {"changed/", "deleted/", "moved/",
                                         "target/",  "leased/",  "brief/"};
    for (size_t i = 0; i < count_of(missed); i++) {
        char key[32];
        (void)snprintf(key, sizeof key, "%sa", missed[i]);
        EXPECT(!resumes(&r, missed[i], "+", 7));
        EXPECT(!resumes(&r, key, NULL, 7));
    }
    EXPECT(resumes(&r, "idle/a", NULL, 7));
    EXPECT(resumes(&r, "idle/", "+", 7));
    EXPECT(resumes(&r, "empty/", "+", 7));
    EXPECT(resumes(&r, "deleted/b", NULL, 7));
    EXPECT(resumes(&r, "deleted/", "+", 10));
    rig_end(&r);
}

TEST(resume, a_compaction_by_a_client_ends_idle_watches_as_in_etcd)
{
    struct rig r;
    begin(&r);
    (void)rig_do(&r, "put a 1");
    for (int i = 0; i < 5; i++) {
        compact_all(&r); /* 3 to 7 */
    }
    EXPECT(resumes(&r, "a", NULL, 3));
    EXPECT_INT(rig_compact(&r, 5), ST_OK); /* the budget was there first */
    EXPECT(!resumes(&r, "a", NULL, 4));
    EXPECT(resumes(&r, "a", NULL, 5));
    (void)rig_do(&r, "put noise 1");
    EXPECT_INT(rig_compact(&r, 8), ST_OK);
    EXPECT(!resumes(&r, "a", NULL, 7));
    compact_all(&r);
    EXPECT(!resumes(&r, "a", NULL, 7));
    EXPECT(resumes(&r, "a", "+", 8));
    rig_end(&r);
}

/* etcd's Go client resumes from the revision at which the watch was created. */
TEST(resume, a_put_at_the_start_revision_is_delivered)
{
    struct rig r;
    struct rig_watch w;
    begin(&r);
    (void)rig_do(&r, "put a 1");
    (void)rig_do(&r, "put a 2"); /* 3 */
    compact_all(&r);
    (void)rig_do(&r, "put a 3");
    rig_watch(&r, &w, "a", NULL, 3, false);
    rig_deliver(&r);
    EXPECT_TEXT(rig_heard(&w), "3 put a=2\n--\n5 put a=3\n--\n");
    rig_unwatch(&r, &w);
    rig_watch(&r, &w, "a", NULL, 3, true); /* but its prev_kv is gone */
    rig_deliver(&r);
    EXPECT_TEXT(rig_heard(&w), "end COMPACTED 4\n");
    rig_unwatch(&r, &w);
    rig_end(&r);
}

TEST(resume, many_deletions_cost_only_their_own_prefix_its_precision)
{
    struct rig r;
    char long_name[DELETIONS_KEY_MAX + 20] = {0};
    begin(&r);
    memset(long_name, 'x', sizeof long_name - 1);
    (void)rig_do(&r, "put /app/deep/down/a 1");
    (void)rig_do(&r, "put /app/deep/down/c 1");
    (void)rig_do(&r, "put /jobs/7777 stays");
    (void)rig_do(&r, "del /app/ to=/app0"); /* 5 */
    for (unsigned i = 0; i < 3000; i++) {
        const unsigned name = i * 2654435761U;
        (void)rig_do(&r, "put /jobs/%08x%s 1", name, long_name);
        (void)rig_do(&r, "del /jobs/%08x%s", name, long_name);
        if (i % 1000 == 999) {
            compact_all(&r);
        }
    }
    EXPECT(store_record(r.store, DELETIONS_RECORD).size <
           (size_t)DELETIONS_INTERVALS_MAX * (2 * DELETIONS_KEY_MAX + 16));
    EXPECT(resumes(&r, "/app/deep/down/b", "+", 5));
    EXPECT(resumes(&r, "/config/", "+", 5));
    EXPECT(resumes(&r, "/jobs/7777", NULL, 5));
    for (unsigned i = 0; i < 3000; i += 7) {
        char key[sizeof long_name + 20];
        (void)snprintf(key, sizeof key, "/jobs/%08x%s", i * 2654435761U,
                       long_name);
        EXPECT(!resumes(&r, key, NULL, 5));
        EXPECT(!resumes(&r, key, "+", 5));
    }
    rig_end(&r);
}

/* A key that was checked early is changed and compacted before the check ends.
 */
TEST(resume, a_large_range_is_checked_in_slices)
{
    struct rig r;
    struct rig_watch w;
    begin(&r);
    r.options.watch_changes_max = 4;
    rig_restart(&r);
    for (int i = 0; i < 320; i++) {
        (void)rig_do(&r, "put k%03d 1", i);
    }
    compact_all(&r);
    compact_all(&r);
    EXPECT(resumes(&r, "k", "+", 322));
    rig_watch(&r, &w, "k", "+", 322, false);
    for (int i = 0; i < 5; i++) {
        EXPECT(store_deliver(r.store, r.outcome.header));
        EXPECT_INT(store_watched(r.store, &w.watch), 321);
    }
    (void)rig_do(&r, "put k000 2");
    (void)rig_do(&r, "put k000 3");
    (void)rig_do(&r, "put noise 1");
    EXPECT_INT(rig_budget_compact(&r, 326), ST_OK);
    (void)store_deliver(r.store, r.outcome.header);
    rig_flush(&r);
    rig_deliver(&r);
    EXPECT_TEXT(rig_heard(&w), "end COMPACTED 326\n");
    rig_unwatch(&r, &w);
    rig_end(&r);
}

/* Release 0.3.0 writes no summary, and keeps one that it finds unchanged. */
TEST(resume, without_a_current_summary_only_existing_keys_resume)
{
    for (int is_outdated = 0; is_outdated < 2; is_outdated++) {
        struct rig r;
        struct buf record = {0};
        rig_begin(&r);
        r.format = 3;
        (void)rig_do(&r, "put a 1");
        (void)rig_do(&r, "put b 1");
        compact_all(&r); /* 4 */
        if (is_outdated) {
            buf_append(&record, store_record(r.store, DELETIONS_RECORD));
        }
        (void)rig_do(&r, "del b");
        rig_flush(&r);
        compact_all(&r); /* 6 */
        EXPECT_INT(store_keep_record(r.store, DELETIONS_RECORD,
                                     buf_bytes(&record), &r.fault),
                   ST_OK);
        rig_restart(&r);
        compact_all(&r);
        EXPECT(resumes(&r, "a", NULL, 4));
        EXPECT(!resumes(&r, "b", NULL, 4));
        EXPECT(!resumes(&r, "b", "+", 4));
        EXPECT(resumes(&r, "b", "+", 6));
        buf_fini(&record);
        rig_end(&r);
    }
}
