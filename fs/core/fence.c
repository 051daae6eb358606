#include "fs/core/fence.h"

#include "fs/core/author.h"
#include "fs/core/request.h"

struct kv_compare fs_fence_compare(const struct fs_fence *f)
{
    return (struct kv_compare){.keys = {.key = buf_bytes(&f->key)},
                               .target = KV_COMPARE_CREATE,
                               .number = f->revision};
}

void fs_fence_put(struct fs_fence *f, struct fs_request *r)
{
    fs_guard_wrap(&f->layer, fs_fence_compare(f).keys, KV_COMPARE_NOT_EQUAL,
                  f->revision, &r->txn.spec);
    r->fence = f;
    if (f->step == FS_FENCE_AUTHORIZES) {
        /* This attempt only checks the user's permissions. Without compares,
         * the store runs the transaction's empty branch, but still authorizes
         * the change in the other branch. */
        r->txn.spec.compares_count = 0;
    } else if (f->step == FS_FENCE_AS_MOUNT) {
        fs_author_drop_caller(&r->call, &f->author);
    }
}

bool fs_fence_take(struct fs_fence *f, struct fs_request *r)
{
    const enum status st = r->call.status;
    r->txn.spec = f->layer.inner;
    r->fence = NULL;
    if (f->step == FS_FENCE_AUTHORIZES) {
        f->step = st == ST_OK ? FS_FENCE_AS_MOUNT : FS_FENCE_AS_USER;
        return st != ST_OK;
    }
    if (st == ST_DENIED && r->call.caller != NULL) {
        f->step = FS_FENCE_AUTHORIZES;
        return false;
    }
    f->step = FS_FENCE_AS_USER;
    if (st == ST_OK && r->txn.result.succeeded) {
        f->refused = f->revision;
        return false;
    }
    if (st == ST_OK) {
        fs_guard_unwrap(&r->txn.result);
    }
    return true;
}

void fs_fence_fini(struct fs_fence *f)
{
    buf_fini(&f->locks);
    buf_fini(&f->key);
    buf_fini(&f->author);
}
