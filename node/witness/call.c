#include "node/witness/call.h"

#include "lib/base/time_units.h"

struct call {
    const struct witness_target *to;
    const struct witness_message *request;
    enum witness_message_type expected;
    struct loop *loop;
    struct connection *connection; /* NULL once the call has ended */
    struct buf received;
    struct witness_message response;
    enum status status;
    struct fault why;
};

static void finish(struct call *c, enum status st, const char *why)
{
    if (c->connection != NULL) {
        c->status = st;
        peer_why(&c->why, "%s", why);
        connection_close(c->connection);
        c->connection = NULL;
        loop_stop(c->loop);
    }
}

static void on_open(void *arg)
{
    struct call *c = arg;
    struct fault why;
    if (witness_check_key(c->connection, c->to->key, &why) == ST_OK) {
        witness_message_send(c->connection, c->request);
    } else {
        finish(c, ST_DENIED, why.text);
    }
}

static void on_data(void *arg, struct bytes data)
{
    struct call *c = arg;
    buf_append(&c->received, data);
    const enum status st = witness_message_take(&c->received, &c->response);
    if (st == ST_OK && c->response.type == c->expected) {
        finish(c, ST_OK, "");
    } else if (st == ST_OK && c->response.type == WITNESS_REFUSAL) {
        finish(c, ST_DENIED, c->response.text);
    } else if (st != ST_NOT_FOUND) {
        finish(c, ST_IO, "its response is malformed");
    }
}

static void on_end(void *arg, const char *why)
{
    finish(arg, ST_IO, why != NULL ? why : "it closed the connection");
}

static void time_out(void *arg)
{
    finish(arg, ST_IO, "timed out");
}

static enum status run(struct call *c, struct fault *reterr)
{
    struct peer_address address;
    struct tls *tls = NULL;
    const bool is_usable =
        peer_address_parse(c->to->address, &address, &c->why) == ST_OK &&
        witness_tls_new(c->to->key_file, false, &tls, &c->why) == ST_OK;
    c->status = is_usable
                    ? loop_new(&(struct loop_options){0}, &c->loop, &c->why)
                    : ST_INVALID;
    if (c->status == ST_OK) {
        struct loop_timer *limit = loop_timer_new(c->loop, time_out, c);
        loop_timer_at(limit, loop_now_ns() + c->to->timeout_ms * MS_NS);
        c->connection = connection_open(
            c->loop, &(struct connection_options){.address = &address,
                                                  .tls = tls,
                                                  .is_direct = true,
                                                  .on_open = on_open,
                                                  .on_data = on_data,
                                                  .on_end = on_end,
                                                  .arg = c});
        loop_run(c->loop);
        loop_timer_free(limit);
        loop_free(c->loop);
    }
    tls_free(tls);
    buf_fini(&c->received);
    return c->status == ST_OK
               ? ST_OK
               : fault_set(reterr, c->status, "cannot %s the witness at %s: %s",
                           c->status == ST_IO ? "reach" : "use", c->to->address,
                           c->why.text);
}

enum status witness_tell(const struct witness_target *to,
                         const struct witness_message *m, struct fault *reterr)
{
    return run(&(struct call){.to = to, .request = m, .expected = WITNESS_DONE},
               reterr);
}

enum status witness_inspect(const struct witness_target *to,
                            const struct raft_witness_request *probe,
                            struct raft_witness_response *ret,
                            struct fault *reterr)
{
    const struct witness_message m = {.type = WITNESS_INSPECT,
                                      .request = *probe};
    struct call c = {.to = to, .request = &m, .expected = WITNESS_RESPONSE};
    const enum status st = run(&c, reterr);
    *ret = c.response.response;
    return st;
}

enum status witness_retire(const struct witness_target *to,
                           struct fault *reterr)
{
    return witness_tell(to, &(struct witness_message){.type = WITNESS_RETIRE},
                        reterr);
}
