/* An agent's settings file. The agent runs only shell commands from this file,
 * never from the store. */
#ifndef CMD_LOCAL_AGENT_SETTINGS_H
#define CMD_LOCAL_AGENT_SETTINGS_H

#include <limits.h>

#include "cmd/flags/args.h"
#include "lib/base/arena.h"
#include "lib/base/buf.h"

struct agent_settings {
    const char *directory, *state; /* absolute, without a trailing slash */
    const char *check, *reload, *health; /* shell commands; "" if not set */
    const char *units; /* that must run; separated by spaces */
    const char *machine;
    const char *ports; /* separated by commas */
    const char **keep; /* patterns of files that no release changes */
    size_t keep_count;
    const char *warning; /* names the settings that cannot work, or is "" */
    int64_t timeout_ms;  /* time limit for each command */
    int64_t grace_ms;    /* how long `health` may fail after a reload */
    int64_t interval_ms; /* between health tests outside deployments */
    bool keeps_testing;  /* those tests run: the file names an interval */
    bool reports, installs_files;
    struct arena arena;
};

/* Returns /etc/keelfs/agent/NAME + suffix, below $KEELFS_ROOT. */
const char *agent_settings_path(const char *service, const char *suffix,
                                char ret[PATH_MAX]);
/* Reads and validates the settings. Fails if another user or a deployment could
 * change the file. Call arena_fini() on ret->arena even after a failure. */
enum status agent_settings_read(const char *path, const char *service,
                                struct agent_settings *ret,
                                struct fault *reterr) MUST_USE;
/* Whether a `keep` pattern matches this path, which is relative to the
 * directory. */
bool agent_settings_keep(const struct agent_settings *s, const char *path);
/* Fails if this machine's agent for another service would change the same
 * files. */
enum status agent_settings_check_others(const struct agent_settings *s,
                                        const char *service,
                                        struct fault *reterr) MUST_USE;
/* The next two take the flags of `keelfs agent add`, and as fields the settings
 * that it has chosen itself. This one appends the flags for the settings that
 * only the file has. */
void agent_settings_list_dropped(const char *path, const struct args *a,
                                 const struct buf *chosen, struct buf *to);
/* Appends the text of a settings file. */
void agent_settings_write(const struct args *a, const struct buf *chosen,
                          struct buf *to);

#endif
