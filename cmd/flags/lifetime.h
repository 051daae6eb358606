/* The check of a flag that sets a certificate's lifetime. */
#ifndef CMD_FLAGS_LIFETIME_H
#define CMD_FLAGS_LIFETIME_H

#include "cmd/flags/flags.h"

/* Returns ST_INVALID if the FLAG_TIME `name` is a number without a unit that
 * may be meant as days or hours, as other tools count a lifetime. */
enum status lifetime_check_unit(const struct flags *f, const char *name,
                                struct fault *reterr) MUST_USE;

#endif
