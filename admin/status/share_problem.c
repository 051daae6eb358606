#include "admin/status/share_problem.h"

#include <ctype.h>

#include "admin/status/service_report.h"
#include "admin/status/share_argument.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"

#define HELD_BACK "a change to the shared service %s is held back, because "

const char *share_difference_word(enum share_difference kind)
{
    static const char *const words[] = {"held", "earlier", "conflict", "local"};
    return words[kind];
}

const char *share_difference_code(enum share_difference kind)
{
    static const char *const codes[] = {"share_held_back", "share_held_back",
                                        "share_conflict", "share_local_change"};
    return codes[kind];
}

static const char *line_of(struct arena *arena, const struct buf *text)
{
    scoped_buf line = {0};
    quote_put(&line, buf_bytes(text), QUOTE_LINE);
    return arena_text(arena, buf_bytes(&line));
}

/* --- the summary --- */

void share_summary_escape(struct buf *to, const char *text)
{
    for (; *text != '\0'; text++) {
        const unsigned char c = (unsigned char)*text;
        if (isascii(c) && isgraph(c) && c != '%' && c != ',') {
            buf_append_byte(to, c);
        } else {
            buf_printf(to, "%%%02X", c);
        }
    }
}

char *share_summary_unescape(struct arena *arena, const char *word)
{
    scoped_buf text = {0};
    for (const uint8_t *at = (const uint8_t *)word; *at != '\0'; at++) {
        uint8_t c = *at;
        if (c == '%' && isxdigit(at[1]) && isxdigit(at[2])) {
            c = (uint8_t)(16 * text_hex_digit(at[1]) + text_hex_digit(at[2]));
            at += 2;
        }
        buf_append_byte(&text, c);
    }
    return arena_text(arena, buf_bytes(&text));
}

static const char *take_field(char **word)
{
    return *word != NULL ? strsep(word, ":") : "";
}

static void parse_cause(char *rest, struct share_problem *p)
{
    (void)outcome_parse(bytes_of(take_field(&rest)), &p->outcome);
    const char *judge = take_field(&rest);
    if (service_name_is_valid(judge) ||
        strcmp(judge, SHARE_JUDGE_UNNAMED) == 0) {
        p->judge = judge;
    }
}

static bool are_numbers(const char *text)
{
    const size_t first = strspn(text, "0123456789");
    const char *last =
        strncmp(text + first, "..", 2) == 0 ? text + first + 2 : text;
    return first > 0 && last[0] != '\0' &&
           last[strspn(last, "0123456789")] == '\0';
}

/* A key must not pass for a flag in the command. */
static void parse_suspect(struct arena *arena, char *rest,
                          struct share_problem *p)
{
    const char *numbers = take_field(&rest);
    if (rest != NULL && rest[0] == '/') {
        const bool is_known =
            are_numbers(numbers) || strcmp(numbers, SHARE_NUMBERS_LAST) == 0;
        p->suspect = (struct share_suspect){
            .key = share_summary_unescape(arena, rest),
            .numbers = is_known ? numbers : SHARE_NUMBERS_UNKNOWN};
    }
}

bool share_problem_parse(struct arena *arena, const char *summary,
                         struct share_problem *p)
{
    const char *kind = share_difference_word(p->kind);
    char *words = arena_text(arena, bytes_of(summary));
    size_t capacity = 0;
    bool has_cause = false;
    for (char *word; (word = strsep(&words, " ,")) != NULL;) {
        const char *type = take_field(&word);
        if (word == NULL) {
            p->has_more |= strcmp(type, "more") == 0;
        } else if (strcmp(type, kind) == 0 && word[0] == '/') {
            p->keys =
                (const char **)arena_grow(arena, (void *)p->keys, p->keys_count,
                                          &capacity, sizeof *p->keys);
            p->keys[p->keys_count++] = share_summary_unescape(arena, word);
        } else if (strcmp(type, "undo") == 0 && p->kind == DIFFERENCE_EARLIER) {
            parse_suspect(arena, word, p);
        } else if (strcmp(type, "cause") == 0 &&
                   strcmp(take_field(&word), kind) == 0) {
            has_cause = true;
            parse_cause(word, p);
        }
    }
    share_problem_name_files(arena, p);
    return has_cause || p->keys_count > 0;
}

void share_problem_name_files(struct arena *arena, struct share_problem *p)
{
    scoped_buf text = {0};
    if (p->keys_count == 0) {
        buf_puts(&text, "a file");
    } else {
        buf_printf(&text, "%s%s", p->keys[0],
                   p->keys_count > 1 || p->has_more ? " (and others)" : "");
    }
    p->files = arena_text(arena, buf_bytes(&text));
}

/* --- the problem --- */

static const char *place_of(const struct share_problem *p)
{
    return p->machines != NULL ? p->machines : "this machine";
}

/* Returns the subject of a verb in the singular. */
static const char *subject_of(const struct share_problem *p)
{
    const bool has_several =
        p->machines != NULL && strchr(p->machines, ' ') != NULL;
    return has_several ? "each of them" : place_of(p);
}

static bool has_exact_suspect(const struct share_problem *p)
{
    return p->suspect.key != NULL &&
           strcmp(p->suspect.numbers, SHARE_NUMBERS_UNKNOWN) != 0;
}

