/* Words the problems of a share's files: for the share itself, for `keelfs
 * status` on other machines, and for the web page.
 *
 * A machine tells the others of such problems in its *summary*, which is part
 * of its record in the cluster (lib/kv/trial.h) and of its report
 * (service_report.h). A summary has no free text and no command, but only these
 * words, separated by spaces or commas:
 *
 *   KIND:KEY                   the machine has another version of this file
 *   cause:KIND:OUTCOME[:JUDGE] how that has failed, and where if not there
 *   undo:NUMBERS:KEY           the change in the cluster that is to blame
 *   more                       further files were left out
 *
 * For example, "cause:earlier:check-failed:n1 undo:174:/etc/nginx/nginx.conf
 * earlier:/etc/nginx/nginx.conf". In a key, "%", separators and unprintable
 * bytes are written as %XX. Readers skip the words that they do not know. */
#ifndef ADMIN_STATUS_SHARE_PROBLEM_H
#define ADMIN_STATUS_SHARE_PROBLEM_H

#include "lib/base/arena.h"
#include "lib/kv/trial_outcome.h"

enum share_difference {
    DIFFERENCE_HELD,     /* an edit on that machine is held back */
    DIFFERENCE_EARLIER,  /* the shared version has failed */
    DIFFERENCE_CONFLICT, /* both sides have changed */
    DIFFERENCE_LOCAL,    /* a package has changed an edited file */
    DIFFERENCES
};

/* The JUDGE of an edit that was not tried, because it has failed elsewhere. */
#define SHARE_JUDGE_UNNAMED "-"
/* The NUMBERS are "174" or "174..180" as for `keelfs undo`, or one of these. */
#define SHARE_NUMBERS_LAST    "last"    /* the key's last change, its removal */
#define SHARE_NUMBERS_UNKNOWN "unknown" /* some change at or below the key */

struct share_suspect {
    const char *key; /* NULL if no change in the cluster is to blame */
    const char *numbers;
};

struct share_problem {
    enum share_difference kind;
    const char *share;    /* its name, as in keelfs-share@NAME */
    const char *machines; /* as in "n2" or "n2, n3"; NULL for this machine */
    const char *files;    /* as in "/etc/a (and others)" */
    enum outcome outcome; /* OUTCOME_NONE if it is not known */
    const char *judge;    /* where the files have failed; NULL: on `machines` */
    struct share_suspect suspect;

    /* Only share_problem_parse() sets these three. */
    const char **keys;
    size_t keys_count;
    bool has_more;
};

/* Returns the KIND of a summary. */
const char *share_difference_word(enum share_difference kind);
/* Returns the code of the problem, such as "share_held_back". */
const char *share_difference_code(enum share_difference kind);

/* Appends a key or name in the form that a summary has. */
void share_summary_escape(struct buf *to, const char *text);
char *share_summary_unescape(struct arena *arena, const char *word);
/* Reads what a summary says about p->kind into *p, and accepts any text.
 * Returns false if the machine has no such problem. */
bool share_problem_parse(struct arena *arena, const char *summary,
                         struct share_problem *p);
/* Sets p->files from p->keys. share_problem_parse() has done so. */
void share_problem_name_files(struct arena *arena, struct share_problem *p);

/* Each returns one line that is safe for a terminal. */
const char *share_problem_text(struct arena *arena,
                               const struct share_problem *p);
const char *share_problem_fix(struct arena *arena,
                              const struct share_problem *p);

#endif
