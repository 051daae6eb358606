#include "cmd/ctl/metrics_page.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

double page_number(struct bytes page, const char *name, const char *label)
{
    const char *line = page.size > 0 ? (const char *)page.data : "";
    const size_t name_size = strlen(name);
    double sum = NAN;
    while (*line != '\0') {
        const size_t size = strcspn(line, "\n");
        const char *value = memrchr(line, ' ', size);
        if (value != NULL && strncmp(line, name, name_size) == 0 &&
            strcspn(line, "{ ") == name_size &&
            (label == NULL ||
             memmem(line, size, label, strlen(label)) != NULL)) {
            sum = (isnan(sum) ? 0 : sum) + strtod(value, NULL);
        }
        line += size + (line[size] == '\n');
    }
    return sum;
}
