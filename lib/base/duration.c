#include "lib/base/duration.h"

#include <stdio.h>
#include <stdlib.h>

#include "lib/base/text.h"

static const struct text_unit units[] = {
    {"ns", 1},
    {"us", 1000},
    {"\u00b5s", 1000},
    {"\u03bcs", 1000},
    {"ms", 1000000},
    {"s", 1000000000},
    {"m", 60LL * 1000000000},
    {"h", 3600LL * 1000000000},
    {"d", 86400LL * 1000000000},
    {NULL, 0},
};

bool duration_parse(const char *text, int64_t *ret_ns)
{
    const bool negative = *text == '-';
    text += *text == '-' || *text == '+';
    int64_t ns = 0;
    if (strcmp(text, "0") == 0) {
        *ret_ns = 0;
        return true;
    }
    do {
        if (!text_add_duration(&text, units, &ns)) {
            return false;
        }
    } while (*text != '\0');
    *ret_ns = negative ? -ns : ns;
    return true;
}

bool duration_parse_setting(const char *text, int64_t *ret_ns)
{
    char *end, unit[8];
    int64_t unit_ns;
    if (duration_parse(text, ret_ns)) {
        return true;
    }
    const double count = strtod(text, &end);
    (void)snprintf(unit, sizeof unit, "1%.4s", *end != '\0' ? end : "s");
    if (end == text || strpbrk(end, "0123456789.") != NULL ||
        !duration_parse(unit, &unit_ns)) {
        return false;
    }
    const double ns = count * (double)unit_ns + (count < 0 ? -0.5 : 0.5);
    const bool fits = ns > (double)INT64_MIN && ns < (double)INT64_MAX;
    *ret_ns = fits ? (int64_t)ns : 0;
    return fits;
}
