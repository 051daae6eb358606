/* Guesses what a line of a configuration file means, without knowing the file's
 * format. The lines have no line breaks. This module does no I/O. */
#ifndef CMD_SHARE_RULES_LINE_SYNTAX_H
#define CMD_SHARE_RULES_LINE_SYNTAX_H

#include "lib/base/bytes.h"

bool line_has_word(struct bytes line);
/* Returns the word with which the line begins: "port" for "port 80", "port=80"
 * and "port: 80". It is empty for a comment, for punctuation such as "}" or the
 * "-" of a list, and for a plain number or a crontab's minutes. */
struct bytes line_keyword(struct bytes line);
/* Whether it begins the SOA record of a DNS zone (RFC 1035, section 5.1). */
bool line_is_soa(struct bytes line);

#endif
