/* Logs in to get a token, and recognizes the errors that mean that a token is
 * no longer valid. */

#include "client/channel.h"
#include "client/error.h"
#include "lib/proto/wire.h"

static void login_ended(struct channel_call *q)
{
    struct channel *ch = container_of(q, struct channel, login);
    struct wire_reader r = wire_reader_of(buf_bytes(&q->reply));
    struct bytes token;
    while (q->code == GRPC_OK && wire_next_bytes(&r, 2, &token)) {
        buf_clear(&ch->credentials->token);
        buf_append(&ch->credentials->token, token);
    }
    ch->is_logged_in =
        q->code == GRPC_OK
            ? !r.failed
            : status_of_text(bytes_of(q->why), ST_IO) == ST_AUTH_NOT_ENABLED;
    if (ch->on_login != NULL) {
        ch->on_login(ch);
    }
}

void channel_login(struct channel *ch, int64_t timeout_ms,
                   void (*done)(struct channel *ch))
{
    scoped_buf request = {0};
    wire_add_text(&request, 1, ch->credentials->user);
    wire_add_text(&request, 2, ch->credentials->password);
    buf_clear(&ch->credentials->token);
    ch->on_login = done;
    ch->login.done = login_ended;
    channel_ask(ch, &ch->login, CHANNEL_LOGIN, timeout_ms, buf_bytes(&request));
}

bool credentials_are_old(int code, struct bytes text)
{
    const enum status st = status_of_text(text, ST_IO);
    /* ST_USER_EMPTY means that authentication was enabled after the login. */
    return code == GRPC_UNAUTHENTICATED || st == ST_AUTH_TOKEN ||
           st == ST_AUTH_OLD_REVISION || st == ST_USER_EMPTY;
}

bool credentials_ended_watch(bool had_token, struct bytes text)
{
    return credentials_are_old(GRPC_UNKNOWN, text) ||
           (!had_token && status_of_text(text, ST_IO) == ST_DENIED);
}

struct bytes channel_reason(struct bytes reason)
{
    static const char before[] = "desc = ";
    const size_t size = sizeof before - 1;
    const uint8_t *at = reason.size == 0
                            ? NULL
                            : memmem(reason.data, reason.size, before, size);
    return at == NULL ? reason
                      : bytes_after(reason, (size_t)(at - reason.data) + size);
}
