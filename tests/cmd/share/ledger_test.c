#include "cmd/share/rules/ledger.h"

#include "cmd/share/rules/ignore.h"
#include "cmd/share/rules/ledger_codec.h"
#include "tests/support/test.h"

static const struct share_root app = {"/etc/app", "/cluster/etc/app"};
static const struct share_root conf = {"/etc/a.conf", "/cluster/etc/a.conf"};

static struct entry entry_of(enum entry_kind kind, uint32_t mode,
                             const char *contents)
{
    struct entry e = {.kind = kind, .mode = mode};
    if (entry_has_contents(&e)) {
        e.size = strlen(contents);
        sha256(bytes_of(contents), e.hash);
    }
    return e;
}

/* Gives every stored field a value of its own. */
static void fill(struct ledger *l)
{
    *l = (struct ledger){.roots = {app, conf},
                         .roots_count = 2,
                         .joined = 2,
                         .serial = 3,
                         .newest_ns = 4,
                         .cluster = UINT64_MAX,
                         .verdict_serial = 6,
                         .revision = 7,
                         .accounts = 8,
                         .lost = LOST_OLD_CLUSTER,
                         .has_displaced = true,
                         .has_had_service = true,
                         .needs_restart = true,
                         .own_failure = {OUTCOME_STOPPED, 9, 10, 11},
                         .shared_failure = {OUTCOME_TIMED_OUT, 12, 13, 14},
                         .known_bad = 15};
    ledger_get(l, "A")->base = entry_of(ENTRY_DIRECTORY, 02750, "");
    ledger_get(l, "A/new")->failed = 16;
    struct share_path *p = ledger_get(l, "B");
    p->base = entry_of(ENTRY_FILE, 0640, "base");
    p->base.uid = UINT32_MAX;
    p->base.gid = 17;
    p->loaded = entry_of(ENTRY_FILE, 0600, "loaded");
    p->shared = entry_of(ENTRY_LINK, 0, "shared");
    p->packaged = entry_of(ENTRY_FILE, 0644, "packaged");
    p->package = PACKAGE_EDITED;
    p->revision = 18;
    p->failed = UINT64_MAX;
    p->may_be_mirrored = p->keeps_copy = true;
    p->own.known = (struct version_pair){p->base, p->loaded};
    p->own.planned = (struct version_pair){p->packaged, p->shared};
    p->own.is_unclear = true;
    p->identity.followed = UINT64_MAX - 1;
    p->cut_ns = 21;
    versions_add(&p->earlier, 19);
    for (uint64_t i = 0; i < VERSIONS_MAX; i++) {
        versions_add(&p->seen, 20 + i);
    }
}

static void encode_filled(struct buf *ret)
{
    struct ledger l;
    fill(&l);
    ledger_encode(&l, ret);
    ledger_fini(&l);
}

static void expect_same_path(const struct share_path *a,
                             const struct share_path *b)
{
    EXPECT(entry_equal(&a->base, &b->base));
    EXPECT(entry_equal(&a->loaded, &b->loaded));
    EXPECT(entry_equal(&a->shared, &b->shared));
    EXPECT(entry_equal(&a->packaged, &b->packaged));
    EXPECT_INT(a->package, b->package);
    EXPECT_INT(a->revision, b->revision);
    EXPECT_INT(a->failed, b->failed);
    EXPECT_INT(a->identity.followed, b->identity.followed);
    EXPECT_INT(a->cut_ns, b->cut_ns);
    EXPECT_INT(a->may_be_mirrored, b->may_be_mirrored);
    EXPECT_INT(a->keeps_copy, b->keeps_copy);
    assert_memory_equal(&a->earlier, &b->earlier, sizeof a->earlier);
    assert_memory_equal(&a->seen, &b->seen, sizeof a->seen);
}

static void expect_failure(struct failure f, enum outcome o, uint64_t stamp)
{
    EXPECT_INT(f.outcome, o);
    EXPECT(f.stamp == stamp && f.version == stamp + 1 && f.run == stamp + 2);
}

