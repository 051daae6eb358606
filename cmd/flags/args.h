/* Command lines of the commands that speak to a cluster, as etcdctl's are read:
 * flags anywhere among the words, --name=value, --name value, -n value, bools
 * never in two words; `--` ends the flags.  Global flags may be given as
 * ETCDCTL_… too. */
#ifndef CMD_FLAGS_ARGS_H
#define CMD_FLAGS_ARGS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/base/fault.h"

enum ctl_kind {
    CTL_TEXT,
    CTL_SECRET, /* a text that nobody else may see */
    CTL_USER,   /* NAME:SECRET */
    CTL_BOOL,
    CTL_INT,
    CTL_COUNT, /* 0 or more */
    CTL_TIME,
    CTL_LIST /* as often as wanted */
};

struct ctl_flag {
    const char *name;
    char letter; /* 0: none */
    enum ctl_kind kind;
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
};

#define CTL_WORDS_MAX 4096

struct args {
    const struct ctl_command *command;
    const char *const *words;
    size_t words_count;
    size_t words_before_dashes; /* of them; those behind `--` are a command's */
    bool help;

    /* Private. */
    size_t own_count;     /* of the command's flags */
    const char **values;  /* one for each flag, its own before the global ones;
                             NULL: not given */
    const char **storage; /* of words */
    struct args_item {
        size_t flag;
        const char *value;
    } * items; /* of lists, as they came */
    size_t items_count;
};

extern const struct ctl_flag ctl_global_flags[];
size_t ctl_flags_count(const struct ctl_flag *flags);

/* ST_INVALID: the text is etcdctl's. */
enum status args_read(struct args *a, const struct ctl_command *command,
                      int argc, char *const *argv,
                      struct fault *reterr) MUST_USE;
void args_fini(struct args *a);

/* Everybody may read a process's arguments, for as long as it runs: the copy is
 * the caller's, and stars stand where it was.  args_read() does so with flags.
 */
char *args_hide(const char *argument);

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
