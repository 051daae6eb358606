/* The two clusters of `make-mirror`, and reading their keys.
 *
 * A *name* is a key without its site's prefix, so it is the same at both sites.
 * Every kv_item in this folder has a name in its field `key`. */
#ifndef CMD_STANDBY_SITES_H
#define CMD_STANDBY_SITES_H

#include "cmd/ctl/session.h"
#include "lib/kv/types.h"

#define SITE_RANGE "/etcdserverpb.KV/Range"

enum site { SITE_SOURCE, SITE_DESTINATION };

struct sites {
    struct bytes prefix[2]; /* by enum site */
    bool has_records;       /* both are keelfs, and files are copied as files */
    bool retries;           /* requests wait for the end of an outage */
    bool has_one_cluster;   /* both sites are the session's first cluster */
};
extern struct sites sites;

/* Replaces the contents of `to` with the site's key for a name. */
ProtobufCBinaryData site_key(enum site site, struct bytes name, struct buf *to);
/* Returns the range of all keys with the site's prefix. */
void site_range(enum site site, ProtobufCBinaryData *ret_key,
                ProtobufCBinaryData *ret_end);
/* Returns false if the key is not mirrored, as a lock record is not. `extra`
 * may be NULL. *ret borrows from `kv` and `extra`. */
bool site_item(enum site site, const Mvccpb__KeyValue *kv,
               const Etcdserverpb__Extra *extra, struct kv_item *ret);
/* Like site_item(), for key `i` of a response; false if there is none. */
bool site_item_at(enum site site, const Etcdserverpb__RangeResponse *r,
                  size_t i, struct kv_item *ret);

/* Like session_try_bytes(). With sites.retries, the request is repeated while
 * the site is unreachable. SIGINT or SIGTERM ends the process with status 0. */
void *site_try(enum site site, const char *path, struct bytes request,
               const ProtobufCMessageDescriptor *response_type,
               const char **ret_why);
void site_free(void *response);
Etcdserverpb__StatusResponse *site_status(enum site site);
bool site_is_keelfs(enum site site);
/* Returns true if both sites turn out to be the same cluster. */
bool sites_are_one_cluster(void);

/* Sends a RangeRequest. With sites.retries, it returns NULL if the revision
 * cannot be read, or if the source is unreachable and so must be verified
 * again. Every other failure ends the process. */
Etcdserverpb__RangeResponse *site_read(enum site site, const char *path,
                                       const Etcdserverpb__RangeRequest *q);
/* Reads one name, at `revision` or if that is 0 at the newest one. */
Etcdserverpb__RangeResponse *site_get(enum site site, struct bytes name,
                                      int64_t revision, bool with_value);

/* Lists a site's names in order, a page at a time. With sites.has_records, the
 * items have no values. */
struct listing {
    enum site site;
    int64_t revision; /* 0: the first page sets it */
    bool failed;      /* site_read() has returned NULL */
    int64_t count;    /* of all keys, without sites.has_records */

    Etcdserverpb__RangeResponse *page; /* private */
    size_t at;
};
/* *ret is valid until the next call. Returns false at the end or on failure. */
bool listing_next(struct listing *l, struct kv_item *ret);
void listing_fini(struct listing *l);

#endif
