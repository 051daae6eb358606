/* Finds a service's units from the name that a user types. It knows no service
 * by its name, and does not need the service to run. */
#ifndef CMD_LOCAL_SERVICE_SEARCH_H
#define CMD_LOCAL_SERVICE_SEARCH_H

#include "cmd/local/dpkg.h"
#include "cmd/local/units.h"
#include "lib/base/fault.h"

/* Takes the first match: the unit of that name, unless only instances of its
 * package run; the services and running instances of the package of that name,
 * or else of its family (dpkg.h); an alias; the name with version numbers, as
 * php8.2-fpm for php-fpm. The result is empty without a match. Fails if several
 * versions match, or if systemd does not respond. */
enum status search_units(struct arena *arena, const char *name,
                         struct units *ret, struct fault *reterr) MUST_USE;
/* For a name without a match, appends why, and which names would do. */
void search_explain(const char *name, struct buf *to);

/* Adds a pattern such as "app@*.service" for each template of the packages. */
void search_templates(const struct dpkg *d, const struct buf *packages,
                      struct buf *to);
/* Whether it is a daemon that runs, has failed or is enabled. An instance that
 * serves one connection is none. */
bool search_is_in_use(const struct unit *unit);

#endif
