/* Command lines of the commands that speak to a cluster: a command's own flags
 * and the global ones, read as one table of flags.h in etcdctl's syntax. Global
 * flags may be given as ETCDCTL_… too. */
#ifndef CMD_FLAGS_ARGS_H
#define CMD_FLAGS_ARGS_H

#include "cmd/flags/flags.h"

/* The kinds that commands use. */
#define CTL_TEXT   FLAG_TEXT
#define CTL_SECRET FLAG_SECRET
#define CTL_USER   FLAG_USER
#define CTL_BOOL   FLAG_BOOL
#define CTL_INT    FLAG_INT
#define CTL_COUNT  FLAG_COUNT
#define CTL_TIME   FLAG_DURATION
#define CTL_LIST   FLAG_TEXTS

struct ctl_flag {
    const char *name;
    char letter; /* 0: none */
    enum flag_kind kind;
    const char *normal; /* the default */
    const char *help;
};

struct args;

struct ctl_command {
    const char *name;  /* "lease grant" */
    const char *words; /* "KEY [END]" */
    const char *help;
    const struct ctl_flag *flags;     /* NULL: none; the last one has no name */
    int (*run)(const struct args *a); /* the exit status */
    /* Or: reads the words behind the name itself. */
    int (*main)(int argc, char *const *argv);
    bool is_exact; /* its name cannot be abbreviated */
    const struct flag *(*main_flags)(size_t *ret_count); /* for completion */
};

struct args {
    const struct ctl_command *command;
    const char *const *words;
    size_t words_count;
    size_t words_before_dashes; /* of them; those behind `--` are a command's */
    bool help;

    struct flags flags; /* private */
};

extern const struct ctl_flag ctl_global_flags[];
size_t ctl_flags_count(const struct ctl_flag *flags);

/* ST_INVALID: the text is etcdctl's. */
enum status args_read(struct args *a, const struct ctl_command *command,
                      int argc, char *const *argv,
                      struct fault *reterr) MUST_USE;
void args_fini(struct args *a);

/* Sets a global flag as its variable would.  `origin` is for messages. */
enum status args_set(struct args *a, const char *name, const char *value,
                     const char *origin, struct fault *reterr) MUST_USE;

/* The flag must exist and be of that kind. */
const char *args_text(const struct args *a, const char *name);
bool args_bool(const struct args *a, const char *name);
int64_t args_int(const struct args *a, const char *name);
int64_t args_ms(const struct args *a, const char *name);
bool args_given(const struct args *a, const char *name);
/* The i-th value of a list; NULL behind the last one. */
const char *args_item(const struct args *a, const char *name, size_t i);

/* Whether the word is a flag that takes the next one for its value. */
bool args_takes_next(const struct ctl_flag *flags, const char *word);
bool args_is_global(const char *word);

#endif
