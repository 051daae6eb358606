/* Finds a service's units and its directory from the name that a user types. It
 * knows no service by its name, and does not need the service to run. */
#ifndef CMD_LOCAL_SERVICE_SEARCH_H
#define CMD_LOCAL_SERVICE_SEARCH_H

#include "cmd/local/units.h"
#include "lib/base/fault.h"

/* Takes the first match: the unit of that name; the services of the package of
 * that name; an alias; the name with version numbers, as php8.2-fpm for
 * php-fpm. The result is empty without a match. Fails if several versions
 * match, or if systemd does not respond. */
enum status search_units(struct arena *arena, const char *name,
                         struct units *ret, struct fault *reterr) MUST_USE;

/* Takes the first that exists: /etc/NAME; /etc/NAME.d; the folder of a file in
 * the daemon's command line; the folder with most of the package's
 * configuration files. Returns NULL if there is none. */
const char *search_directory(struct arena *arena, const char *name,
                             const struct units *units);

#endif
