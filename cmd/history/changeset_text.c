#include "cmd/history/changeset_text.h"

#include "cmd/history/changeset.h"
#include "cmd/history/revert_plan.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"

#define NAMES_MAX 3 /* for each verb */

static void put_name(struct buf *to, struct bytes key, struct bytes directory)
{
    const bool is_below =
        key.size > directory.size && bytes_starts_with(key, directory);
    quote_put(to, is_below ? bytes_after(key, directory.size) : key,
              QUOTE_NAME);
}

/* Takes the item out of the list, if it has this verb. */
static bool take(struct summary_item *item, const char *verb)
{
    const bool matches = item->verb != NULL && strcmp(item->verb, verb) == 0;
    item->verb = matches ? NULL : item->verb;
    return matches;
}

/* Describes the items that have the first one's verb. */
static void put_group(struct buf *to, struct summary_item *items, size_t count,
                      struct bytes directory)
{
    const char *verb = items[0].verb;
    size_t names = 0;
    buf_puts(to, verb);
    for (size_t i = 0; i < count; i++) {
        const struct bytes key = items[i].key;
        size_t files = 0;
        if (!take(&items[i], verb) || ++names > NAMES_MAX) {
            continue;
        }
        buf_puts(to, names == 1 ? " " : ", ");
        put_name(to, key, directory);
        if (items[i].target.size > 0) {
            buf_puts(to, " to ");
            put_name(to, items[i].target, directory);
        }
        while (revert_is_marker(key) && i + 1 < count &&
               bytes_starts_with(items[i + 1].key, key)) {
            i++;
            files += take(&items[i], verb) && !revert_is_marker(items[i].key);
        }
        if (files > 0) {
            buf_printf(to, " (%zu file%s)", files, files == 1 ? "" : "s");
        }
    }
    if (names > NAMES_MAX) {
        buf_printf(to, " and %zu more", names - NAMES_MAX);
    }
}

void summary_put(struct buf *to, struct summary_item *items, size_t count,
                 struct bytes directory)
{
    for (size_t i = 0; i < count; i++) {
        if (items[i].verb != NULL) {
            buf_puts(to, i > 0 ? "; " : "");
            put_group(to, items + i, count - i, directory);
        }
    }
}
