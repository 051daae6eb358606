#include "cmd/status/finding.h"

#include <stdarg.h>
#include <stdio.h>

#include "lib/base/quote.h"

void finding_set(struct finding *f, enum severity severity, const char *code,
                 const char *format, ...)
{
    char text[4096];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    f->severity = severity;
    f->code = code;
    f->problem = arena_text(f->arena, bytes_of(text));
}

const char *finding_report(const struct finding *f, const char *prefix)
{
    const char *text = f->unit->status_text;
    const size_t size = strlen(prefix);
    return strncmp(text, prefix, size) == 0 ? text + size : NULL;
}

const char *finding_quote(const struct finding *f, const char *text)
{
    scoped_buf word = {0};
    quote_shell_word(&word, text);
    return arena_text(f->arena, buf_bytes(&word));
}
