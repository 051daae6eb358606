/* The removal of machines, against a registry that changes between two reads.
 * The linker replaces the registry's functions with the fakes below. */

#include "admin/enroll/agent.h"
#include "lib/base/text.h"
#include "tests/support/test.h"

#define MACHINE_ID "0123456789ab"
#define PEER_URL   "https://192.0.2.3:2380"

/* The registry has one machine. Its record gains the member ID, as it does at
 * the member's first start, after `reads_before_start` reads. */
static struct {
    int reads_before_start;
    bool is_member, is_removed;
} fake;

#define FAKE(name) typeof(name) fake_##name __asm__("__wrap_" #name)
FAKE(registry_get);
FAKE(registry_list);
FAKE(registry_select);
FAKE(registry_list_members);
FAKE(registry_members);
FAKE(registry_delete);
FAKE(registry_inspect);

/* There are no clients whose records could be purged. */
enum status fake_registry_inspect(struct registry *r,
                                  registry_inspector *inspect, int64_t arg,
                                  struct buf *ret)
{
    (void)inspect;
    (void)arg;
    (void)r;
    buf_clear(ret);
    return ST_OK;
}

enum status fake_registry_get(struct registry *r, const char *prefix,
                              const char *id, struct buf *ret,
                              bool *ret_is_root)
{
    (void)r;
    (void)ret_is_root;
    buf_clear(ret);
    if (strcmp(prefix, RECORD_MACHINE) != 0 || strcmp(id, MACHINE_ID) != 0) {
        return ST_NOT_FOUND;
    }
    fields_set(ret, "kind", "member");
    fields_set(ret, "name", "n3");
    fields_set(ret, "url", PEER_URL);
    if (fake.reads_before_start-- <= 0) {
        fields_set(ret, "member", "3");
    }
    return ST_OK;
}

enum status fake_registry_list(struct registry *r, const char *prefix,
                               struct buf *ret)
{
    (void)r;
    buf_clear(ret);
    if (strcmp(prefix, RECORD_MACHINE) == 0) {
        buf_puts(ret, MACHINE_ID);
        buf_append_byte(ret, 0);
    }
    return ST_OK;
}

/* Callers read each listed record again, so a longer list changes nothing. */
enum status fake_registry_select(struct registry *r, const char *prefix,
                                 registry_filter *is_wanted, const void *arg,
                                 struct buf *ret)
{
    (void)is_wanted;
    (void)arg;
    return fake_registry_list(r, prefix, ret);
}

enum status fake_registry_list_members(struct registry *r, struct buf *ret)
{
    return fake_registry_list(r, RECORD_MACHINE, ret);
}

enum status fake_registry_members(struct registry *r,
                                  const struct registry_member **ret,
                                  size_t *ret_count)
{
    static const struct registry_member member = {
        .id = 3, .name = "n3", .peer_url = PEER_URL};
    (void)r;
    *ret = &member;
    *ret_count = fake.is_member;
    return ST_OK;
}

/* A removal begins with a deletion. The error skips its other steps. */
enum status fake_registry_delete(struct registry *r, const char *prefix,
                                 const char *id)
{
    (void)r;
    (void)prefix;
    fake.is_removed |= strcmp(id, MACHINE_ID) == 0;
    return ST_STOPPED;
}

static bool cleanup_removes(bool is_member, int reads_before_start)
{
    struct agent a = {.id = "ba9876543210", .ca = pki_ca_new(NULL, 1)};
    fake.reads_before_start = reads_before_start;
    fake.is_member = is_member;
    fake.is_removed = false;
    const enum status st = reconcile_cluster(&a);
    pki_ca_free(a.ca);
    EXPECT_INT(st, fake.is_removed ? ST_STOPPED : ST_OK);
    return fake.is_removed;
}

TEST(machines, a_member_that_starts_during_the_cleanup_stays)
{
    for (int reads = 0; reads < 4; reads++) {
        EXPECT(!cleanup_removes(true, reads));
    }
}

TEST(machines, the_cleanup_removes_the_record_of_a_former_member)
{
    EXPECT(cleanup_removes(false, 0));
}
