#include "cmd/share/local/neighbors.h"

#include <stdlib.h>

#include "cmd/share/local/records.h"
#include "cmd/share/local/reserved.h"
#include "lib/base/text.h"
#include "tests/support/test.h"

/* Stores the ledger of a share "web", in which one file has that size. */
static void store(const char *key, uint64_t size)
{
    struct ledger l = {.roots = {{"/srv/certs", "/cluster/srv/certs"}},
                       .roots_count = 1};
    struct records records;
    records_init(&records, "web");
    ledger_get(&l, "A/mail/cert")->loaded =
        (struct entry){.kind = ENTRY_FILE, .size = 1};
    ledger_get(&l, key)->loaded =
        (struct entry){.kind = ENTRY_FILE, .size = size};
    EXPECT_INT(records_create(&records, NULL), ST_OK);
    EXPECT_INT(records_write_ledger(&records, RECORDS_LEDGER, &l, NULL), ST_OK);
    ledger_fini(&l);
}

/* The share "mail" reads a part of "web", and a path that no share has. */
static struct neighbors look(const char *text)
{
    const struct share_settings s = {.name = "mail",
                                     .reads = "/srv/certs/mail /srv/other"};
    struct neighbors found;
    EXPECT_INT(neighbors_read(&s, text, &found, NULL), ST_OK);
    EXPECT_INT(found.unshared.size, sizeof "/srv/other");
    EXPECT_TEXT(buf_text(&found.unshared), "/srv/other");
    neighbors_fini(&found);
    return found;
}

TEST(neighbors, only_read_and_named_files_count)
{
    static const char complaint[] = "cannot load \"/srv/certs/mailer/cert\"";
    EXPECT_INT(setenv("KEELFS_ROOT", test_directory(), 1), 0);
    store("A/www/cert", 1);
    const struct neighbors first = look(complaint);
    EXPECT_INT(first.named, 0);
    store("A/mailer/cert", 1);
    EXPECT(look(complaint).read == first.read);
    EXPECT(look(complaint).named != 0);
    store("A/mail/cert", 2);
    EXPECT(look("").read != first.read);
    EXPECT_INT(unsetenv("KEELFS_ROOT"), 0);
}

TEST(neighbors, a_share_may_have_only_its_own_units)
{
    static const struct {
        const char *name;
        bool is_allowed;
    } rows[] = {{"/app.service", true},
                {"/app.service.d", true},
                {"/app.service.d/limits.conf", true},
                {"/job@.service", true},
                {"/job@a.service.d", true},
                {"", false},
                {"/app.service.wants", false},
                {"/app.service.d/keelfs-leader.conf", false},
                {"/other.service", false},
                {"/keelfs.service", false}};
    const struct share_settings s = {
        .mount = "/cluster",
        .units = "app.service job@*.service keelfs.service"};
    for (size_t i = 0; i < count_of(rows); i++) {
        scoped_buf path = {0};
        buf_printf(&path, SHARE_UNITS_DIR "%s", rows[i].name);
        EXPECT_INT(reserved_check(&s, 0, buf_text(&path), NULL),
                   rows[i].is_allowed ? ST_OK : ST_INVALID);
    }
}
