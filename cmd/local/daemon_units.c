#include "cmd/local/daemon_units.h"

#include <fnmatch.h>

#include "lib/base/file.h"
#include "lib/base/text.h"
#include "lib/pki/records.h"

void names_split(const char *text, struct buf *to)
{
    while (*(text += strspn(text, " ")) != '\0') {
        const size_t size = strcspn(text, " ");
        buf_append(to, (struct bytes){(const uint8_t *)text, size});
        buf_append_byte(to, 0);
        text += size;
    }
}

void daemons_add(struct buf *list, const struct unit *unit)
{
    buf_puts(list, unit->id);
    buf_append_byte(list, 0);
}

/* Returns false if the unit has no parts that could be daemons. */
static bool add_parts(const struct unit *unit, struct buf *to)
{
    const size_t size = to->size;
    if (!unit_is_group(unit)) {
        return false;
    }
    registry_each (part, &unit->consists_of) {
        if (fnmatch("!(keelfs-*).service", part, FNM_EXTMATCH) == 0) {
            buf_append(to,
                       (struct bytes){(const uint8_t *)part, strlen(part) + 1});
        }
    }
    return to->size > size;
}

/* Generators enable the parts of a group whether or not it is disabled. */
static void inherit_disabling(const struct units *groups, struct unit *part)
{
    for (size_t i = 0; i < groups->count; i++) {
        const struct unit *group = &groups->all[i];
        part->is_disabled |= group->is_disabled && unit_is_inactive(group) &&
                             !part->is_enabled &&
                             unit_list_has(&group->consists_of, part->id);
    }
}

bool daemons_read(struct arena *arena, const char *names, struct units *ret)
{
    scoped_buf given = {0}, real = {0};
    bool has_group = false;
    names_split(names, &given);
    if (!units_read(arena, &given, ret)) {
        return false;
    }
    for (size_t i = 0; i < ret->count; i++) {
        if (add_parts(&ret->all[i], &real)) {
            has_group = true;
        } else {
            daemons_add(&real, &ret->all[i]);
        }
    }
    const struct units groups = *ret;
    if (has_group && !units_read(arena, &real, ret)) {
        return false;
    }
    const size_t count = ret->count;
    ret->count = 0;
    for (size_t i = 0; i < count; i++) { /* a pattern may repeat a unit */
        if (units_find(ret, ret->all[i].id) == NULL) {
            ret->all[ret->count++] = ret->all[i];
        }
    }
    for (size_t i = 0; has_group && i < ret->count; i++) {
        inherit_disabling(&groups, &ret->all[i]);
    }
    return true;
}

/* A service can be elected under any of its names. */
static bool election_has(const char *root, const struct unit *unit,
                         const char *folder, const char *file)
{
    scoped_buf names = {0};
    bool is_found = false;
    daemons_add(&names, unit);
    buf_append(&names, buf_bytes(&unit->names));
    registry_each (name, &names) {
        const char *suffix = strrchr(name, '.');
        scoped_buf path = {0};
        buf_printf(&path, "run/%s/%.*s%s", folder,
                   suffix != NULL ? (int)(suffix - name) : 0, name, file);
        is_found |= suffix != NULL && file_exists(root, buf_text(&path));
    }
    return is_found;
}

/* These two files keep an elected service from starting. */
bool daemon_stands_by(const char *root, const struct unit *unit)
{
    return election_has(root, unit, "keelfs-leader", "/standby") ||
           election_has(root, unit, "keelfs-standby", "");
}

bool daemon_is_elected(const char *root, const struct unit *unit)
{
    return daemon_stands_by(root, unit) ||
           election_has(root, unit, "keelfs-leader", "/held");
}

bool daemon_has_failed_as_leader(const char *root, const struct unit *unit)
{
    return election_has(root, unit, "keelfs-leader", "/failures");
}
