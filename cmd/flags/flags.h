/* Command lines, environments and files, read by a table.
 *
 * A flag is given as --name=value or --name value; a boolean one as --name or
 * --name=value (never in two words, as in etcd).  The last one wins; a list
 * collects all.  Precedence: command line, environment, file, default; but of
 * etcd's flags only the file's count when there is one.
 * Values are borrowed from the command line, the environment and the table.
 */
#ifndef CMD_FLAGS_FLAGS_H
#define CMD_FLAGS_FLAGS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/base/fault.h"

/* The syntax also decides the wording of errors. */
enum flag_syntax {
    /* Flags only, with one dash or two.  A flag that etcd first had with
     * "experimental-" in front may be given so, too. */
    FLAG_SYNTAX_ETCD,
    /* Flags anywhere among other words, until `--`.  One dash begins letters:
     * -w json, -wjson, -w=json, -il. */
    FLAG_SYNTAX_ETCDCTL
};

enum flag_kind {
    FLAG_TEXT,
    FLAG_SECRET, /* a text that other users may not see */
    FLAG_USER,   /* NAME:SECRET */
    FLAG_TEXTS,  /* repeatable; any number of any texts */
    FLAG_JOINED, /* repeatable; one text, with commas between the values */
    FLAG_BOOL,
    FLAG_INT,          /* may be negative */
    FLAG_COUNT,        /* 0 or more */
    FLAG_DURATION,     /* etcd's: it needs a unit */
    FLAG_TIME,         /* keelfs's own: seconds, unless it has a unit */
    FLAG_SECONDS,      /* a count of seconds, or a duration */
    FLAG_MILLISECONDS, /* a count of milliseconds, or a duration */
    FLAG_SIZE,         /* a count of bytes, or a size such as 8GiB */
    FLAG_SIGNED_SIZE,  /* a size that may be negative */
    FLAG_URLS,
    FLAG_WORDS, /* separated by commas; no blanks around them, none twice */
    FLAG_CHOICE,
    FLAG_LIST, /* given as often as wanted; ':' between them in the environment
                */
    FLAG_GATE, /* a bool that FLAG_GATES may set, too */
    FLAG_GONE, /* any value, or none: ignored */
    FLAG_GATES /* "Name=true,Other=false": sets the FLAG_GATE of each name */
};

/* What this version does with a flag. */
enum flag_fate {
    FLAG_USED,
    FLAG_LATER, /* accepted with a warning: what it asks for is not there yet */
    FLAG_MOOT,  /* tunes what does not exist here: a warning unless default */
    FLAG_REFUSED /* anything but the default is an error */
};

/* The group of flags that etcd does not have; their variables begin with
 * KEELFS_ and not with ETCD_. */
#define FLAG_GROUP_OWN "Mounts and event loop"
/* Flags that only older versions of etcd have. */
#define FLAG_GROUP_OLD "Old"
/* Flags of the client commands; their variables begin with ETCDCTL_. */
#define FLAG_GROUP_CLIENT "Client"

struct flag {
    const char *name;
    enum flag_kind kind;
    const char *normal;  /* the default; "" is none */
    const char *choices; /* FLAG_CHOICE: "a b c"; FLAG_GATE: name of the gate */
    enum flag_fate fate;
    const char *note;  /* why, when it is not FLAG_USED */
    const char *group; /* FLAG_GROUP_OLD: not in the help */
    const char *help;
};

enum flag_source {
    FLAG_FROM_DEFAULT,
    FLAG_FROM_FILE,
    FLAG_FROM_ENVIRONMENT,
    FLAG_FROM_LINE
};

#define FLAG_LIST_MAX 64

struct flag_setting {
    enum flag_source source;
    const char *value;   /* never NULL; FLAG_LIST: the last one */
    const char **values; /* FLAG_LIST, FLAG_TEXTS: count of them */
    size_t count;
    const char *origin;   /* "--name", "ETCD_NAME" or where in which file */
    const char *shadowed; /* the variable, when the line has the flag too */
    bool is_sequence;     /* it was a YAML sequence */
};