TEST(ledger, every_stored_field_is_read_back)
{
    scoped_arena arena = {0};
    scoped_buf data = {0};
    struct ledger wanted, l = {0};
    fill(&wanted);
    ledger_encode(&wanted, &data);
    EXPECT(ledger_decode(buf_bytes(&data), &arena, &l));
    EXPECT_INT(l.roots_count, 2);
    EXPECT_TEXT(l.roots[1].local, conf.local);
    EXPECT_TEXT(l.roots[1].source, conf.source);
    EXPECT(l.joined == 2 && l.serial == 3 && l.newest_ns == 4);
    EXPECT(l.cluster == UINT64_MAX && l.verdict_serial == 6);
    EXPECT(l.revision == 7 && l.accounts == 8 && l.known_bad == 15);
    EXPECT_INT(l.lost, LOST_OLD_CLUSTER);
    EXPECT(l.has_displaced);
    EXPECT(l.has_had_service && !l.needs_reload && l.needs_restart);
    expect_failure(l.own_failure, OUTCOME_STOPPED, 9);
    expect_failure(l.shared_failure, OUTCOME_TIMED_OUT, 12);
    EXPECT_INT(l.paths.count, 3);
    ledger_each(p, &wanted)
    {
        expect_same_path(ledger_get(&l, p->key), p);
    }
    ledger_fini(&l);
    ledger_fini(&wanted);
}

TEST(ledger, records_follow_their_root_to_another_letter)
{
    scoped_arena arena = {0};
    scoped_buf data = {0};
    struct ledger old,
        l = {.roots = {conf, {"/etc/b", "/cluster/etc/b"}}, .roots_count = 2};
    fill(&old);
    ledger_encode(&old, &data);
    EXPECT(ledger_decode(buf_bytes(&data), &arena, &l));
    EXPECT_INT(l.paths.count, 1);
    expect_same_path(ledger_get(&l, "A"), ledger_get(&old, "B"));
    EXPECT_INT(l.joined, 1);
    EXPECT(l.revision == 0 && l.newest_ns == 0 && l.verdict_serial == 0);
    ledger_fini(&l);
    ledger_fini(&old);
}

TEST(ledger, a_root_with_another_source_joins_again)
{
    scoped_arena arena = {0};
    scoped_buf data = {0};
    struct ledger l = {.roots = {app, {conf.local, "/cluster/other"}},
                       .roots_count = 2};
    encode_filled(&data);
    EXPECT(ledger_decode(buf_bytes(&data), &arena, &l));
    EXPECT_INT(l.joined, 0);
    EXPECT_INT(ledger_get(&l, "B")->base.kind, ENTRY_NONE);
    EXPECT_INT(ledger_get(&l, "A")->base.kind, ENTRY_DIRECTORY);
    ledger_fini(&l);
}

/* A link has changed. The stored ledger has no identity for that root. */
TEST(ledger, a_root_with_another_local_path_does_not_join_again)
{
    for (uint32_t joined = 0; joined < 2; joined++) {
        scoped_arena arena = {0};
        scoped_buf data = {0};
        const struct ledger old = {
            .roots = {app}, .roots_count = 1, .joined = joined};
        struct ledger l = {.roots = {{"/srv/other", app.source}},
                           .roots_count = 1};
        ledger_encode(&old, &data);
        EXPECT(ledger_decode(buf_bytes(&data), &arena, &l));
        EXPECT_INT(l.joined, joined);
        EXPECT_INT(l.paths.count, joined); /* dpkg's notes have only changes */
        EXPECT_INT(ledger_root(&l, 0)->identity.followed,
                   joined != 0 ? IDENTITY_UNKNOWN : IDENTITY_NONE);
        ledger_fini(&l);
    }
}

