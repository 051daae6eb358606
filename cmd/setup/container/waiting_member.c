#include "cmd/setup/container/waiting_member.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "cmd/ctl/message.h"
#include "cmd/setup/init.h"
#include "lib/base/file.h"
#include "lib/base/log.h"
#include "lib/base/text.h"
#include "lib/base/time_units.h"
#include "lib/net/grpc/grpc.h"
#include "lib/pki/recovery.h"
#include "lib/pki/sealed.h"

/* Files in etc/setup. CREATED and RESTORED count only together with the
 * member's settings, and mean that the other members still need tokens. */
#define CREATED      "created"
#define RESTORED     "restored"
#define TOKEN        "token"
#define CONTACT      "contact"
#define BACKUP       "backup"
#define RECOVERY_KEY "recovery.key"

#define BACKOFF_NS_MAX (30 * SECOND_NS)
#define WORDS_MAX      26
#define KEY_LINE_MAX   4096

struct waiting {
    const struct machine *machine;
    struct roster roster;
    const struct roster_member *self;
    char dir[PATH_MAX];
    int lock; /* held while a child process changes the machine */
    struct loop *loop;
    struct loop_timer *timer;
    /* An order must repeat the nonce, which changes with each order. */
    struct pki_token nonce;
    pid_t child; /* 0 if none */
    int64_t retry_ns, backoff_ns;
};

/* --- files and child processes --- */

static int open_directory(const struct machine *m, char ret[PATH_MAX])
{
    machine_make_directory(path_join(m->etc, "setup", ret), 0700);
    const int fd = open(ret, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        ctl_fail(CTL_ERROR, "cannot open '%s': %s", ret, strerror(errno));
    }
    return fd;
}

static void forget_orders(const char *dir)
{
    static const char *const names[] = {TOKEN,        CONTACT, BACKUP,
                                        RECOVERY_KEY, CREATED, RESTORED};
    for (size_t i = 0; i < count_of(names); i++) {
        machine_delete(dir, names[i]);
    }
}

static bool has_settings(const struct machine *m)
{
    return file_exists(m->etc, MEMBER_SETTINGS);
}

/* Runs a command that takes PROVISION_FLAGS. `command` ends with NULL. */
static pid_t spawn(const struct roster_member *self, const char *const *command,
                   bool is_quiet)
{
    char port[24];
    (void)snprintf(port, sizeof port, "%" PRId64, self->port);
    /* A name that still has a former container's address is not NAT. */
    const char *const flags[] = {
        "--name",   self->name, "--address", self->host, "--listen",
        self->host, "--port",   port,        "--mount=", "--no-start"};
    const char *words[WORDS_MAX] = {program_invocation_name};
    size_t count = 1;
    while (*command != NULL) {
        words[count++] = *command++;
    }
    must(count + count_of(flags) < WORDS_MAX);
    memcpy((void *)&words[count], (const void *)flags, sizeof flags);
    const pid_t pid =
        child_start(&(struct child){.words = words,
                                    .program = child_self(),
                                    .output = is_quiet ? CHILD_NULL : 0,
                                    .orphan_signal = SIGKILL});
    if (pid < 0) {
        ctl_fail(CTL_ERROR, "cannot start 'keelfs %s': %s", words[1],
                 strerror(errno));
    }
    return pid;
}

/* --- waiting --- */

static void begin_join(struct waiting *w)
{
    char path[PATH_MAX];
    scoped_buf contact = {0};
    struct fault why;
    ctl_check(file_read(w->dir, CONTACT, &contact, &why), &why);
    w->child = spawn(
        w->self,
        (const char *[]){"join", buf_text(&contact), "--token-file",
                         path_join(w->dir, TOKEN, path), "--timeout=1m", NULL},
        false);
}

static void on_tick(void *arg)
{
    struct waiting *w = arg;
    const int64_t now_ns = loop_now_ns();
    loop_timer_at(w->timer, now_ns + RETRY_MS * INT64_C(1000000));
    if (w->child != 0 && waitpid(w->child, NULL, WNOHANG) != 0) {
        w->child = 0;
        w->retry_ns = now_ns + w->backoff_ns;
        w->backoff_ns = w->backoff_ns * 2 < BACKOFF_NS_MAX ? w->backoff_ns * 2
                                                           : BACKOFF_NS_MAX;
    }
    if (w->child != 0 || flock(w->lock, LOCK_EX | LOCK_NB) != 0) {
        return;
    }
    if (has_settings(w->machine)) {
        loop_stop(w->loop);
    } else if (now_ns >= w->retry_ns && file_exists(w->dir, TOKEN)) {
        begin_join(w);
    } else {
        (void)flock(w->lock, LOCK_UN); /* cannot fail for an open directory */
    }
}

