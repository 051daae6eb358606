/* keelfspb.Page/History (lib/proto/overview.proto).
 *
 * The child process gets the call's token, and a connection that has the call's
 * address and no certificate. The member checks and logs each of its requests
 * as if the caller had sent it. */

#include <stdio.h>

#include "api/auth/internal.h"
#include "api/http/page_tasks.h"
#include "lib/net/grpc/grpc_clients.h"

static void serve(void *arg, int fd)
{
    const struct api_call *c = arg;
    const struct bytes address = grpc_call_address(c->grpc);
    char text[GRPC_HTTP_ADDRESS_SIZE];
    (void)snprintf(text, sizeof text, "%.*s", (int)address.size,
                   (const char *)address.data);
    grpc_server_adopt(c->api->server, fd, text);
}

static void respond(void *arg, struct bytes response, bool is_last)
{
    struct api_call *c = arg;
    buf_append(api_begin(c), response);
    if (is_last) {
        c->own = NULL;
        api_send_end(c);
    } else {
        (void)api_send(c); /* a few bytes, a few times a second */
    }
}

static void abandon(void *own)
{
    page_task_abandon(own);
}

void api_page_history(struct api_call *c, struct bytes message)
{
    struct api *a = c->api;
    const struct bytes user = c->identity.caller.user;
    scoped_buf flags = {0};
    if (!a->options.runs_page_tasks) {
        api_fail(c, API_NOT_SUPPORTED);
        return;
    }
    if (a->page_tasks == NULL) {
        a->page_tasks = page_tasks_new(a->loop);
    }
    page_task_add_flag(&flags, "auth-jwt-token", api_token_of(c->grpc));
    c->free_own = abandon;
    c->own = page_task_start(
        a->page_tasks,
        &(struct page_task_options){
            .request = message,
            .flags = buf_bytes(&flags),
            .caller = hash_bytes(
                user.size > 0 ? user : grpc_call_address(c->grpc), 0),
            .serve = serve,
            .respond = respond,
            .arg = c});
    if (c->own == NULL) {
        api_fail_status(c, ST_TOO_MANY);
    }
}
