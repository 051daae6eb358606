/* Versions as the items that callers see. */

#include "store/backend/authors.h"
#include "store/large/chunks.h"

enum status item_of_version(const struct store *s, struct arena *a,
                            struct bytes key, struct version *v,
                            struct item_shape shape, struct kv_item *ret,
                            struct fault *reterr)
{
    const bool was_pieced = v->pieced; /* then it is a copy already */
    enum status st = version_find_author(s, v, reterr);
    if (st == ST_OK && !shape.keys_only) {
        st = value_whole(s, a, key, v, reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    *ret = (struct kv_item){
        .key = shape.copy ? arena_copy(a, key) : key,
        .value_size = v->value_size,
        .value_sum = v->pieced ? v->whole_crc : v->value_crc,
        .create_revision = v->create_revision,
        .mod_revision = v->mod_revision,
        .version = v->version,
        .lease = v->lease,
        .ino = v->ino,
        .mtime_ns = v->mtime_ns,
        .written_ns = v->written_ns,
        .changed_ns = v->changed_ns,
        .attrs_older = v->attrs_older,
        .attrs = shape.copy ? arena_copy(a, v->attrs) : v->attrs,
        .author = shape.copy ? arena_copy(a, v->author) : v->author,
    };
    if (!shape.keys_only) {
        ret->value =
            shape.copy && !was_pieced ? arena_copy(a, v->value) : v->value;
    }
    return ST_OK;
}
