#include "cmd/history/revert_inode.h"

#include <errno.h>
#include <string.h>
#include <sys/random.h>

#include "cmd/ctl/session.h"
#include "lib/kv/locks.h"

/* Each version costs a request. A key with more versions counts as exposed. */
#define VERSIONS_MAX 10000
/* This many versions of each file are read together with those of others. */
#define VERSIONS_AHEAD 8

typedef bool widens_fn(const struct revert_entry *e,
                       const struct revert_version *earlier,
                       const struct revert_version *later);

uint64_t revert_new_inode_number(void)
{
    uint64_t bits;
    if (getrandom(&bits, sizeof bits, 0) != sizeof bits) {
        ctl_fail(CTL_ERROR, "cannot get random bytes: %s", strerror(errno));
    }
    return KV_CHOSEN_NUMBER_MIN + bits % KV_CHOSEN_NUMBER_MIN;
}

/* Returns true if widens() holds for any change of the key since the target
 * revision, or if the key was absent meanwhile. */
static bool has_widened(struct revert_plan *plan, const struct revert_entry *e,
                        widens_fn *widens)
{
    struct revert_version later = e->now;
    Etcdserverpb__RangeResponse *held = NULL;
    bool found = later.kv == NULL;
    for (int n = 0; !found && later.kv->mod_revision > plan->to; n++) {
        Etcdserverpb__RangeResponse *next;
        const struct revert_version earlier =
            revert_plan_read(plan, e->key, later.kv->mod_revision - 1, &next);
        found = n == VERSIONS_MAX || widens(e, &earlier, &later) ||
                earlier.kv == NULL;
        protobuf_c_message_free_unpacked((ProtobufCMessage *)held, NULL);
        held = next;
        later = earlier;
    }
    protobuf_c_message_free_unpacked((ProtobufCMessage *)held, NULL);
    return found;
}

/* --- the file itself --- */

static bool is_same_inode(const struct revert_version *a,
                          const struct revert_version *b)
{
    return a->kv != NULL && a->kv->create_revision == b->kv->create_revision &&
           a->number == b->number;
}

/* A file without a stored mode has the mount's default, normally 0644. */
static uint32_t mode_of(const struct revert_version *v)
{
    return (v->record.given & FS_GIVEN_MODE) != 0 ? v->record.mode : 0644;
}

static bool has_new_owner(const struct revert_version *old,
                          const struct revert_version *v)
{
    return v->record.uid != old->record.uid && v->record.uid != 0;
}

static bool widens_permissions(const struct revert_entry *e,
                               const struct revert_version *earlier,
                               const struct revert_version *later)
{
    const struct fs_record *was = &e->old.record, *is = &later->record;
    const uint32_t before = mode_of(&e->old), after = mode_of(later);
    return !is_same_inode(earlier, later) || (after & ~before & 0044) != 0 ||
           has_new_owner(&e->old, later) ||
           (is->gid != was->gid && (after >> 5 & 1) != (after >> 2 & 1));
}

/* The store reports a rename of another name like its removal, but then the
 * count of names does not fall. */
static bool widens_names(const struct revert_entry *e,
                         const struct revert_version *earlier,
                         const struct revert_version *later)
{
    (void)e;
    return !is_same_inode(earlier, later) ||
           (later->link.count > 1 &&
            (later->link.count > earlier->link.count ||
             (later->link.count == earlier->link.count &&
              later->link.cause == KV_LINK_RENAMED)));
}

/* --- the directories that protect it --- */

static bool widens_directory(const struct revert_entry *d,
                             const struct revert_version *earlier,
                             const struct revert_version *later)
{
    (void)earlier;
    return revert_opens(&d->old, later);
}

static bool has_stayed_closed(struct revert_plan *plan, struct revert_entry *d)
{
    if (d->protection == REVERT_UNCHECKED) {
        d->protection = has_widened(plan, d, widens_directory)
                            ? REVERT_OPENED
                            : REVERT_STAYED_CLOSED;
    }
    return d->protection == REVERT_STAYED_CLOSED;
}

/* Returns true if the file's directories were all that kept some user from
 * reading it, and may have ceased to. */
static bool has_left_protection(struct revert_plan *plan,
                                const struct revert_entry *e)
{
    struct revert_entry *d, *innermost = NULL;
    bool has_opened = false, is_covered = false;
    size_t at = 0;
    while ((d = revert_plan_parent(plan, e->key, &at)) != NULL) {
        if (revert_is_private(&d->old)) {
            const bool is_closed = has_stayed_closed(plan, d);
            has_opened |= !is_closed;
            is_covered |= is_closed && (d->old.record.mode & 0011) == 0;
            innermost = is_closed ? d : innermost;
        }
    }
    if (has_opened && !is_covered) {
        return true;
    }
    /* The permissions of the directories of other names are unknown. */
    return innermost != NULL &&
           (has_widened(plan, e, widens_names) ||
            (e->now.link.count > 1 &&
             revert_plan_count_names(plan, innermost, &e->now.link) !=
                 e->now.link.count));
}

bool revert_needs_new_inode(struct revert_plan *plan,
                            const struct revert_entry *e)
{
    const bool is_same = is_same_inode(&e->old, &e->now);
    if (is_same && e->action == REVERT_ATTRIBUTES) {
        return false; /* the inode's readers have the data already */
    }
    if (e->now.link.count > 1 &&
        !kv_link_is_same_file(&e->old.link, &e->now.link)) {
        return true; /* the other names were never meant, and keep the inode */
    }
    if (!is_same && has_new_owner(&e->old, &e->now)) {
        return true; /* that user may have the inode open for writing */
    }
    const uint32_t readers = mode_of(&e->old) & 0044;
    return (readers != 0044 && has_widened(plan, e, widens_permissions)) ||
           (readers != 0 && has_left_protection(plan, e));
}

/* --- reading ahead --- */

static bool may_need_versions(const struct revert_plan *plan,
                              const struct revert_entry *e)
{
    const struct revert_entry *d;
    size_t at = 0;
    if (e->action != REVERT_PUT || e->now.kv == NULL ||
        revert_is_marker(e->key)) {
        return false;
    }
    bool is_private = (mode_of(&e->old) & 0044) != 0044;
    while (!is_private && (d = revert_plan_parent(plan, e->key, &at)) != NULL) {
        is_private = revert_is_private(&d->old);
    }
    return is_private;
}

void revert_prefetch_versions(struct revert_plan *plan, size_t first,
                              struct prefetch *p)
{
    const struct revert_entry *entries = plan->entries + first;
    const size_t left = plan->count - first;
    const size_t count = left < PREFETCH_KEYS ? left : PREFETCH_KEYS;
    int64_t written[PREFETCH_KEYS]; /* the oldest known version's revision */
    for (size_t i = 0; i < count; i++) {
        written[i] = may_need_versions(plan, &entries[i])
                         ? entries[i].now.kv->mod_revision
                         : 0;
    }
    for (int depth = 0; depth < VERSIONS_AHEAD; depth++) {
        for (size_t i = 0; i < count; i++) {
            if (written[i] > plan->to) {
                revert_plan_prefetch(p, entries[i].key, written[i] - 1);
            }
        }
        for (size_t i = 0; i < count; i++) {
            if (written[i] > plan->to) {
                Etcdserverpb__RangeResponse *r;
                const struct revert_version v =
                    revert_plan_read(plan, entries[i].key, written[i] - 1, &r);
                written[i] =
                    is_same_inode(&v, &entries[i].now) ? v.kv->mod_revision : 0;
                protobuf_c_message_free_unpacked(&r->base, NULL);
            }
        }
    }
}
