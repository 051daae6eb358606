#include "lib/pki/records.h"

#include <stdio.h>

char *record_name(const char *prefix, const char *id,
                  char ret[RECORD_NAME_SIZE])
{
    (void)snprintf(ret, RECORD_NAME_SIZE, "%s%s", prefix, id);
    return ret;
}
