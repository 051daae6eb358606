/* The arguments of `log`, `diff` and `revert` that name a revision, by its
 * number or by a time (lib/base/moment.h). */
#ifndef CMD_HISTORY_REVISION_H
#define CMD_HISTORY_REVISION_H

#include "lib/base/bytes.h"
#include "lib/base/moment.h"

struct revision_argument {
    const char *text;
    struct moment moment;
};

/* Ends the process if the text is malformed, or is a time in the future. */
struct revision_argument revision_parse(const char *text);

/* Returns the revision. For a time, it asks the server and says which revision
 * it chose; the user must be allowed to read `key`. Ends the process if the
 * history does not reach that time. */
int64_t revision_find(const struct revision_argument *r, struct bytes key);
/* Says what revision_find() would say, but does not end the process. */
void revision_describe(const struct revision_argument *r, struct bytes key);

#endif