struct flags {
    const struct flag *table;
    size_t count;
    struct flag_setting *settings; /* one for each row */
    bool help, version;            /* --help, -h; --version */
    char **texts;                  /* made here, for settings */
    size_t texts_count;
    const char *file;   /* that was read; NULL: none */
    const char **notes; /* to warn with */
    size_t notes_count;
    const struct flag *repeated; /* a text flag whose first value was dropped */
    const char *ignored_variable; /* a boolean whose value means nothing */

    /* Set these before flags_read_line(). etcd's syntax needs none of them. */
    enum flag_syntax syntax;
    const char *letters; /* one for each row; 0: none */
    const char **words;  /* receives the words that are not flags */
    size_t words_count, words_before_dashes;
};

/* All at their defaults. The table must outlive it. */
void flags_init(struct flags *f, const struct flag *table, size_t count);
void flags_fini(struct flags *f);

/* Reads the words behind the command.  ST_INVALID: an unknown flag (the nearest
 * known one is named), a value that is missing or malformed, a word that is no
 * flag.  Values are checked by kind. */
enum status flags_read_line(struct flags *f, int argc, char *const *argv,
                            struct fault *reterr) MUST_USE;

/* Reads a YAML file as etcd's --config-file has them.  Call it between
 * flags_read_line() and flags_read_environment().
 *   ST_INVALID        no YAML, or a wrong value: text says where
 *   ST_NOT_FOUND, ... the file cannot be read                              */
enum status flags_read_file(struct flags *f, const char *path,
                            struct fault *reterr) MUST_USE;

/* The variable of a flag: "ETCD_DATA_DIR", and KEELFS_… for flags that etcd
 * does not have.  Returns its length; the text is cut to size. */
size_t flag_variable(const struct flag *row, char *ret, size_t size);

/* Reads NAME=value pairs, NULL at the end.  Empty values count as unset.  Call
 * after flags_read_line(). */
enum status flags_read_environment(struct flags *f, char *const *environment,
                                   struct fault *reterr) MUST_USE;

/* unknown(arg, …) for each ETCD_ variable that no flag of the table has, and
 * each KEELFS_ variable that should begin with ETCD_. */
void flags_each_unknown_variable(const struct flags *f,
                                 char *const *environment,
                                 void (*unknown)(void *arg, const char *name),
                                 void *arg);
/* Whether "KEELFS_NAME=VALUE" may be meant for the flag `setting`: its name
 * begins alike, or differs by a typo. */
bool flags_variable_resembles(const char *variable, const char *setting);

/* One call for each flag that was given and is not simply used: a line to warn
 * with.  ST_INVALID for the first that is refused. */
enum status flags_review(const struct flags *f,
                         void (*warn)(void *arg, const char *line), void *arg,
                         struct fault *reterr) MUST_USE;

/* The row of that name must exist and be of that kind. */
const struct flag_setting *flags_setting(const struct flags *f,
                                         const char *name);
bool flags_given(const struct flags *f, const char *name);
const char *flags_text(const struct flags *f, const char *name);
bool flags_bool(const struct flags *f, const char *name);
/* Also of a duration: its nanoseconds. */
int64_t flags_int(const struct flags *f, const char *name);
/* Less than 0 counts as 0. */
int64_t flags_duration_ns(const struct flags *f, const char *name);

/* What stands for the value in the help: " TEXT"; "" for a switch, which never
 * takes the next word for its value. */
const char *flag_placeholder(enum flag_kind kind);

/* Everybody may read a process's arguments, for as long as it runs: the copy is
 * the caller's, and stars stand where it was.  flags_read_line() does so with
 * the values of FLAG_SECRET and FLAG_USER. */
char *args_hide(const char *argument);

/* The name of the row most like `word`; NULL when none is. */
const char *flags_nearest(const struct flags *f, const char *word);

#endif
