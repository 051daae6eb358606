/* Reads and writes members in the JSON format that etcd uses for them. */

#include "store/etcd/member.h"

#include <json-c/json.h>
#include <limits.h>

#include "lib/base/text.h"
#include "lib/proto/strict_json.h"

void etcd_member_fini(struct etcd_member *m)
{
    buf_fini(&m->name);
    buf_fini(&m->peer_urls);
    buf_fini(&m->client_urls);
    *m = (struct etcd_member){0};
}

static void add_string(struct buf *to, struct bytes from)
{
    buf_puts(to, "\"");
    for (size_t i = 0; i < from.size; i++) {
        const uint8_t c = from.data[i];
        if (c == '"' || c == '\\' || c < 0x20) {
            buf_printf(to, "\\u%04x", c);
        } else {
            buf_append_byte(to, c);
        }
    }
    buf_puts(to, "\"");
}

static void add_list(struct buf *to, const char *name, const struct buf *urls)
{
    struct bytes left = buf_bytes(urls);
    if (left.size == 0) {
        return;
    }
    buf_puts(to, name);
    for (bool first = true; left.size > 0; first = false) {
        const uint8_t *comma = memchr(left.data, ',', left.size);
        const size_t size =
            comma == NULL ? left.size : (size_t)(comma - left.data);
        buf_puts(to, first ? "[" : ",");
        add_string(to, (struct bytes){left.data, size});
        left = bytes_after(left, size + (comma != NULL));
    }
    buf_puts(to, "]");
}

void etcd_member_write(struct buf *to, const struct etcd_member *m)
{
    buf_printf(to, "{\"id\":%llu", (unsigned long long)m->id);
    add_list(to, ",\"peerURLs\":", &m->peer_urls);
    if (m->is_learner) {
        buf_puts(to, ",\"isLearner\":true");
    }
    if (m->name.size > 0) {
        buf_puts(to, ",\"name\":");
        add_string(to, buf_bytes(&m->name));
    }
    add_list(to, ",\"clientURLs\":", &m->client_urls);
    buf_puts(to, "}");
}

/* --- parsing JSON --- */

static bool read_string(struct json_object *string, struct buf *to)
{
    if (!json_object_is_type(string, json_type_string)) {
        return false;
    }
    buf_append(to,
               (struct bytes){(const uint8_t *)json_object_get_string(string),
                              (size_t)json_object_get_string_len(string)});
    return true;
}

/* Joins an array of strings with ','. An absent or null array is empty. */
static bool read_list(struct json_object *list, struct buf *to)
{
    bool ok = json_object_is_type(list, json_type_array);
    for (size_t i = 0; ok && i < json_object_array_length(list); i++) {
        if (to->size > 0) {
            buf_append_byte(to, ',');
        }
        ok = read_string(json_object_array_get_idx(list, i), to);
    }
    return ok || list == NULL;
}

static bool read_id(struct json_object *id, uint64_t *ret)
{
    if (!json_object_is_type(id, json_type_int) ||
        json_object_get_int64(id) < 0) {
        return false;
    }
    *ret = json_object_get_uint64(id);
    return true;
}

static bool read_fields(struct json_object *m, struct etcd_member *ret)
{
    struct json_object *field = json_object_object_get(m, "isLearner");
    ret->is_learner = json_object_is_type(field, json_type_boolean) &&
                      json_object_get_boolean(field);
    return (!json_object_object_get_ex(m, "id", &field) ||
            read_id(field, &ret->id)) &&
           (!json_object_object_get_ex(m, "name", &field) ||
            read_string(field, &ret->name)) &&
           read_list(json_object_object_get(m, "peerURLs"), &ret->peer_urls) &&
           read_list(json_object_object_get(m, "clientURLs"),
                     &ret->client_urls);
}

bool etcd_member_read(struct bytes json, struct etcd_member *ret)
{
    if (json.size == 0 || json.size > INT_MAX) {
        return false;
    }
    struct json_tokener *t = json_tokener_new();
    must(t != NULL);
    /* UTF-8 is not validated, because etcd_member_write() copies any bytes. */
    size_t end = 0;
    struct json_object *m = strict_json_parse(t, 0, json, &end);
    const bool ok = end == json.size &&
                    json_object_is_type(m, json_type_object) &&
                    read_fields(m, ret);
    json_object_put(m);
    json_tokener_free(t);
    return ok;
}