/* A new order cancels a join, whose token may be useless by now. */
static enum status obey(struct waiting *w, const struct buf *request,
                        struct fault *reterr)
{
    const bool creates = fields_has(request, "order", "create");
    if (!fields_has(request, "nonce", w->nonce.secret) ||
        (!creates && !fields_has(request, "order", "join"))) {
        return fault_set(reterr, ST_BUSY, "the request is outdated or unknown");
    }
    if (w->child != 0 && file_exists(w->dir, TOKEN)) {
        (void)kill(w->child, SIGKILL);
        (void)child_wait(w->child);
        w->child = 0;
    }
    if (w->child != 0 || flock(w->lock, LOCK_EX | LOCK_NB) != 0 ||
        has_settings(w->machine)) {
        return fault_set(reterr, ST_BUSY, "'%s' is being set up already",
                         w->self->name);
    }
    w->nonce = pki_token_new(false);
    forget_orders(w->dir);
    if (creates) {
        log_info("creating the cluster");
        machine_write(w->dir, CREATED, 0600, "");
        /* The output has the recovery key, which must not reach the log. */
        w->child =
            spawn(w->self, (const char *[]){"init", "--tokens=0", NULL}, true);
    } else {
        log_info("joining the cluster through %s",
                 fields_get(request, "address"));
        machine_write(w->dir, CONTACT, 0600, fields_get(request, "address"));
        machine_write(w->dir, TOKEN, 0600, fields_get(request, "token"));
        w->retry_ns = 0;
        w->backoff_ns = SECOND_NS;
    }
    return ST_OK;
}

static void on_request(void *arg, struct grpc_http_request *r,
                       struct bytes method, struct bytes target,
                       struct bytes body)
{
    struct waiting *w = arg;
    const struct bytes secret = bytes_of(w->roster.secret);
    scoped_buf request = {0}, response = {0}, sealed = {0};
    struct fault why;
    enum status st = ST_OK;
    (void)method;
    (void)target;
    if (!pki_unseal(secret, body, &request)) {
        st = fault_set(&why, ST_DENIED, "'%s' has a different " ROSTER_SECRET,
                       w->self->name);
    } else if (!fields_has(&request, "order", "")) {
        st = obey(w, &request, &why);
    }
    if (st == ST_OK) {
        fields_set(&response, "answers", fields_get(&request, "challenge"));
        fields_set(&response, "name", w->self->name);
        fields_set(&response, "nonce", w->nonce.secret);
        pki_seal(secret, buf_bytes(&response), &sealed);
    } else {
        fields_set(&sealed, "error", why.text);
    }
    grpc_http_answer(r, pki_http_status(st), "application/octet-stream",
                     buf_bytes(&sealed));
}

static void on_gone(void *arg, struct grpc_http_request *r)
{
    (void)arg;
    (void)r;
}

/* No caller verifies this certificate. The secret protects the messages. */
static struct tls *make_tls(const char *dir)
{
    char cert_path[PATH_MAX], key_path[PATH_MAX];
    scoped_buf key = {0}, cert = {0};
    struct fault why;
    struct tls *tls;
    pki_key_new(&key);
    must(pki_key_self_sign(buf_bytes(&key), &cert));
    machine_write(dir, "port.key", 0600, buf_text(&key));
    machine_write(dir, "port.crt", 0600, buf_text(&cert));
    ctl_check(tls_new(
                  &(struct tls_options){
                      .is_server = true,
                      .cert_file = path_join(dir, "port.crt", cert_path),
                      .key_file = path_join(dir, "port.key", key_path),
                      .version_min = TLS_1_3},
                  &tls, &why),
              &why);
    return tls;
}

void waiting_run(const struct machine *m)
{
    struct waiting w = {
        .machine = m, .nonce = pki_token_new(false), .backoff_ns = SECOND_NS};
    const struct grpc_http http = {
        .on_request = on_request, .on_gone = on_gone, .arg = &w};
    struct grpc_limits limits;
    scoped_buf address = {0};
    struct fault why;
    uint16_t port;
    roster_read(&w.roster);
    w.self = roster_self(&w.roster);
    w.lock = open_directory(m, w.dir);
    struct tls *tls = make_tls(w.dir);
    ctl_check(loop_new(&(struct loop_options){.spin_us = 0}, &w.loop, &why),
              &why);
    grpc_limits_default(&limits);
    limits.http_body_max = PKI_SEALED_SIZE_MAX / 2;
    limits.http_idle_ms = limits.handshake_ms;
    struct grpc_server *server =
        grpc_server_new(w.loop, &limits, NULL, 0, &http);
    pki_write_address("0.0.0.0", w.self->port + ROSTER_WAITING, &address);
    ctl_check(grpc_server_listen(server, buf_text(&address), tls, &port, &why),
              &why);
    log_info("the volume of '%s' is empty, so it waits. If the cluster exists, "
             "run 'keelfs machine replace %s' on another member. Otherwise run "
             "'keelfs cluster create' or 'keelfs cluster restore' here",
             w.self->name, w.self->name);
    w.timer = loop_timer_new(w.loop, on_tick, &w);
    loop_timer_at(w.timer, loop_now_ns());
    loop_run(w.loop);
    loop_timer_free(w.timer);
    grpc_server_free(server);
    loop_free(w.loop);
    tls_free(tls);
    (void)close(w.lock);
}

