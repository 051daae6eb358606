#include "lib/base/duration.h"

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
