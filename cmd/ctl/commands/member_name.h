/* Finds the member that an argument names. */
#ifndef CMD_CTL_COMMANDS_MEMBER_NAME_H
#define CMD_CTL_COMMANDS_MEMBER_NAME_H

#include <stdint.h>

/* Accepts a member's ID in hexadecimal, or its name. Call session_begin()
 * first. Returns false, with etcdctl's text for a malformed ID, if the word is
 * neither. Ends the process if several members have the name. */
bool member_name_resolve(const char *word, uint64_t *ret_id, char why[256]);

#endif