/* --- inviting --- */

static void invite(const struct machine *m, const struct roster *r,
                   const struct roster_member *other)
{
    scoped_buf token = {0};
    struct fault why, shown = {""};
    init_make_token(m, ROSTER_TOKEN_TTL_S, &token);
    while (roster_invite(r, other, buf_text(&token), &why) != ST_OK) {
        if (strcmp(why.text, shown.text) != 0) {
            log_info("waiting to give '%s' its join token: %s", other->name,
                     why.text);
            shown = why;
        }
        machine_sleep_ms(RETRY_MS);
    }
}

void waiting_finish(const struct machine *m)
{
    char dir[PATH_MAX];
    if (!file_exists(m->etc, "setup")) {
        return;
    }
    const bool is_created =
        file_exists(path_join(m->etc, "setup", dir), CREATED);
    if (is_created) { /* nobody has seen this recovery key */
        machine_delete(m->pki, PKI_RECOVERY);
    }
    if (is_created || file_exists(dir, RESTORED)) {
        struct roster r;
        roster_read(&r);
        for (size_t i = 0; i < r.count; i++) {
            if (&r.members[i] != roster_self(&r)) {
                invite(m, &r, &r.members[i]);
            }
        }
    }
    machine_delete(m->pki, UNFINISHED);
    forget_orders(dir);
    machine_delete(dir, "port.key");
    machine_delete(dir, "port.crt");
    (void)rmdir(dir); /* if it stays, the next start finds it without orders */
}

/* --- restoring --- */

/* Copies standard input to the files RECOVERY_KEY and BACKUP. */
static void receive_backup(const char *dir, const char *path)
{
    scoped_buf part = {0};
    int error = file_read_rest(STDIN_FILENO, &part, KEY_LINE_MAX);
    struct bytes rest = buf_bytes(&part);
    if (bytes_starts_with(rest, bytes_of(PKI_RECOVERY_PREFIX))) {
        const size_t size = strcspn(buf_text(&part), "\n");
        part.data[size] = '\0';
        machine_write(dir, RECOVERY_KEY, 0600, (const char *)part.data);
        rest = bytes_after(buf_bytes(&part), size + (size < part.size));
    }
    if (error == 0 && rest.size == 0) {
        ctl_fail(CTL_BAD_ARGS,
                 "standard input has no backup: run 'exec' with -i");
    }
    const int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    error = fd < 0 ? errno : error;
    while (error == 0 && rest.size > 0) {
        error = file_write_all(fd, rest);
        buf_clear(&part);
        error =
            error == 0 ? file_read_rest(STDIN_FILENO, &part, 1 << 20) : error;
        rest = buf_bytes(&part);
    }
    if (error != 0 || close(fd) != 0) {
        error = error != 0 ? error : errno;
        forget_orders(dir);
        ctl_fail(CTL_ERROR, "cannot copy the backup to '%s': %s", path,
                 strerror(error));
    }
}

int waiting_restore(const struct machine *m, const struct roster *r,
                    int64_t bump_revision)
{
    char dir[PATH_MAX], backup[PATH_MAX], key[PATH_MAX], bump[48];
    const int lock = open_directory(m, dir);
    if (flock(lock, LOCK_EX) != 0 || has_settings(m)) {
        ctl_fail(
            CTL_ERROR,
            "this member has been set up meanwhile, and nothing was restored");
    }
    forget_orders(dir);
    receive_backup(dir, path_join(dir, BACKUP, backup));
    machine_write(dir, RESTORED, 0600, "");
    (void)snprintf(bump, sizeof bump, "--bump-revision=%" PRId64,
                   bump_revision);
    const int exit_status = child_wait(
        spawn(roster_self(r),
              (const char *[]){
                  "restore", backup, "--tokens=0", bump,
                  file_exists(dir, RECOVERY_KEY) ? "--recovery-key-file" : NULL,
                  path_join(dir, RECOVERY_KEY, key), NULL},
              false));
    machine_delete(dir, BACKUP);
    machine_delete(dir, RECOVERY_KEY);
    (void)close(lock);
    return exit_status;
}
