#include "cmd/local/short_author.h"

#include "admin/status/overview.h"
#include "cmd/ctl/own_author.h"
#include "cmd/local/local_machine.h"
#include "lib/base/text.h"

#define NAMES_TIMEOUT_MS 1000

static bool omits_machine_names;

void short_author_omit_machine_names(void)
{
    omits_machine_names = true;
}

/* Returns "" for a machine that was removed, or that this one may not see. */
static const char *machine_name(struct bytes id)
{
    static struct machine own;
    static struct arena arena;
    static struct overview cluster;
    static char own_id[PKI_ID_SIZE];
    static const char *own_name;
    if (omits_machine_names) {
        return "";
    }
    if (own_name == NULL) {
        machine_open(&own);
        machine_id(own.pki, own_id);
        own_name = machine_own_name(&arena);
    }
    if (bytes_equal(id, bytes_of(own_id))) {
        return own_name;
    }
    if (own_id[0] != '\0' && cluster.machines == NULL) {
        scoped_buf settings = {0};
        (void)settings_read(&own, SETTINGS_EFFECTIVE, &settings);
        overview_collect(
            own.pki, fields_get(&settings, "ETCD_INITIAL_ADVERTISE_PEER_URLS"),
            NAMES_TIMEOUT_MS, &cluster);
    }
    for (size_t i = 0; cluster.machines != NULL && i < cluster.machines_count;
         i++) {
        if (bytes_equal(id, bytes_of(cluster.machines[i].id))) {
            return cluster.machines[i].name;
        }
    }
    return "";
}

/* Returns false, and appends nothing, if the author lacks the field. */
static bool put_field(struct buf *to, const char *before, struct bytes author,
                      enum kv_author_tag tag)
{
    const struct bytes value = kv_author_field(author, tag);
    buf_puts(to, value.size > 0 ? before : "");
    kv_author_value_text(to, value);
    return value.size > 0;
}

/* Returns nothing unless the verified user is a machine. */
static struct bytes machine_id_in(struct bytes author)
{
    const struct bytes user = kv_author_field(author, KV_AUTHOR_USER);
    const struct bytes prefix = bytes_of(PKI_MACHINE_USER);
    return bytes_starts_with(user, prefix) ? bytes_after(user, prefix.size)
                                           : BYTES_NONE;
}

static void put_verified_party(struct buf *to, struct bytes author)
{
    const struct bytes id = machine_id_in(author);
    if (id.size > 0) {
        const struct bytes name = bytes_of(machine_name(id));
        buf_puts(to, name.size > 0 ? "" : "machine ");
        kv_author_value_text(to, name.size > 0 ? name : id);
    } else if (!put_field(to, "", author, KV_AUTHOR_USER) &&
               !put_field(to, "", author, KV_AUTHOR_ADDRESS) &&
               !put_field(to, "", author, KV_AUTHOR_CAUSE)) {
        buf_puts(to, "unknown");
    }
}

void short_author_put_user(struct buf *to, struct bytes author)
{
    const bool has_user = put_field(to, "", author, KV_AUTHOR_PERSON) ||
                          put_field(to, "", author, KV_AUTHOR_LOGIN) ||
                          put_field(to, "uid ", author, KV_AUTHOR_UID);
    if (!has_user || kv_author_field(author, KV_AUTHOR_ADDRESS).size > 0) {
        /* A machine chooses its name, which alone would look like a user's. */
        const bool is_machine = machine_id_in(author).size > 0;
        buf_puts(to, has_user ? " via " : is_machine ? "unknown via " : "");
        put_verified_party(to, author);
        return;
    }
    const bool is_unnamed = bytes_equal(
        kv_author_field(author, KV_AUTHOR_MEMBER), bytes_of("default"));
    (void)put_field(to, " on ", author,
                    is_unnamed ? KV_AUTHOR_HOST : KV_AUTHOR_MEMBER);
}

void short_author_put(struct buf *to, struct bytes author)
{
    short_author_put_user(to, author);
    const struct bytes program = kv_author_field(author, KV_AUTHOR_PROGRAM);
    if (bytes_starts_with(program, bytes_of(UNDO_PROGRAM))) {
        buf_puts(to, ", undo");
    } else if (bytes_starts_with(program, bytes_of(REVERT_PROGRAM))) {
        buf_puts(to, ", revert");
    } else {
        (void)put_field(to, ", ", author, KV_AUTHOR_PROGRAM);
    }
}

void short_author_put_machine(struct buf *to, struct bytes author)
{
    const struct bytes id = machine_id_in(author);
    struct bytes name = bytes_of(id.size > 0 ? machine_name(id) : "");
    name = name.size > 0 ? name : kv_author_machine(author);
    kv_author_value_text(to, name.size > 0 ? name : bytes_of("unknown"));
}
