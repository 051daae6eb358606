/* `keelfs witness init` sets up the witness's own machine. */

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/ctl/json_result.h"
#include "cmd/ctl/message.h"
#include "cmd/local/install.h"
#include "cmd/local/units.h"
#include "cmd/witness/commands.h"
#include "cmd/witness/state.h"
#include "lib/base/text.h"
#include "lib/net/interfaces.h"

#define LISTEN_SETTING "WITNESS_LISTEN"

const struct ctl_flag ctl_witness_init_flags[] = {
    {"listen", 0, CTL_TEXT, "",
     "<HOST:PORT> Accept the members' connections at this address; default: "
     "as before, or port 2381 of all addresses"},
    {"replace", 0, CTL_BOOL, "false",
     "Make a new witness even if this one still serves a cluster, which then "
     "has none until you add the new one"},
    {0}};

char *witness_directory(const struct machine *m, char ret[PATH_MAX])
{
    return m->state[0] != '\0' ? path_join(m->state, "witness", ret)
                               : path_join(m->root, &WITNESS_STATE_DIR[1], ret);
}

bool witness_is_in_use(const struct machine *m)
{
    char dir[PATH_MAX];
    struct witness_state state;
    const enum status st =
        witness_state_load(witness_directory(m, dir), &state, NULL);
    return st == ST_OK ? witness_state_serves(&state)
                       : st != ST_NOT_FOUND && st != ST_CORRUPT;
}

/* Returns whether the address differs from the saved one. */
static bool choose_listen(const struct machine *m, const struct args *a,
                          struct peer_address *ret)
{
    char path[PATH_MAX];
    scoped_buf settings = {0}, text = {0};
    struct fault why;
    settings_read_file(path_join(m->etc, WITNESS_SETTINGS, path), &settings);
    const char *saved = fields_get(&settings, LISTEN_SETTING);
    const char *given = args_text(a, "listen");
    machine_read_address(given[0] != '\0'   ? given
                         : saved[0] != '\0' ? saved
                                            : WITNESS_LISTEN,
                         &text);
    if (peer_address_parse(buf_text(&text), ret, &why) != ST_OK ||
        !pki_is_host(ret->host) || ret->path[0] != '\0' ||
        strtol(ret->port, NULL, 10) == 0) {
        ctl_fail(CTL_BAD_ARGS, "cannot listen on '%s': give --listen HOST:PORT",
                 buf_text(&text));
    }
    return strcmp(saved, ret->text) != 0;
}

static void run_systemctl(const char *verb)
{
    if (!systemctl(verb, NULL, WITNESS_UNIT)) {
        ctl_fail(CTL_ERROR,
                 "systemd cannot %s the witness: find the cause with "
                 "'journalctl -u keelfs-witness', fix it, then run this "
                 "command again",
                 verb);
    }
}

static void create(const struct machine *m, const char *dir,
                   struct witness_state *ret)
{
    struct fault why;
    int lock;
    if (m->has_systemd) {
        run_systemctl("stop");
    }
    machine_make_directory(dir, 0700);
    ctl_check(witness_state_lock(dir, &lock, &why), &why);
    ctl_check(witness_state_create(dir, ret, &why), &why);
    (void)close(lock);
}

/* Returns whether it has made a new witness. */
static bool load_or_create(const struct machine *m, const char *dir,
                           bool replaces, struct witness_state *ret)
{
    struct fault why;
    const enum status st = witness_state_load(dir, ret, &why);
    if (st == ST_OK && !replaces && !ret->record.is_retired) {
        return false;
    }
    if (st != ST_OK && st != ST_NOT_FOUND && st != ST_CORRUPT && !replaces) {
        ctl_fail(CTL_ERROR, "%s%s", why.text,
                 st == ST_DENIED ? "; run as root" : "");
    }
    if (st == ST_CORRUPT) {
        ctl_warn("%s, so the earlier witness is lost", why.text);
    }
    create(m, dir, ret);
    (void)puts(st == ST_NOT_FOUND
                   ? "Created a witness."
                   : "Created a new witness in place of the earlier one.");
    return true;
}

