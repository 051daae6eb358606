#include "lib/base/moment.h"

#include <stdckdint.h>
#include <string.h>
#include <time.h>

#include "lib/base/duration.h"
#include "lib/base/text.h"
#include "lib/base/time_units.h"

#define SECONDS_MAX (INT64_MAX / SECOND_NS - 1)

/* Consumes `word` if the text begins with it. */
static bool skip(const char **text, const char *word)
{
    const bool matches = strncmp(*text, word, strlen(word)) == 0;
    *text += matches ? strlen(word) : 0;
    return matches;
}

/* Consumes text of a strptime() format, or changes nothing. */
static bool scan(const char **text, const char *format, struct tm *t)
{
    struct tm copy = *t;
    const char *end = strptime(*text, format, &copy);
    if (end != NULL) {
        *text = end;
        *t = copy;
    }
    return end != NULL;
}

/* Consumes a fraction of a second such as ".5", if present, and returns it in
 * nanoseconds. `date -Ins` writes a comma. */
static int64_t read_fraction(const char **text)
{
    int64_t ns = 0;
    if (skip(text, ".") || skip(text, ",")) {
        for (int64_t unit = SECOND_NS; **text >= '0' && **text <= '9';
             ++*text) {
            unit /= 10;
            ns += unit * (**text - '0');
        }
    }
    return ns;
}

/* Consumes a date, "yesterday" or "today". Without any, the day is today. */
static bool read_day(const char **text, int64_t now_ns, enum moment_zone zone,
                     struct tm *t)
{
    const time_t now = (time_t)(now_ns / SECOND_NS);
    if (scan(text, "%Y-%m-%d", t)) {
        return true;
    }
    if (zone != MOMENT_LOCAL || localtime_r(&now, t) == NULL) {
        return false;
    }
    const bool is_today = skip(text, "today");
    t->tm_mday -= !is_today && skip(text, "yesterday ") ? 1 : 0;
    t->tm_hour = t->tm_min = t->tm_sec = 0;
    /* timegm() normalizes day 0. */
    return timegm(t) != -1 && (is_today || **text != '\0');
}

static bool read_time(const char *text, int64_t now_ns, enum moment_zone zone,
                      int64_t *ret_ns)
{
    struct tm t = {0}, rest = {0};
    int64_t fraction_ns = 0;
    if (!read_day(&text, now_ns, zone, &t)) {
        return false;
    }
    const bool has_clock =
        scan(&text, "T%H:%M", &t) || scan(&text, " %H:%M", &t);
    if (has_clock && scan(&text, ":%S", &rest)) {
        fraction_ns = read_fraction(&text);
    }
    const bool has_zone =
        has_clock && (scan(&text, " UTC", &rest) || scan(&text, "%z", &rest));
    if (*text != '\0' || (!has_zone && zone != MOMENT_LOCAL)) {
        return false;
    }
    struct tm real = t;
    real.tm_isdst = -1;
    int64_t seconds = has_zone ? timegm(&real) : mktime(&real);
    seconds += rest.tm_sec - rest.tm_gmtoff;
    seconds = seconds < 0 ? 0 : seconds > SECONDS_MAX ? SECONDS_MAX : seconds;
    *ret_ns = seconds * SECOND_NS + fraction_ns;
    /* Refuse February 30, and an hour that daylight saving time skips. */
    return real.tm_mday == t.tm_mday &&
           (!has_clock || real.tm_hour == t.tm_hour);
}

/* Reads "1w", "1w2d" or "10 minutes ago". */
static bool read_period(const char *text, int64_t *ret_ns)
{
    static const struct text_unit units[] = {{" second", SECOND_NS},
                                             {" minute", 60 * SECOND_NS},
                                             {" hour", 3600 * SECOND_NS},
                                             {" day", DAY_S * SECOND_NS},
                                             {" week", 7 * DAY_S * SECOND_NS},
                                             {"w", 7 * DAY_S * SECOND_NS},
                                             {NULL, 0}};
    int64_t rest_ns;
    *ret_ns = 0;
    if (!text_add_duration(&text, units, ret_ns)) {
        return false;
    }
    if (text[-1] != 'w') {
        return strcmp(text, " ago") == 0 || strcmp(text, "s ago") == 0;
    }
    return *text == '\0' || (*text != '-' && duration_parse(text, &rest_ns) &&
                             !ckd_add(ret_ns, *ret_ns, rest_ns));
}

static bool read_age(const char *text, int64_t *ret_ns)
{
    if (strcmp(text, "yesterday") == 0) {
        *ret_ns = DAY_S * SECOND_NS;
        return true;
    }
    (void)skip(&text, "@-");
    return *text != '-' &&
           (duration_parse(text, ret_ns) || read_period(text, ret_ns));
}

bool moment_parse(const char *text, int64_t now_ns, enum moment_zone zone,
                  struct moment *ret)
{
    uint64_t revision;
    int64_t ns;
    if (text_number(bytes_of(text), 10, INT64_MAX, &revision)) {
        *ret = (struct moment){.revision = (int64_t)revision};
        return true;
    }
    if (read_age(text, &ns)) {
        ns = now_ns > ns ? now_ns - ns : 0;
    } else if (!read_time(text, now_ns, zone, &ns)) {
        return false;
    }
    *ret = (struct moment){.is_time = true, .time_ns = ns > 0 ? ns : 1};
    return true;
}
