/* Users: a token is asked for with each connection and sent with each call. */

#include "client/internal.h"
#include "lib/proto/wire.h"

#define GRPC_UNAUTHENTICATED 16

size_t credentials_add(const struct client *c, struct grpc_metadata *ret)
{
    if (c->token.size == 0) {
        return 0;
    }
    *ret = (struct grpc_metadata){"token", buf_bytes(&c->token)};
    return 1;
}

void credentials_write(const struct client *c, struct buf *to)
{
    wire_add_text(to, 1, c->user);
    wire_add_text(to, 2, c->password);
}

bool credentials_take(struct client *c, struct bytes answer,
                      const struct grpc_outcome *how)
{
    static const char none[] = "etcdserver: authentication is not enabled";
    struct wire_reader r = wire_reader_of(answer);
    struct wire_field f;
    buf_clear(&c->token);
    if (how->code != GRPC_OK) {
        return bytes_equal(how->text, bytes_of(none));
    }
    while (wire_next(&r, &f)) {
        if (f.number == 2 && f.type == WIRE_BYTES) {
            buf_clear(&c->token);
            buf_append(&c->token, f.bytes);
        }
    }
    return !r.failed;
}

bool credentials_are_old(const struct grpc_outcome *how)
{
    static const char old[] = "etcdserver: revision of auth store is old";
    return how->answered && (how->code == GRPC_UNAUTHENTICATED ||
                             bytes_equal(how->text, bytes_of(old)));
}
