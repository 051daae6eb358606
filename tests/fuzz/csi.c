/* The requests that publish and unpublish a volume. */

#include "cmd/csi/request.h"
#include "lib/base/comma_list.h"
#include "lib/pki/fields.h"
#include "lib/proto/wire.h"
#include "tests/fuzz/fuzz.h"

static void check_options(const char *options)
{
    for (const char *at = options;; at++) {
        must(comma_list_has(
            "prefix,consistency,events,uid,gid,fmode,dmode,lost_locks,ro,rw",
            at, strcspn(at, "=,")));
        at += strcspn(at, ",");
        if (*at == '\0') {
            return;
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes message = {data, size};
    struct csi_request r;
    struct fault why;
    if (csi_read_publish(message, &r, &why) == ST_OK) {
        must(fields_get(&r.volume, "target")[0] == '/');
        check_options(fields_get(&r.volume, "options"));
        fuzz_touch(r.secret.key);
    }
    csi_request_fini(&r);
    if (csi_read_unpublish(message, &r, &why) == ST_OK) {
        must(fields_get(&r.volume, "target")[0] == '/');
    }
    csi_request_fini(&r);
    return 0;
}

static void add_entry(struct buf *to, uint32_t map, const char *key,
                      const char *value)
{
    const size_t entry = wire_begin(to, map);
    wire_add_text(to, 1, key);
    wire_add_text(to, 2, value);
    wire_end(to, entry);
}

bool fuzz_seed(size_t n, struct buf *to)
{
    static const char *const prefixes[] = {"/app/", "/app/,cache_dir=/etc"};
    if (n >= count_of(prefixes)) {
        return false;
    }
    wire_add_text(to, 1, "id");
    wire_add_text(to, 2, "/target");
    wire_add_text(to, 4, "/target");
    /* A mount with the group 7, for a single writer. */
    wire_add_text(to, 5, "\022\003\032\0017\032\002\010\001");
    add_entry(to, 7, "client.key", "key");
    add_entry(to, 8, "prefix", prefixes[n]);
    add_entry(to, 8, "uid", "1000");
    add_entry(to, 8, "csi.storage.k8s.io/pod.name", "web");
    return true;
}
