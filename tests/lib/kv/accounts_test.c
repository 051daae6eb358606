/* Name IDs, which are stored data, and the accounts that they stand for. */

#include "lib/kv/accounts.h"
#include "tests/support/test.h"

#define POSTGRES 2085680424
/* These two names have the same name ID. */
#define TWIN_A "ojlcqt"
#define TWIN_B "qnsocc"

TEST(accounts, the_formula_never_changes)
{
    /* The standard check value of CRC-32C, for "123456789", is 0xe3069283. */
    EXPECT_INT(name_id_of(bytes_of("123456789")),
               2010000000 + 0xe3069283 % 130000000);
    EXPECT_INT(name_id_of(bytes_of("postgres")), POSTGRES);
    EXPECT(!is_name_id(2009999999) && is_name_id(2010000000));
    EXPECT(is_name_id(2139999999) && !is_name_id(2140000000));
}

TEST(accounts, no_name_leads_to_root_or_nobody)
{
    struct accounts a = {0};
    accounts_parse(&a, ACCOUNT_USER,
                   bytes_of("root:x:0:0::/:\npostgres:x:0:0::/:\n"
                            "nobody:x:65534:65534::/:\n"));
    EXPECT_INT(a.of[ACCOUNT_USER].count, 0);
    accounts_fini(&a);
}

TEST(accounts, malformed_lines_are_skipped)
{
    struct accounts a = {0};
    accounts_parse(
        &a, ACCOUNT_GROUP,
        bytes_of("\n:x:5:\n#old:x:6:\n+nis:x:7:\nshort:x\nsign:x:-1:\n"
                 "large:x:4294967295:\npostgres:x:113"));
    EXPECT_INT(a.of[ACCOUNT_GROUP].count, 1);
    EXPECT_INT(accounts_find(&a, ACCOUNT_GROUP, POSTGRES)->local_id, 113);
    EXPECT(accounts_find(&a, ACCOUNT_USER, POSTGRES) == NULL);
    accounts_fini(&a);
}

TEST(accounts, an_id_with_two_names_is_stored_under_the_first)
{
    struct accounts a = {0};
    accounts_parse(&a, ACCOUNT_USER, bytes_of("postgres:x:7:\nalias:x:7:\n"));
    EXPECT_INT(accounts_find_local(&a, ACCOUNT_USER, 7)->name_id, POSTGRES);
    EXPECT_INT(accounts_find(&a, ACCOUNT_USER, name_id_of(bytes_of("alias")))
                   ->local_id,
               7);
    accounts_fini(&a);
}

TEST(accounts, neither_of_two_colliding_names_gets_the_files)
{
    const uint32_t id = name_id_of(bytes_of(TWIN_A));
    struct accounts a = {0};
    EXPECT_INT(name_id_of(bytes_of(TWIN_B)), id);
    accounts_parse(&a, ACCOUNT_USER, bytes_of(TWIN_A ":x:7:\n"));
    EXPECT(accounts_find(&a, ACCOUNT_USER, id) != NULL);
    accounts_parse(&a, ACCOUNT_USER, bytes_of(TWIN_B ":x:8:\n"));
    EXPECT(accounts_find(&a, ACCOUNT_USER, id) == NULL);
    accounts_fini(&a);
}
