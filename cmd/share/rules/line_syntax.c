#include "cmd/share/rules/line_syntax.h"

#include <ctype.h>
#include <strings.h>

#define BLANKS " \t"

static bool is_among(uint8_t c, const char *set)
{
    return c != '\0' && strchr(set, c) != NULL;
}

static struct bytes skip_any(struct bytes text, const char *set)
{
    while (text.size > 0 && is_among(text.data[0], set)) {
        text = bytes_after(text, 1);
    }
    return text;
}

static struct bytes up_to_any(struct bytes text, const char *set)
{
    size_t size = 0;
    while (size < text.size && !is_among(text.data[size], set)) {
        size++;
    }
    return (struct bytes){text.data, size};
}

/* Returns the next field, which is empty at the end of the line. */
static struct bytes take_field(struct bytes *line)
{
    const struct bytes rest = skip_any(*line, BLANKS);
    const struct bytes field = up_to_any(rest, BLANKS);
    *line = bytes_after(rest, field.size);
    return field;
}

static bool begins_comment(struct bytes field)
{
    return bytes_starts_with(field, bytes_of("#")) ||
           bytes_starts_with(field, bytes_of(";")) ||
           bytes_starts_with(field, bytes_of("//")) ||
           bytes_starts_with(field, bytes_of("/*"));
}

bool line_has_word(struct bytes line)
{
    bool has = false;
    for (size_t i = 0; i < line.size && !has; i++) {
        has = isalnum(line.data[i]) || line.data[i] >= 0x80;
    }
    return has;
}

/* An IPv6 address, a MAC address and a URL keep their colons. */
static struct bytes before_colon(struct bytes word)
{
    const struct bytes name = up_to_any(word, ":");
    const struct bytes rest = bytes_after(word, name.size);
    const bool is_address =
        skip_any(word, "0123456789abcdefABCDEF:./").size == 0 &&
        rest.size > 1 && memchr(rest.data + 1, ':', rest.size - 1) != NULL;
    return is_address || bytes_starts_with(rest, bytes_of("://")) ? word : name;
}

struct bytes line_keyword(struct bytes line)
{
    const struct bytes field = take_field(&line);
    const struct bytes word = before_colon(up_to_any(field, "=("));
    const bool is_number = skip_any(word, "0123456789*/,-").size == 0;
    return begins_comment(field) || is_number || !line_has_word(word)
               ? BYTES_NONE
               : word;
}

static bool is_word(struct bytes field, const char *word)
{
    return field.size == strlen(word) &&
           strncasecmp((const char *)field.data, word, field.size) == 0;
}

static bool is_ttl_or_class(struct bytes field)
{
    return (field.size > 0 && isdigit(field.data[0])) || is_word(field, "IN") ||
           is_word(field, "CH") || is_word(field, "HS");
}

/* The data has seven fields, or continues on further lines in parentheses. That
 * tells it from "server soa 10.0.0.5:80 check". */
static bool is_soa_data(struct bytes rest)
{
    const bool continues = up_to_any(rest, "(").size < rest.size;
    size_t fields = 0;
    while (take_field(&rest).size > 0) {
        fields++;
    }
    return continues || fields >= 7;
}

/* The owner's name, the TTL and the class may each be missing. */
bool line_is_soa(struct bytes line)
{
    struct bytes field = take_field(&line);
    if (begins_comment(field)) {
        return false;
    }
    if (!is_word(field, "SOA")) {
        do {
            field = take_field(&line);
        } while (is_ttl_or_class(field));
    }
    return is_word(field, "SOA") && is_soa_data(line);
}
