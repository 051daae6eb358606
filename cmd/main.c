/* The one binary: picks the command. */

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "cmd/common/bus_error.h"
#include "cmd/common/child.h"
#include "cmd/common/core_dump.h"
#include "cmd/common/static_link.h"
#include "cmd/ctl/commands/key_mistakes.h"
#include "cmd/ctl/message.h"
#include "cmd/dispatch/flag_contract.h"
#include "cmd/dispatch/help.h"
#include "cmd/dispatch/suggestion.h"
#include "cmd/dispatch/table.h"
#include "cmd/mount/mount_helper.h"
#include "cmd/server/mounts.h"
#include "cmd/server/options/help.h"
#include "cmd/server/server.h"
#include "lib/base/log.h"
#include "store/backend/page_guard.h"

/* A descriptor below 3 that is closed would be given to the first file that is
 * opened, and messages would be written into the data. */
static bool standard_descriptors_open(void)
{
    int fd;
    do {
        fd = open("/dev/null", O_RDWR);
    } while (fd >= 0 && fd <= STDERR_FILENO);
    return fd >= 0 && close(fd) == 0;
}

static bool is_called(const char *program, const char *name)
{
    const char *slash = strrchr(program, '/');
    return strcmp(slash != NULL ? slash + 1 : program, name) == 0;
}

/* Command lines of etcd have no command: `keelfs --name=a …`, or a link of that
 * name.  Those of etcdctl may begin with a flag, too. */
static bool is_etcds(int argc, char **argv)
{
    return is_called(argv[0], "etcd") ||
           (!is_called(argv[0], "etcdctl") && !is_called(argv[0], "etcdutl") &&
            ctl_is_server_line(argc - 1, argv + 1));
}

/* Returns the first argument after `word` that is no flag or value, or NULL. */
static const char *word_after(const char *word, int argc, char **argv)
{
    int at = 1;
    while (argv[at - 1] != word) {
        at++;
    }
    while (at < argc && argv[at][0] == '-') {
        at += args_flag_size(NULL, argv[at]) == 2 ? 2 : 1;
    }
    return at < argc ? argv[at] : NULL;
}

static int unknown_command(const char *word, int argc, char **argv)
{
    const bool asks = strcmp(argv[argc - 1], "--help") == 0;
    (void)suggest_command(word, word_after(word, argc, argv));
    if (ctl_help_group(asks ? stdout : stderr, word)) {
        return asks ? 0 : 2;
    }
    (void)fputs("See 'keelfs --help'.\n", stderr);
    return 2;
}

static int run(const struct ctl_command *c, int argc, char **argv)
{
    struct args a;
    struct fault fault;
    if (strcmp(c->name, "mount") == 0) {
        core_dump_disable_for_service();
    } else if (strcmp(c->name, "server") != 0) {
        core_dump_disable();
    }
    if (c->main != NULL) {
        if (argc > 0 && strcmp(argv[argc - 1], "--help") == 0) {
            ctl_help_example(stdout, c);
        }
        return contract_run_main(c, argc, argv);
    }
    int exit_status;
    ctl_set_command(c);
    if (args_read(&a, c, argc, argv, &fault) != ST_OK) {
        ctl_error("%s", fault.text);
        suggest_flag(&a, fault.text);
        ctl_note("See 'keelfs help %s'.", c->name);
        exit_status = 1;
    } else if (a.help) {
        ctl_help_command(stdout, c);
        exit_status = 0;
    } else {
        mistakes_check_prefixes(&a);
        exit_status = contract_run(&a);
    }
    args_fini(&a);
    return exit_status;
}

/* The image's entry point is this program, whereas etcd's image has none. A
 * command that was written for that image begins with a program's name. */
static bool names_program(const char *word)
{
    return is_called(word, "etcd") || is_called(word, "etcdctl") ||
           is_called(word, "etcdutl") || is_called(word, "keelfs");
}

static int pick(int argc, char **argv)
{
    if (argc > 1 && is_called(argv[0], "keelfs") && names_program(argv[1])) {
        argc--;
        argv++;
        program_invocation_short_name = basename(argv[0]);
    }
    const char *word = argc > 1 ? argv[1] : "";
    /* etcd's command lines may have -v among other flags. */
    if (strcmp(word, "--version") == 0 ||
        (argc == 2 && strcasecmp(word, "-v") == 0 &&
         !is_called(argv[0], "etcd"))) {
        help_version();
        return 0;
    }
    if (strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0) {
        ctl_help_program(stdout);
        return 0;
    }
    if (is_etcds(argc, argv)) {
        const int exit_status = server_main(argc - 1, argv + 1, environ);
        if (exit_status == 2 && !is_called(argv[0], "etcd")) {
            suggest_leading_flag(argc - 1, argv + 1);
        }
        return exit_status;
    }
    int count = argc - 1;
    const struct ctl_command *c = ctl_find(&count, argv + 1, &word);
    if (c != NULL) {
        return run(c, count, argv + 1);
    }
    if (word != NULL) {
        return unknown_command(word, argc, argv);
    }
    if (argc > 1) {
        (void)fputs("keelfs: a command is missing\nSee 'keelfs --help'.\n",
                    stderr);
    } else {
        ctl_help_overview(stderr);
    }
    return 2;
}

int main(int argc, char **argv)
{
    if (!standard_descriptors_open()) {
        return 1; /* and there is no way to say so */
    }
    child_init();
    static_link_prepare();
    bus_error_catch(page_guard_fault, mounts_detach);
    int exit_status = 0;
    if (mount_helper_is(argv[0])) {
        argv = mount_helper_words(argc, argv, &argc, &exit_status);
    }
    exit_status = argv != NULL ? pick(argc, argv) : exit_status;
    if (!log_drain()) {
        _exit(exit_status); /* the log's thread may hold the lock of stdout */
    }
    /* A full disk behind standard output must not pass for success. */
    return fflush(stdout) == 0 ? exit_status : 1;
}
