/* Parses the command line of a client command, in etcdctl's syntax. The
 * command's own flags and the global flags are merged into one table for
 * flags.h. Global flags may also be set by ETCDCTL_… variables. */
#ifndef CMD_FLAGS_ARGS_H
#define CMD_FLAGS_ARGS_H

#include "cmd/flags/flags.h"

/* The kinds of flags that commands use. */
#define CTL_TEXT   FLAG_TEXT
#define CTL_SECRET FLAG_SECRET
#define CTL_USER   FLAG_USER
#define CTL_BOOL   FLAG_BOOL
#define CTL_INT    FLAG_INT
#define CTL_COUNT  FLAG_COUNT
#define CTL_TIME   FLAG_TIME
#define CTL_SIZE   FLAG_SIZE
#define CTL_LIST   FLAG_TEXTS

struct ctl_flag {
    const char *name;
    char letter; /* the short option; 0 if none */
    enum flag_kind kind;
    const char *normal; /* the flag's default value */
    const char *help;
};

struct args;

/* How a command reaches a cluster. This decides which global flags apply
 * (cmd/dispatch/flag_contract.c). */
enum ctl_connection {
    CTL_SESSION, /* through cmd/ctl/session.h, with all connection flags */
    CTL_CLIENT,  /* through client/client.h */
    CTL_MOUNT,   /* like CTL_CLIENT, but an argument gives the endpoints */
    /* The command acts on this machine's cluster, with the machine's
       certificate. It refuses the endpoints of another cluster. */
    CTL_MACHINE,
    CTL_NO_CLUSTER
};

/* A command's output formats besides "simple". */
enum ctl_output {
    CTL_JSON = 1 << 0,
    CTL_FIELDS = 1 << 1,
    CTL_PROTOBUF = 1 << 2,
    CTL_TABLE = 1 << 3,
    /* The command fails on another format, which otherwise causes a warning. */
    CTL_STRICT = 1 << 4,
    /* The command writes its JSON through cmd/ctl/json_result.h. */
    CTL_RESULT = CTL_JSON | 1 << 5
};

struct ctl_command {
    const char *name; /* such as "lease grant" */
    /* The arguments' synopsis, such as "KEY [END]"; see ctl_synopsis(). */
    const char *words;
    const char *help;
    const char *example;            /* an example's arguments; may be NULL */
    enum ctl_connection connection; /* by default CTL_SESSION */
    unsigned output;                /* a set of enum ctl_output */
    /* Further global flags that apply, separated by commas; may be NULL. */
    const char *globals;
    const struct ctl_flag *flags; /* ends with a nameless row; may be NULL */
    int (*run)(const struct args *a); /* returns the exit status */
    /* Replaces `run` in a command that parses its own arguments. */
    int (*main)(int argc, char *const *argv);
    /* A command with CTL_SESSION that may run until it is stopped. */
    bool is_long_running;
    /* The command runs even with more arguments than `words` has. */
    bool ignores_extra_words;
    bool is_exact; /* the command's name cannot be abbreviated */
    /* Returns the flags of `main`, for shell completion. */
    const struct flag *(*main_flags)(size_t *ret_count);
};

/* Returns "" for a command without arguments. */
static inline const char *ctl_synopsis(const struct ctl_command *c)
{
    return c->words != NULL ? c->words : "";
}

/* Such a command follows the cluster's members (cmd/ctl/connection.h). */
static inline bool ctl_is_long_running(const struct ctl_command *c)
{
    return c->is_long_running || c->connection == CTL_CLIENT ||
           c->connection == CTL_MOUNT;
}

struct args {
    const struct ctl_command *command;
    const char *const *words;
    size_t words_count;
    /* Number of words before `--`. The rest are a command to run. */
    size_t words_before_dashes;
    bool help;
    const char
        *repeated; /* a flag of which only the last value counts, or NULL */

    struct flags flags; /* private to args.c */
};

extern const struct ctl_flag ctl_global_flags[];
size_t ctl_flags_count(const struct ctl_flag *flags);

/* Parses the arguments and the environment. On failure, returns ST_INVALID with
 * etcdctl's error message. */
enum status args_read(struct args *a, const struct ctl_command *command,
                      int argc, char *const *argv,
                      struct fault *reterr) MUST_USE;
void args_fini(struct args *a);

/* Sets a global flag as its environment variable would. `origin` names the
 * source in messages. */
enum status args_set(struct args *a, const char *name, const char *value,
                     const char *origin, struct fault *reterr) MUST_USE;

/* These return a flag's value. The flag must exist and be of the matching
 * kind. */
const char *args_text(const struct args *a, const char *name);
bool args_bool(const struct args *a, const char *name);
int64_t args_int(const struct args *a, const char *name);
int64_t args_ms(const struct args *a, const char *name);
bool args_given(const struct args *a, const char *name);
/* Returns true if the command line has the flag, as opposed to the environment.
 */
bool args_typed(const struct args *a, const char *name);
/* Returns value i of a list flag, or NULL after the last one. */
const char *args_item(const struct args *a, const char *name, size_t i);

/* Returns how many arguments the flag in `word` takes up, 1 or 2, if it is a
 * global flag or one of the command's, and otherwise 0. `c` may be NULL. */
int args_flag_size(const struct ctl_command *c, const char *word);
/* Returns the global flag that the word names, or NULL. */
const struct ctl_flag *args_find_global(const char *word);

#endif
