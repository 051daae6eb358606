/* This machine's shares: finding, listing and stopping them. */
#ifndef CMD_SHARE_COMMAND_EXISTING_H
#define CMD_SHARE_COMMAND_EXISTING_H

#include "cmd/local/units.h"
#include "cmd/share/settings.h"

/* Returns the name of the enabled or running share that is called `name` or has
 * one of these units, or NULL. */
const char *existing_find(struct arena *arena, const char *name,
                          const struct units *units);
/* Finds the share of a service or path. Returns false if there is none. */
bool existing_load(struct arena *arena, const char *name,
                   struct share_settings *ret);
bool existing_is_running(const struct share_settings *s);
/* Returns a share other than `name` with a root that has this resolved path, or
 * NULL. Without `must_contain`, the root may also lie in the path. */
const char *existing_overlap(struct arena *arena, const char *name,
                             const char *path, bool must_contain);
void existing_list(void);
/* Appends the local paths, as in "/etc/a, /etc/b and /etc/c". */
const char *existing_put_roots(const struct share_settings *s, struct buf *to);
void existing_print_flags(const struct share_settings *s);
/* Stops and disables the share, and removes what `keelfs share` has written. */
bool existing_remove(const char *name);
/* Names the other shares that read a path in this root, which is to be dropped.
 */
void existing_warn_readers(const char *name, const char *root);

#endif
