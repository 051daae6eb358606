#include "cmd/flags/lifetime.h"

#include <stdlib.h>

/* The longest lifetime, ten years, has fewer hours than this. */
#define UNAMBIGUOUS_S (2 * 86400)

enum status lifetime_check_unit(const struct flags *f, const char *name,
                                struct fault *reterr)
{
    const char *text = flags_text(f, name);
    char *unit;
    const double count = strtod(text, &unit);
    if (unit[0] != '\0' || count <= 0 || count >= UNAMBIGUOUS_S) {
        return ST_OK;
    }
    return fault_set(reterr, ST_INVALID,
                     "--%s %s has no unit, so the certificate would expire "
                     "after %s seconds: write %sd for days, %sh for hours, or "
                     "%ss for seconds",
                     name, text, text, text, text, text);
}
