#include "cmd/share/rules/obstacles.h"

#include "cmd/share/rules/ignore.h"

enum obstacle obstacle_of_key(const char *key)
{
    size_t depth = 0;
    for (const char *c = key; *c != '\0'; c++) {
        depth += *c == '/';
    }
    if (depth >= SHARE_DEPTH_MAX || strlen(key_rest(key)) > SHARE_LENGTH_MAX) {
        return OBSTACLE_DEPTH;
    }
    return depth > 0 && ignore_is_reserved(strrchr(key, '/') + 1)
               ? OBSTACLE_NAME
               : OBSTACLE_NONE;
}

bool obstacle_is_too_large(const struct ledger *l, const struct entry *e)
{
    return l->size_max != 0 && e->size > l->size_max;
}

static bool is_received(const struct share_path *p)
{
    return p->state == PATH_INCOMING || p->state == PATH_MERGED;
}

static bool changes_name(const struct share_path *p)
{
    return p->local.kind != ENTRY_DIRECTORY ||
           p->shared.kind != ENTRY_DIRECTORY;
}

static bool is_in_subvolume(struct ledger *l, const struct share_path *p)
{
    while (p != NULL && !p->is_subvolume) {
        p = ledger_parent(l, p);
    }
    return p != NULL;
}

/* No name in an immutable directory can change, but a subdirectory's rights
 * can. A directory that cannot be created gets no contents either. */
static bool is_locked_by(const struct share_path *p,
                         const struct share_path *parent)
{
    const bool lacks_parent = parent->obstacle == OBSTACLE_IMMUTABLE &&
                              parent->local.kind != ENTRY_DIRECTORY;
    return lacks_parent || (parent->is_immutable && changes_name(p));
}

static enum obstacle obstacle_of_change(struct ledger *l, struct share_path *p)
{
    const struct share_path *parent = ledger_parent(l, p);
    if (is_received(p) &&
        (p->is_immutable || (parent != NULL && is_locked_by(p, parent)))) {
        return OBSTACLE_IMMUTABLE;
    }
    if (is_received(p) && changes_name(p) && is_in_subvolume(l, p)) {
        return OBSTACLE_SUBVOLUME;
    }
    const bool is_too_large =
        (p->state == PATH_EDITED && obstacle_is_too_large(l, &p->local)) ||
        (p->state == PATH_MERGED && obstacle_is_too_large(l, &p->merged));
    return is_too_large ? OBSTACLE_SIZE : OBSTACLE_NONE;
}

/* Nobody expects an ignored path to be carried. */
static enum obstacle obstacle_of_sides(struct ledger *l, struct share_path *p)
{
    const enum obstacle found = p->local_obstacle != OBSTACLE_NONE
                                    ? p->local_obstacle
                                    : p->shared_obstacle;
    if (found == OBSTACLE_NONE || ignore_matches(l, p->key)) {
        return OBSTACLE_NONE;
    }
    const struct share_path *parent = ledger_parent(l, p);
    return parent != NULL && parent->state == PATH_OWN ? OBSTACLE_NONE : found;
}

/* The directories above a path that must stay cannot be removed either. */
static void hold_directories(struct ledger *l, struct share_path *p)
{
    const enum obstacle obstacle = p->obstacle;
    while ((p = ledger_parent(l, p)) != NULL && is_received(p) &&
           p->shared.kind != ENTRY_DIRECTORY) {
        p->state = PATH_STUCK;
        p->obstacle = obstacle;
    }
}

void obstacles_mark(struct ledger *l)
{
    ledger_each(p, l)
    {
        p->obstacle = obstacle_of_change(l, p);
        if (p->obstacle != OBSTACLE_NONE) {
            p->state = PATH_STUCK;
            hold_directories(l, p);
        } else {
            p->obstacle = obstacle_of_sides(l, p);
        }
    }
}
