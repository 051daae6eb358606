#include "cmd/share/command/own_address.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

/* --- which addresses are the machine's own --- */

static bool is_link_local(const struct interface_address *a)
{
    return strncmp(a->text, "fe80:", strlen("fe80:")) == 0;
}

/* The kernel does not mark a floating address. But keepalived and Pacemaker add
 * one to an interface that has another already: as a subnet of one address, as
 * a secondary IPv4 address, or as a deprecated IPv6 address. */
static bool is_floating(const struct interface_address *all, size_t count,
                        size_t i)
{
    const struct interface_address *a = &all[i];
    const bool is_v4 = a->subnet.family == AF_INET;
    const bool is_single = a->subnet.prefix_bits == (is_v4 ? 32 : 128);
    bool is = a->is_unfit && !is_link_local(a);
    for (size_t k = 0; k < count; k++) {
        const struct interface_address *other = &all[k];
        const bool is_beside = k != i && !is_link_local(other) &&
                               other->subnet.family == a->subnet.family &&
                               strcmp(other->interface, a->interface) == 0;
        const bool is_secondary =
            is_v4 && k < i && subnet_has(&other->subnet, a->text);
        is |= is_beside && (is_single || is_secondary);
    }
    return is;
}

bool own_address_counts(const struct interface_address *all, size_t count,
                        size_t i)
{
    return !all[i].is_loopback &&
           (all[i].is_default_source || !is_floating(all, count, i));
}

/* --- lines --- */

/* An IPv6 address has many spellings, so the text is parsed. */
static bool begins_with(const char *text, const struct subnet *address)
{
    char word[INET6_ADDRSTRLEN];
    struct subnet found;
    size_t size =
        strspn(text, address->family == AF_INET ? "0123456789."
                                                : "0123456789abcdefABCDEF:");
    size -= size > 0 && text[size - 1] == '.';
    if (size == 0 || size >= sizeof word) {
        return false;
    }
    (void)snprintf(word, sizeof word, "%.*s", (int)size, text);
    return subnet_parse(word, &found) && found.family == address->family &&
           memcmp(found.bytes, address->bytes, sizeof found.bytes) == 0;
}

/* Goes through the places where a text has the address. */
struct search {
    const char *at, *line;
    size_t breaks;    /* before `line` */
    struct buf words; /* from `line` to `at`, without blanks */
};

static bool find_next(struct search *s, const struct subnet *address)
{
    while (*s->at != '\0') {
        const char *here = s->at++;
        const bool is_comment =
            (*here == '#' && (here == s->line || isblank(here[-1] & 0xff))) ||
            (*here == ';' && s->words.size == 0);
        const bool begins_word =
            here == s->line || (!isalnum(here[-1] & 0xff) && here[-1] != '.');
        if (*here == '\n') {
            s->line = s->at;
            s->breaks++;
            buf_clear(&s->words);
        } else if (is_comment) {
            s->at = strchrnul(here, '\n');
        } else if (begins_word && begins_with(here, address)) {
            return true;
        } else if (!isspace(*here & 0xff)) {
            buf_append_byte(&s->words, (uint8_t)*here);
        }
    }
    return false;
}

static bool has_after(const char *text, const char *words,
                      const struct subnet *address)
{
    struct search s = {.at = text, .line = text};
    bool has = false;
    while (!has && find_next(&s, address)) {
        has = strcmp(buf_text(&s.words), words) == 0;
    }
    buf_fini(&s.words);
    return has;
}

bool own_address_is_lost(const struct subnet *address, const char *old,
                         const char *now, struct address_line *ret)
{
    struct search s = {.at = old, .line = old};
    bool is_lost = false;
    while (!is_lost && find_next(&s, address)) {
        is_lost = !has_after(now, buf_text(&s.words), address);
    }
    const char *start = s.line + strspn(s.line, " \t");
    *ret = (struct address_line){
        .number = s.breaks + 1,
        .text = {(const uint8_t *)start, strcspn(start, "\r\n")}};
    buf_fini(&s.words);
    return is_lost;
}
