/* The functions that serve the mirror's requests. schedule.c shows their
 * stages. */
#ifndef CLIENT_MIRROR_REQUESTS_H
#define CLIENT_MIRROR_REQUESTS_H

#include "client/mirror/internal.h"

#define TICK_MS 200 /* interval for checking deadlines */
/* Values up to this size are copied to stay cached after a write. */
#define MIRROR_REUSED_BYTES_MAX (UINT64_C(64) << 10)

static inline struct kv_range *range_of(const struct mirror_request *req)
{
    return container_of(req->call, struct kv_range, call);
}

static inline struct kv_txn *txn_of(const struct mirror_request *req)
{
    return container_of(req->call, struct kv_txn, call);
}

/* --- schedule.c --- */

void mirror_hold_events(struct mirror_request *req, bool hold);
void mirror_request_free(struct mirror_request *req);
void mirror_respond(struct mirror_request *req, enum status st);
void mirror_end_soon(struct mirror_request *req, enum status st);
bool mirror_end_calls(struct mirror *m);
int64_t mirror_left_ms(const struct mirror_request *req);
void mirror_wait_for(struct mirror_request *req, int64_t revision);
void mirror_distrust(struct mirror *m);
void mirror_sync_request(struct mirror_request *req);
void mirror_renew_leases(struct mirror *m, struct bytes key);
bool mirror_run_requests(void *arg);
void mirror_abort_request(struct mirror_request *req, enum status st);
void mirror_on_time(void *arg);

/* --- patches.c --- */

/* Returns the planned transaction. A large value in its first put is replaced
 * by a patch if the key's current value is cached. */
struct kv_txn_spec mirror_shorten(struct mirror_request *req);
/* Returns the value that the request's edit has given the item, or NULL if that
 * is not known. Call it before the item is applied to the copy. */
struct payload *mirror_edited_value(const struct mirror_request *req,
                                    const struct kv_item *item);
/* Applies the committed patch to the entry's outdated value, if it has one. */
void mirror_keep_patched(struct mirror_keys *k, struct mirror_entry *e,
                         const struct kv_put *put);
/* Whether the transaction has a put that the server would not understand. */
bool mirror_lacks_support(const struct mirror *m,
                          const struct kv_txn_spec *spec);

/* --- reads.c --- */

void mirror_fetch(struct mirror_request *req, struct kv_keys keys,
                  int64_t limit);
/* Returns the key's entry if the request is the first attempt to read one small
 * value, and that is not cached. Otherwise returns NULL. */
const struct mirror_entry *
mirror_missing_small_value(const struct mirror_request *req);
bool mirror_reads_history(const struct mirror_request *req);
void mirror_forward_txn(struct mirror_request *req);
bool mirror_fetches_times(struct mirror_request *req,
                          const struct kv_range_spec *spec, bool serializable);
void mirror_read_range(struct mirror_request *req);

/* --- transactions.c --- */

void mirror_write_done(struct kv_call *call);
/* Whether the request is a write that was sent, and has not yet ended. */
bool mirror_is_writing(const struct mirror_request *req);
struct bytes mirror_author_of(struct mirror_request *req);
bool mirror_compares_locks(const struct kv_txn_spec *spec);
void mirror_run_txn(struct mirror_request *req);

#endif