/* 0.12.0 has shared such files. */
TEST(ledger, the_record_of_a_scratch_name_is_dropped)
{
    scoped_arena arena = {0};
    scoped_buf data = {0};
    struct ledger old = {.roots = {app}, .roots_count = 1}, l = {0};
    ledger_get(&old, "A/conf")->base = entry_of(ENTRY_FILE, 0644, "");
    ledger_get(&old, "A/conf.pacnew")->base = entry_of(ENTRY_FILE, 0644, "");
    ledger_encode(&old, &data);
    EXPECT(ledger_decode(buf_bytes(&data), &arena, &l));
    EXPECT_INT(l.paths.count, 1);
    EXPECT_TEXT(l.first->key, "A/conf");
    ledger_fini(&l);
    ledger_fini(&old);
}

static void expect_refusal(struct bytes data)
{
    scoped_arena arena = {0};
    struct ledger l = {0};
    EXPECT(!ledger_decode(data, &arena, &l));
    EXPECT(l.roots_count == 0 && l.paths.count == 0 && l.joined == 0);
}

TEST(ledger, damaged_data_changes_nothing)
{
    scoped_buf data = {0};
    encode_filled(&data);
    for (size_t i = 0; i < data.size; i++) {
        expect_refusal((struct bytes){data.data, i});
        data.data[i] ^= 1;
        expect_refusal(buf_bytes(&data));
        data.data[i] ^= 1;
    }
    data.size -= sizeof(uint64_t) + 1; /* within the last record */
    ledger_seal(&data);
    expect_refusal(buf_bytes(&data));
}

TEST(ledger, a_later_format_is_refused)
{
    scoped_buf data = {0};
    encode_filled(&data);
    data.data[0]++;
    data.size -= sizeof(uint64_t);
    ledger_seal(&data);
    expect_refusal(buf_bytes(&data));
}

TEST(ledger, no_key_leaves_its_root)
{
    static const char *const bad[] = {"",    "a",    "C",      "AB",   "A/",
                                      "A/.", "A/..", "A/../x", "A//x", "/A"};
    const struct ledger l = {.roots = {app, conf}, .roots_count = 2};
    for (size_t i = 0; i < count_of(bad); i++) {
        EXPECT(!key_is_valid(&l, bad[i]));
    }
    EXPECT(key_is_valid(&l, "B"));
    EXPECT(key_is_valid(&l, "A/.../.x/..y"));
}

TEST(ledger, files_of_editors_and_packages_are_scratch)
{
    EXPECT(ignore_is_scratch(".a.conf.swp") && ignore_is_scratch("a.conf~"));
    EXPECT(ignore_is_scratch("a.conf.dpkg-new") && ignore_is_scratch(".git"));
    EXPECT(ignore_is_scratch("a.pacnew") && ignore_is_scratch("a.pacsave.1"));
    EXPECT(ignore_is_scratch("a.rpmorig") && !ignore_is_scratch("proxy.pac"));
    EXPECT(!ignore_is_scratch("a.conf") && !ignore_is_scratch(".htaccess"));
}

/* Stored verdicts have it, and other releases compare it with theirs. 0.11.0
 * has stored these numbers for the same tree. */
TEST(ledger, the_version_has_a_fixed_formula)
{
    struct ledger l = {.roots = {app}, .roots_count = 1};
    ledger_get(&l, "A")->shared = entry_of(ENTRY_DIRECTORY, 0755, "");
    ledger_get(&l, "A/d")->shared = entry_of(ENTRY_DIRECTORY, 02750, "");
    ledger_get(&l, "A/d.conf")->shared = entry_of(ENTRY_FILE, 0644, "one\n");
    ledger_get(&l, "A/d.conf")->revision = 9;
    ledger_get(&l, "A/d/x")->shared = entry_of(ENTRY_FILE, 0600, "two\n");
    ledger_get(&l, "A/d/x")->revision = 7;
    ledger_get(&l, "A/link")->shared = entry_of(ENTRY_LINK, 0, "d/x");
    ledger_get(&l, "A/local")->local = entry_of(ENTRY_FILE, 0644, "");
    const struct share_version version = ledger_version(&l);
    EXPECT_INT(version.names, UINT64_C(0xc5dc96759516fbe2));
    EXPECT_INT(version.scope, UINT64_C(0xe3b0c44298fc1c14));
    EXPECT_INT(version.revision, 9);
    ledger_fini(&l);
}
