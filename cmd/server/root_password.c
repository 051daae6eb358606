#include "cmd/server/root_password.h"

#include <stdlib.h>

#include "cmd/common/container.h"
#include "lib/base/file.h"
#include "lib/base/log.h"
#include "lib/base/text.h"
#include "lib/kv/auth.h"
#include "node/password.h"

#define RETRY_NS INT64_C(1000000000)

/* The first is a linearizable read, after which this member knows whether the
 * cluster is new. */
static const enum auth_op steps[] = {AUTH_STATUS, AUTH_USER_ADD, AUTH_ROLE_ADD,
                                     AUTH_USER_GRANT, AUTH_ENABLE};

struct root_password {
    struct node *node;
    struct buf password;
    size_t step;
    struct auth_call call;
    struct loop_timer *timer;
    void (*on_done)(void *arg);
    void *arg;
};

bool root_password_reads(const char *variable)
{
    return getenv(CONTAINER_STATE_DIR) != NULL &&
           (strcmp(variable, ROOT_PASSWORD) == 0 ||
            strcmp(variable, ROOT_PASSWORD "_FILE") == 0);
}

/* Logs a warning if the store is neither new nor protected. */
static bool is_needed(struct node *node)
{
    struct auth_facts facts;
    struct kv_status status;
    auth_facts(node_auth(node), BYTES_NONE, &facts);
    kv_status(node_kv(node), &status);
    if (!facts.enabled && status.header.revision > 1) {
        log_warn(ROOT_PASSWORD
                 " is ignored, because the store is not new. Authentication is "
                 "disabled, so any client can read and write: run 'keelfs user "
                 "add root' and 'keelfs auth enable'");
        return false;
    }
    return !facts.enabled;
}

static void step_done(struct kv_call *call)
{
    struct root_password *p =
        container_of(call, struct root_password, call.call);
    const enum status st = call->status;
    if (st == ST_OK || st == ST_USER_EXISTS || st == ST_ROLE_EXISTS) {
        if (++p->step == count_of(steps)) {
            log_info("enabled authentication, because " ROOT_PASSWORD
                     " is set");
        }
        loop_timer_at(p->timer, loop_now_ns());
    } else if (st != ST_STOPPED) {
        log_warn("cannot apply " ROOT_PASSWORD
                 " yet, so no client is served: %s",
                 status_text(st));
        loop_timer_at(p->timer, loop_now_ns() + RETRY_NS);
    }
}

static void run_step(void *arg)
{
    struct root_password *p = arg;
    if (p->step == count_of(steps) || (p->step <= 1 && !is_needed(p->node))) {
        p->step = count_of(steps);
        p->on_done(p->arg);
        return;
    }
    const enum auth_op op = steps[p->step];
    p->call = (struct auth_call){
        .call.done = step_done,
        .spec = {.op = op,
                 .user = bytes_of("root"),
                 .role = bytes_of("root"),
                 .secret = op == AUTH_USER_ADD ? buf_bytes(&p->password)
                                               : BYTES_NONE}};
    auth_submit(node_auth(p->node), &p->call);
}

/* Keeps what `keelfs mount --password-file` takes from a file: its first line,
 * without a byte order mark or a line ending. */
static enum status keep_first_line(struct buf *text, struct fault *reterr)
{
    const char *encoding = text_encoding_error(buf_bytes(text));
    if (encoding != NULL) {
        return fault_set(reterr, ST_INVALID,
                         "cannot read " ROOT_PASSWORD "_FILE: %s", encoding);
    }
    const struct bytes rest = text_skip_bom(buf_bytes(text));
    for (text->size = 0; text->size < rest.size; text->size++) {
        const uint8_t c = rest.data[text->size];
        if (c == '\r' || c == '\n') {
            break;
        }
        if (c == '\0') {
            return fault_set(reterr, ST_INVALID,
                             ROOT_PASSWORD
                             "_FILE contains a NUL byte: use another password");
        }
        text->data[text->size] = c;
    }
    return ST_OK;
}

/* Reads the file at `path`, unless that is "". */
static enum status read_password(const char *value, const char *path,
                                 struct buf *ret, struct fault *reterr)
{
    if (path[0] == '\0') {
        buf_puts(ret, value);
    } else if (file_read(path[0] == '/' ? "" : ".", path + (path[0] == '/'),
                         ret, reterr) != ST_OK) {
        return ST_IO;
    } else if (keep_first_line(ret, reterr) != ST_OK) {
        return ST_INVALID;
    }
    while (ret->size > 0 && ret->data[ret->size - 1] == '\n') {
        ret->size--;
    }
    return ret->size > 0 && ret->size <= PASSWORD_SIZE_MAX
               ? ST_OK
               : fault_set(reterr, ST_INVALID,
                           ROOT_PASSWORD " must have 1 to %d bytes",
                           PASSWORD_SIZE_MAX);
}

static const char *setting(const char *variable)
{
    const char *value = getenv(variable);
    return value != NULL && root_password_reads(variable) ? value : "";
}

enum status root_password_new(struct loop *loop, struct node *node,
                              struct root_password **ret, struct fault *reterr)
{
    const char *value = setting(ROOT_PASSWORD);
    const char *path = setting(ROOT_PASSWORD "_FILE");
    *ret = NULL;
    if ((value[0] == '\0' && path[0] == '\0') || !is_needed(node)) {
        return ST_OK;
    }
    struct root_password *p = *ret = xcalloc(1, sizeof *p);
    p->node = node;
    p->timer = loop_timer_new(loop, run_step, p);
    return read_password(value, path, &p->password, reterr);
}

bool root_password_apply(struct root_password *p, void (*on_done)(void *arg),
                         void *arg)
{
    if (p == NULL || p->step == count_of(steps)) {
        return true;
    }
    p->on_done = on_done;
    p->arg = arg;
    loop_timer_at(p->timer, loop_now_ns());
    return false;
}

void root_password_free(struct root_password *p)
{
    if (p != NULL) {
        loop_timer_free(p->timer);
        buf_fini(&p->password);
        free(p);
    }
}
