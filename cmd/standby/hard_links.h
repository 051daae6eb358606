/* Keeps an index of the source's hard links, and gives the destination the same
 * links. The index has only the names of files with more than one name. */
#ifndef CMD_STANDBY_HARD_LINKS_H
#define CMD_STANDBY_HARD_LINKS_H

#include "cmd/standby/sites.h"

bool hard_links_has_several(const struct kv_item *item);

/* Empties the index, for a caller that will then note every name. */
void hard_links_reset(void);
/* Builds the index at this revision, unless there is one. Returns false if the
 * source cannot be read. */
bool hard_links_load(int64_t revision);
/* Updates the index, if there is one, for a put or a deletion of the source. */
void hard_links_note(const struct kv_item *item, bool is_deletion);

/* Copies the file of a noted item that has its value, unless that was done
 * since the item was noted. Other changes must have been committed. */
void hard_links_copy(const struct kv_item *item);
/* Copies every file in the index. Returns false if the source cannot be read at
 * this revision. */
bool hard_links_copy_all(int64_t revision);

#endif
