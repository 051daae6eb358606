#include "cmd/history/changeset_text.h"

#include <stdlib.h>
#include <time.h>

#include "cmd/history/changeset_kinds.h"
#include "cmd/history/changeset_reader.h"
#include "cmd/history/revert_plan.h"
#include "cmd/history/trial_attributes.h"
#include "fs/core/path.h"
#include "lib/base/plural.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"

#define ATTRIBUTES_VERB "changed the attributes of"
#define NAMES_MAX       3 /* for each verb */

void (*summary_name_writer)(struct buf *to, struct bytes key);

void summary_put_name(struct buf *to, struct bytes key, struct bytes directory)
{
    if (summary_name_writer != NULL) {
        summary_name_writer(to, key);
        return;
    }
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
        summary_put_name(to, key, directory);
        if (items[i].target.size > 0) {
            buf_puts(to, " to ");
            summary_put_name(to, items[i].target, directory);
        }
        while (revert_is_marker(key) && i + 1 < count &&
               bytes_starts_with(items[i + 1].key, key)) {
            i++;
            files += take(&items[i], verb) && !revert_is_marker(items[i].key);
        }
        if (files > 0) {
            buf_printf(to, " (%zu %s)", files, plural(files, "file", "files"));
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

static struct summary_item item_of(const struct changed_file *f)
{
    const struct key_event *e = f->last;
    if (e->result.kv != NULL) {
        return (struct summary_item){
            .key = e->key,
            .verb = event_creates(f->first) ? "created"
                    : f->progress == FILE_UNWRITTEN &&
                            e->result.kv->create_revision < f->first->revision
                        ? ATTRIBUTES_VERB
                        : "changed"};
    }
    const bool is_discarded = e->partner != NULL && e->partner->is_temporary;
    return e->other_name.size == 0 || is_discarded ||
                   bytes_starts_with(e->other_name, FS_RESERVED)
               ? (struct summary_item){.verb = "deleted", .key = e->key}
               : (struct summary_item){"renamed", e->key, e->other_name};
}

static const struct changed_file *file_in(const struct changeset *set,
                                          struct bytes key)
{
    return changed_file_of(omap_find(&set->files, key));
}

enum wording { WORDING_STABLE, WORDING_EXACT };

/* The exact wording shows `mv f f.old; mv f.new f` as two renames. */
static struct summary_item item_in(const struct changeset *set,
                                   const struct changed_file *f,
                                   enum wording wording)
{
    const bool was_moved_away = f->first->result.kv == NULL &&
                                file_in(set, f->first->other_name) != NULL;
    const bool was_replaced =
        f->last->result.kv != NULL && file_in(set, f->last->other_name) != NULL;
    return wording == WORDING_EXACT && was_moved_away && was_replaced
               ? (struct summary_item){"renamed", f->node.key,
                                       f->first->other_name}
               : item_of(f);
}

static void put_files(struct buf *to, const struct changeset *set,
                      struct bytes directory, enum wording wording)
{
    struct summary_item *items = xcalloc(set->files.count, sizeof *items);
    size_t count = 0;
    each_changed_file (f, &set->files) {
        const struct changed_file *source = file_in(set, f->first->other_name);
        if (!event_creates(f->first) || source == NULL ||
            !bytes_equal(item_in(set, source, wording).target, f->node.key)) {
            items[count++] = item_in(set, f, wording);
        }
    }
    summary_put(to, items, count, directory);
    free(items);
}

void changeset_put_summary(struct buf *to, const struct changeset *set,
                           struct bytes directory)
{
    put_files(to, set, directory, WORDING_STABLE);
}

/* Returns false, and appends nothing, unless only the file's mode changed. */
static bool put_mode_change(struct buf *to, const struct changed_file *f,
                            struct bytes directory)
{
    const struct fs_record old = key_version_record(f->before),
                           now = key_version_record(f->last->result);
    const bool has_modes = (old.given & now.given & FS_GIVEN_MODE) != 0;
    const bool keeps_others =
        old.uid == now.uid && old.gid == now.gid &&
        xattrs_equal_without_trial(old.xattrs, now.xattrs);
    if (!has_modes || !keeps_others ||
        strcmp(item_of(f).verb, ATTRIBUTES_VERB) != 0) {
        return false;
    }
    buf_puts(to, "changed the mode of ");
    summary_put_name(to, f->node.key, directory);
    buf_printf(to, " (%03o to %03o)", old.mode, now.mode);
    return true;
}

void changeset_put_description(struct buf *to, const struct changeset *set,
                               struct bytes directory)
{
    struct change_numbers undone;
    if (changeset_is_undo(set, &undone)) {
        buf_puts(to, "undid ");
        change_numbers_put(to, undone);
        buf_puts(to, ": ");
    }
    if (set->files.count != 1 ||
        !put_mode_change(to, changed_file_of(omap_first(&set->files)),
                         directory)) {
        put_files(to, set, directory, WORDING_EXACT);
    }
}

void changeset_put_time(struct buf *to, const struct changeset *set,
                        enum moment_zone zone)
{
    const time_t seconds = (time_t)(set->last->time_ns / SECOND_NS);
    const bool is_local = zone == MOMENT_LOCAL;
    char text[64];
    struct tm t;
    if (seconds > 0 &&
        (is_local ? localtime_r : gmtime_r)(&seconds, &t) != NULL &&
        strftime(text, sizeof text, is_local ? "%F %T" : "%FT%TZ", &t) > 0) {
        buf_puts(to, text);
    }
}