static void put_failure(struct buf *to, const struct share_problem *p)
{
    if (p->judge != NULL && strcmp(p->judge, SHARE_JUDGE_UNNAMED) == 0) {
        buf_puts(to, "it has failed on another machine");
    } else if (outcome_is_bad(p->outcome)) {
        buf_printf(to, "on %s %s", p->judge != NULL ? p->judge : place_of(p),
                   outcome_text(p->outcome));
    } else if (p->kind == DIFFERENCE_HELD) {
        buf_printf(to, "on %s an edit has failed", place_of(p));
    } else {
        buf_puts(to, "it has failed its trial");
    }
}

const char *share_problem_text(struct arena *arena,
                               const struct share_problem *p)
{
    scoped_buf argument = {0}, text = {0};
    const char *share = share_name_put_argument(p->share, &argument);
    if (p->kind == DIFFERENCE_HELD || p->kind == DIFFERENCE_EARLIER) {
        buf_printf(&text, HELD_BACK, share);
        put_failure(&text, p);
    }
    if (p->kind == DIFFERENCE_HELD) {
        buf_printf(&text, "; the edit of %s is only on %s", p->files,
                   place_of(p));
    } else if (p->kind == DIFFERENCE_EARLIER && p->judge != NULL) {
        /* Good changes that came later wait too, but are not to blame. */
        buf_printf(&text, ": the change to %s is only in the cluster",
                   has_exact_suspect(p) ? p->suspect.key : p->files);
    } else if (p->kind == DIFFERENCE_EARLIER) {
        const bool is_named =
            outcome_is_bad(p->outcome) && subject_of(p) == place_of(p);
        buf_printf(&text, ": %s keeps its earlier %s",
                   is_named ? "it" : subject_of(p), p->files);
    } else if (p->kind == DIFFERENCE_CONFLICT) {
        buf_printf(&text,
                   "%s of the shared service %s was changed both %s%s and "
                   "elsewhere, so %s keeps its own version",
                   p->files, share, p->machines != NULL ? "on " : "here",
                   p->machines != NULL ? p->machines : "", subject_of(p));
    } else {
        buf_printf(&text,
                   "a package has changed %s of the shared service %s, and "
                   "only %s has that",
                   p->files, share, place_of(p));
    }
    return line_of(arena, &text);
}

/* --- its fix --- */

static const char *word_of(struct arena *arena, const char *text)
{
    scoped_buf word = {0};
    quote_shell_word(&word, text);
    return arena_text(arena, buf_bytes(&word));
}

/* Without a number, `keelfs undo` would take back the last change in a
 * directory, which may be a good one that came after the typo. */
static void put_undo(struct arena *arena, struct buf *to,
                     const struct share_problem *p)
{
    if (p->suspect.key == NULL) {
        return;
    }
    const char *key = word_of(arena, p->suspect.key);
    if (!has_exact_suspect(p)) {
        buf_printf(to, ", or find the change to undo: keelfs changes %s", key);
    } else if (strcmp(p->suspect.numbers, SHARE_NUMBERS_LAST) == 0) {
        buf_printf(to, ", or on one machine: keelfs undo %s", key);
    } else {
        buf_printf(to, ", or on one machine: keelfs undo %s %s", key,
                   p->suspect.numbers);
    }
}

const char *share_problem_fix(struct arena *arena,
                              const struct share_problem *p)
{
    scoped_buf argument = {0}, fix = {0};
    const char *share =
        word_of(arena, share_name_put_argument(p->share, &argument));
    const char *unit = word_of(arena, p->share);
    if (p->kind == DIFFERENCE_EARLIER && p->judge != NULL) {
        buf_puts(&fix, "correct it on the mount");
        put_undo(arena, &fix, p);
        buf_printf(&fix,
                   "; to try it again on a machine: keelfs share %s --reset",
                   share);
        return line_of(arena, &fix);
    }
    if (p->machines != NULL) {
        buf_printf(&fix, "on %s, ", subject_of(p));
    }
    if (p->kind == DIFFERENCE_HELD) {
        buf_printf(&fix,
                   "correct it%s; for the cause: journalctl -u "
                   "keelfs-share@%s; to take it back: keelfs share %s --reset; "
                   "to try it again: keelfs share %s --publish",
                   p->machines != NULL ? "" : " here", unit, share, share);
    } else if (p->kind == DIFFERENCE_EARLIER) {
        buf_printf(&fix,
                   "for the cause: journalctl -u keelfs-share@%s; if %s "
                   "machine lacks something, add it, and run: keelfs share %s "
                   "--reset; otherwise correct the files where they work",
                   unit, p->machines != NULL ? "that" : "this", share);
        put_undo(arena, &fix, p);
    } else {
        buf_printf(&fix,
                   "%sto take the shared files: keelfs share %s --reset; to "
                   "give all machines %s one's: keelfs share %s --publish",
                   p->kind == DIFFERENCE_LOCAL
                       ? "install the same packages on all machines; or "
                       : "",
                   share, p->machines != NULL ? "that" : "this", share);
    }
    return line_of(arena, &fix);
}