/* Appends the address at which the members probably reach this machine. */
static void write_contact(const struct peer_address *listen, struct buf *to)
{
    union peer_socket_address numeric;
    struct interface_address *all = NULL;
    const char *host = listen->host;
    if (peer_address_is_numeric(listen, &numeric) &&
        peer_address_is_any(&numeric)) {
        host = "ADDRESS";
        int best = 0;
        const size_t count = interfaces_list(&all);
        for (size_t i = 0; i < count; i++) {
            const int rank = all[i].is_loopback || all[i].is_unfit
                                 ? 0
                                 : 1 + (all[i].subnet.family == AF_INET) +
                                       (all[i].is_default_source ? 2 : 0);
            host = rank > best ? all[i].text : host;
            best = rank > best ? rank : best;
        }
    }
    pki_write_address(host, strtol(listen->port, NULL, 10), to);
    free(all);
}

static void print_token(const struct witness_state *state,
                        const struct peer_address *listen)
{
    scoped_buf contact = {0}, token = {0};
    write_contact(listen, &contact);
    witness_token_write(&state->token, &token);
    result_keep_private();
    result_text("address", buf_text(&contact));
    result_text("token", buf_text(&token));
    result_number("members", (int64_t)state->members.count);
    if (result_is_wanted()) {
        return;
    }
    if (state->members.count > 0) {
        (void)printf("\nThis witness serves a cluster of %zu members. For "
                     "another cluster, or after 'keelfs\nrecover' or 'keelfs "
                     "restore', make a new one with --replace. If only its "
                     "address\nhas changed, run on a member:\n",
                     state->members.count);
    } else {
        (void)printf("\nOpen TCP port %s for both members. Then run this on "
                     "one of them, with the\naddress at which they reach this "
                     "machine:\n",
                     listen->port);
    }
    (void)printf("  keelfs witness add %s %s\n", buf_text(&contact),
                 buf_text(&token));
}

int ctl_witness_init(const struct args *a)
{
    char dir[PATH_MAX];
    scoped_buf settings = {0};
    struct machine m;
    struct peer_address listen;
    struct witness_state state;
    ctl_expect_arguments(a, 0, "'keelfs witness init' takes no arguments");
    machine_open(&m);
    if (m.is_member) {
        ctl_fail(CTL_ERROR,
                 "this machine is a member of a cluster, and a witness here "
                 "would fail together with it: run 'keelfs witness init' on a "
                 "third machine");
    }
    if (m.has_systemd && m.root[0] == '\0' && geteuid() != 0) {
        ctl_fail(CTL_ERROR, "'keelfs witness init' sets up a service: run it "
                            "as root");
    }
    const bool has_moved = choose_listen(&m, a, &listen);
    install_if_missing(&m, WITNESS_UNIT);
    const bool is_new = load_or_create(&m, witness_directory(&m, dir),
                                       args_bool(a, "replace"), &state);
    if (has_moved && m.has_systemd) {
        run_systemctl("stop");
    }
    if (has_moved) {
        settings_add(&settings, LISTEN_SETTING, listen.text);
        machine_make_directory(m.etc, 0755);
        machine_write(m.etc, WITNESS_SETTINGS, 0644, buf_text(&settings));
    }
    result_bool("changed", is_new || has_moved);
    (void)fflush(stdout);
    if (m.has_systemd) {
        run_systemctl("enable");
        run_systemctl("start");
        (void)puts(WITNESS_UNIT " is enabled and running.");
    } else {
        (void)printf("This machine does not run systemd. Start the witness "
                     "with:\n  '%s' witness run --listen '%s' --state-dir "
                     "'%s'\n",
                     child_self(), listen.text, dir);
    }
    print_token(&state, &listen);
    return 0;
}
