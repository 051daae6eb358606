#include "node/users.h"

#include "node/node_internal.h"
#include "store/auth.h"
#include "store/quota/quota.h"

void node_list_users(const struct node *n, const char *prefix, struct buf *to)
{
    const struct bytes wanted = bytes_of(prefix);
    const struct auth_spec spec = {.op = AUTH_USER_LIST};
    struct store_results *memory = store_results_new();
    struct auth_result all;
    const enum status st = store_auth_ask(n->store, &spec, NULL, memory, &all);
    for (size_t i = 0; st == ST_OK && i < all.names_count; i++) {
        if (bytes_starts_with(all.names[i], wanted)) {
            buf_append(to, bytes_after(all.names[i], wanted.size));
            buf_append_byte(to, 0);
        }
    }
    store_results_free(memory);
}

struct bytes node_auth_record(const struct node *n)
{
    return store_record(n->store, "auth");
}

void node_each_quota(const struct node *n,
                     void (*visit)(void *arg, const struct kv_quota *q),
                     void *arg)
{
    struct store_results *memory = store_results_new();
    const struct kv_quota *all;
    const size_t count = store_quotas(n->store, memory, &all);
    for (size_t i = 0; i < count; i++) {
        visit(arg, &all[i]);
    }
    store_results_free(memory);
}
