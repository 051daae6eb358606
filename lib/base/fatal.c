#include "lib/base/fatal.h"

#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include "lib/base/log.h"

void fatal_exit(const char *format, ...)
{
    char text[8192];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    /* Print only if the log has drained. If its output is stalled, this write
     * could block and prevent the exit. */
    if (log_drain()) {
        (void)fprintf(stderr, "%s\n", text);
    }
    _exit(1);
}
