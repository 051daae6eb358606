/* Encodes requests, and decodes responses. */

#include "cmd/ctl/session_internal.h"
#include "lib/proto/json_write.h"

void session_pack(struct buf *to, const ProtobufCMessage *message)
{
    Etcdserverpb__RangeRequest local;
    if (session.reads_locally &&
        message->descriptor == &etcdserverpb__range_request__descriptor) {
        local = *(const Etcdserverpb__RangeRequest *)message;
        local.serializable = true;
        message = &local.base;
    }
    const size_t size = protobuf_c_message_get_packed_size(message);
    (void)protobuf_c_message_pack(message, buf_extend(to, size));
}

static void add_implied_fields(ProtobufCMessage *m)
{
    for (size_t i = 0; i < m->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *f = &m->descriptor->fields[i];
        void *at = (uint8_t *)m + f->offset;
        if (f->type != PROTOBUF_C_TYPE_MESSAGE ||
            (f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0) {
            continue;
        }
        if (f->label == PROTOBUF_C_LABEL_REPEATED) {
            ProtobufCMessage **list = *(ProtobufCMessage ***)at;
            const size_t count =
                *(size_t *)(void *)((uint8_t *)m + f->quantifier_offset);
            for (size_t j = 0; j < count; j++) {
                add_implied_fields(list[j]);
            }
            continue;
        }
        ProtobufCMessage **part = at;
        if (*part == NULL && json_is_implied(f)) {
            const ProtobufCMessageDescriptor *type = f->descriptor;
            *part = xcalloc(1, type->sizeof_message);
            protobuf_c_message_init(type, *part);
        }
    }
}

void *session_unpack(const ProtobufCMessageDescriptor *type, struct bytes b)
{
    ProtobufCMessage *message =
        protobuf_c_message_unpack(type, NULL, b.size, b.data);
    if (message != NULL) {
        add_implied_fields(message);
    }
    return message;
}

int64_t session_revision(const Etcdserverpb__ResponseHeader *header)
{
    if (header->revision <= 0) {
        ctl_fail(CTL_ERROR, "the server's response has no revision");
    }
    return header->revision;
}
