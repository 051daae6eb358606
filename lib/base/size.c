#include "lib/base/size.h"

#include "lib/base/text.h"

static const struct text_unit units[] = {{"KiB", INT64_C(1) << 10},
                                         {"Ki", INT64_C(1) << 10},
                                         {"KB", 1000},
                                         {"K", INT64_C(1) << 10},
                                         {"MiB", INT64_C(1) << 20},
                                         {"Mi", INT64_C(1) << 20},
                                         {"MB", 1000000},
                                         {"M", INT64_C(1) << 20},
                                         {"GiB", INT64_C(1) << 30},
                                         {"Gi", INT64_C(1) << 30},
                                         {"GB", 1000000000},
                                         {"G", INT64_C(1) << 30},
                                         {"TiB", INT64_C(1) << 40},
                                         {"Ti", INT64_C(1) << 40},
                                         {"TB", 1000000000000},
                                         {"T", INT64_C(1) << 40},
                                         {"kB", 1000},
                                         {"B", 1},
                                         {NULL, 0}};

bool size_parse(const char *text, int64_t *ret_bytes)
{
    uint64_t plain;
    int64_t bytes = 0;
    if (text_number(bytes_of(text), 10, INT64_MAX, &plain)) {
        bytes = (int64_t)plain;
    } else if (!text_add_duration(&text, units, &bytes) || *text != '\0') {
        return false;
    }
    *ret_bytes = bytes;
    return true;
}
