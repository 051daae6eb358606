/* Reading bools, integers, durations and URLs. */

#include "cmd/flags/flag_value.h"

#include "lib/base/size.h"
#include "lib/base/text.h"
#include <stddef.h>
#include <string.h>

/* --- integers --- */

/* The base that a prefix names, and where the digits begin. */
static unsigned base_of(const char *text, const char **ret_digits)
{
    static const struct {
        char letters[3];
        unsigned base;
    } prefixes[] = {{"xX", 16}, {"oO", 8}, {"bB", 2}};

    *ret_digits = text;
    if (text[0] != '0' || text[1] == '\0') {
        return 10;
    }
    for (size_t i = 0; i < count_of(prefixes); i++) {
        if (strchr(prefixes[i].letters, text[1]) != NULL) {
            *ret_digits = text + 2;
            return prefixes[i].base;
        }
    }
    *ret_digits = text + 1;
    return 8;
}

bool flag_value_int(const char *text, int64_t *ret)
{
    const bool negative = *text == '-';
    text += *text == '-' || *text == '+';
    const char *digits;
    const unsigned base = base_of(text, &digits);
    const uint64_t max = (uint64_t)INT64_MAX + negative;
    uint64_t value = 0;
    bool underscore_allowed = digits != text;
    bool any = false;
    for (const char *p = digits; *p != '\0'; p++) {
        if (*p == '_' && underscore_allowed && p[1] != '\0') {
            underscore_allowed = false;
            continue;
        }
        const unsigned digit = (unsigned)text_hex_digit((uint8_t)*p);
        if (digit >= base || value > (max - digit) / base) {
            return false;
        }
        value = value * base + digit;
        underscore_allowed = any = true;
    }
    if (!any) {
        return false;
    }
    *ret = negative ? (int64_t)-value : (int64_t)value;
    return true;
}

/* --- durations --- */

static bool whole_units(const char *text, int64_t unit_ns, int64_t *ret)
{
    int64_t ns;
    if (flag_value_int(text, ret)) {
        return true;
    }
    if (!duration_parse(text, &ns) || ns % unit_ns != 0) {
        return false;
    }
    *ret = ns / unit_ns;
    return true;
}

bool flag_value_seconds(const char *text, int64_t *ret)
{
    return whole_units(text, 1000000000, ret);
}

bool flag_value_milliseconds(const char *text, int64_t *ret)
{
    return whole_units(text, 1000000, ret);
}

/* --- sizes --- */

bool flag_value_size(const char *text, int64_t *ret_bytes)
{
    return flag_value_int(text, ret_bytes) || size_parse(text, ret_bytes);
}

/* --- lists --- */

/* "a = b" is "a=b". */
static void close_up(char *text)
{
    char *to = text;
    for (const char *p = text; *p != '\0'; p++) {
        const size_t blanks = strspn(p, " \t\r\n");
        if (blanks > 0 && (p[blanks] == '=' || (to > text && to[-1] == '='))) {
            p += blanks - 1;
        } else {
            *to++ = *p;
        }
    }
    *to = '\0';
}

char *flag_value_list(const char *text)
{
    char *list = xcalloc(1, strlen(text) + 1);
    char *end = list;
    const char *part;
    size_t size;
    while ((part = comma_list_next(&text, &size)) != NULL) {
        if (!comma_list_has(list, part, size)) {
            if (end != list) {
                *end++ = ',';
            }
            (void)memcpy(end, part, size);
            end += size;
        }
    }
    close_up(list);
    return list;
}

/* --- URLs --- */

/* Why "HOST:PORT" with nothing behind it is not what this is; NULL: it is. */
static const char *check_host_port(const char *text, size_t size)
{
    const char *slash = memchr(text, '/', size);
    if (slash != NULL) {
        return "the URL must not have a path";
    }
    const char *colon = memrchr(text, ':', size);
    if (colon == NULL) {
        return "the URL has no port (write scheme://host:port)";
    }
    const size_t host = (size_t)(colon - text);
    const bool bracketed = host > 2 && text[0] == '[' && text[host - 1] == ']';
    if (!bracketed && memchr(text, ':', host) != NULL) {
        return "the URL has too many colons (write IPv6 addresses in "
               "[brackets])";
    }
    unsigned port = 0;
    for (const char *p = colon + 1; p < text + size; p++) {
        if (*p < '0' || *p > '9' || port > 65535) {
            return "the URL's port is not a number";
        }
        port = port * 10 + (unsigned)(*p - '0');
    }
    if (colon + 1 == text + size || port > 65535) {
        return "the URL's port is outside the range 0 to 65535";
    }
    return NULL;
}

static const char *check_url(const char *text, size_t size)
{
    static const struct {
        const char *scheme;
        bool is_path;
    } schemes[] = {{"http://", false},
                   {"https://", false},
                   {"unix://", true},
                   {"unixs://", true}};
    for (size_t i = 0; i < count_of(schemes); i++) {
        const size_t skip = strlen(schemes[i].scheme);
        if (size < skip || memcmp(text, schemes[i].scheme, skip) != 0) {
            continue;
        }
        if (schemes[i].is_path) {
            return size > skip ? NULL : "the URL has no socket path";
        }
        return check_host_port(text + skip, size - skip);
    }
    return "the URL must begin with http://, https://, unix:// or unixs://";
}

bool flag_value_urls(const char *text, struct flag_url_error *reterr)
{
    for (;;) {
        const size_t length = strcspn(text, ",");
        size_t size = length;
        const char *url = comma_list_trim(text, &size);
        const char *why = check_url(url, size);
        if (why != NULL) {
            *reterr = (struct flag_url_error){
                .url = url, .size = (int)size, .why = why};
            return false;
        }
        if (text[length] == '\0') {
            return true;
        }
        text += length + 1;
    }
}
