#include "cmd/deploy/agent/release_privacy.h"

#include <endian.h>
#include <errno.h>
#include <grp.h>
#include <libgen.h>
#include <limits.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "lib/base/log.h"
#include "lib/base/safe_path.h"

#define ACL_XATTR    "system.posix_acl_access"
#define ENTRIES_MAX  128
#define ENTRIES_BASE 4 /* owner, group, mask and others */

struct acl {
    struct posix_acl_xattr_header header;
    struct posix_acl_xattr_entry entries[ENTRIES_MAX + ENTRIES_BASE];
};

/* A user or a group. */
struct principal {
    uint16_t tag; /* ACL_USER or ACL_GROUP */
    uint32_t id;
};

/* Those who may enter a directory that is closed to others. */
struct admitted {
    struct principal list[ENTRIES_MAX];
    size_t count;
};

static bool has(const struct admitted *a, struct principal p)
{
    for (size_t i = 0; i < a->count; i++) {
        if (a->list[i].tag == p.tag && a->list[i].id == p.id) {
            return true;
        }
    }
    return false;
}

static void add(struct admitted *a, struct principal p)
{
    if (p.id != 0 && a->count < ENTRIES_MAX && !has(a, p)) {
        a->list[a->count++] = p;
    }
}

static bool admits(const struct admitted *a, struct principal p)
{
    gid_t groups[NGROUPS_MAX];
    int count = NGROUPS_MAX;
    const struct passwd *user = p.tag == ACL_USER ? getpwuid(p.id) : NULL;
    if (user == NULL ||
        getgrouplist(user->pw_name, user->pw_gid, groups, &count) < 0) {
        count = 0;
    }
    bool found = has(a, p);
    for (int i = 0; !found && i < count; i++) {
        found = has(a, (struct principal){ACL_GROUP, groups[i]});
    }
    return found;
}

static struct admitted admitted_to(const char *path, const struct stat *s)
{
    struct admitted a = {.count = 0};
    struct acl acl;
    add(&a, (struct principal){ACL_USER, s->st_uid});
    /* With an ACL, the group's bits of the mode are the mask. */
    if ((s->st_mode & S_IXGRP) == 0) {
        return a;
    }
    const ssize_t size = getxattr(path, ACL_XATTR, &acl, sizeof acl);
    if (size < (ssize_t)sizeof acl.header) {
        add(&a, (struct principal){ACL_GROUP, s->st_gid});
        return a;
    }
    const size_t count =
        ((size_t)size - sizeof acl.header) / sizeof acl.entries[0];
    for (size_t i = 0; i < count; i++) {
        const uint16_t tag = le16toh(acl.entries[i].e_tag);
        if ((le16toh(acl.entries[i].e_perm) & ACL_EXECUTE) == 0) {
            continue;
        }
        if (tag == ACL_GROUP_OBJ) {
            add(&a, (struct principal){ACL_GROUP, s->st_gid});
        } else if (tag == ACL_USER || tag == ACL_GROUP) {
            add(&a, (struct principal){tag, le32toh(acl.entries[i].e_id)});
        }
    }
    return a;
}

static struct admitted admitted_to_both(const struct admitted *a,
                                        const struct admitted *b)
{
    struct admitted both = {.count = 0};
    for (size_t i = 0; i < a->count + b->count; i++) {
        const struct principal p =
            i < a->count ? a->list[i] : b->list[i - a->count];
        if (admits(a, p) && admits(b, p)) {
            add(&both, p);
        }
    }
    return both;
}

static int in_acl_order(const void *x, const void *y)
{
    const struct posix_acl_xattr_entry *a = x, *b = y;
    const uint64_t m = (uint64_t)le16toh(a->e_tag) << 32 | le32toh(a->e_id);
    const uint64_t n = (uint64_t)le16toh(b->e_tag) << 32 | le32toh(b->e_id);
    return (m > n) - (m < n);
}

static struct posix_acl_xattr_entry entry(uint16_t tag, uint16_t permissions,
                                          uint32_t id)
{
    return (struct posix_acl_xattr_entry){htole16(tag), htole16(permissions),
                                          htole32(id)};
}

/* Returns 0 or an errno. */
static int set_acl(int fd, const struct admitted *a)
{
    const uint32_t none = (uint32_t)ACL_UNDEFINED_ID;
    struct acl acl = {.header.a_version = htole32(POSIX_ACL_XATTR_VERSION),
                      .entries = {entry(ACL_USER_OBJ, 7, none),
                                  entry(ACL_GROUP_OBJ, 0, none),
                                  entry(ACL_MASK, ACL_EXECUTE, none),
                                  entry(ACL_OTHER, 0, none)}};
    size_t count = ENTRIES_BASE;
    for (size_t i = 0; i < a->count; i++) {
        acl.entries[count++] =
            entry(a->list[i].tag, ACL_EXECUTE, a->list[i].id);
    }
    qsort(acl.entries, count, sizeof acl.entries[0], in_acl_order);
    return fsetxattr(fd, ACL_XATTR, &acl,
                     sizeof acl.header + count * sizeof acl.entries[0], 0) == 0
               ? 0
               : errno;
}

/* Without ACLs, one group must stand for all who are admitted. */
static int set_group(int fd, const char *path, const struct admitted *a)
{
    const struct principal last = a->list[a->count - 1];
    const struct passwd *user = last.tag == ACL_USER ? getpwuid(last.id) : NULL;
    const gid_t gid = user != NULL ? user->pw_gid : last.id;
    if (a->count > 1 || last.tag == ACL_USER) {
        log_warn("the filesystem of '%s' has no ACLs, so the members of group "
                 "%u, and no other users, can read the releases there",
                 path, (unsigned)gid);
    }
    return fchown(fd, (uid_t)-1, gid) == 0 && fchmod(fd, 0710) == 0 ? 0 : errno;
}

static bool is_below(const char *path, const char *top)
{
    const size_t size = strlen(top);
    return size == 1 || (strncmp(path, top, size) == 0 && path[size] == '/');
}

enum status privacy_copy(int model, int releases, struct fault *reterr)
{
    char from[PATH_MAX], to[PATH_MAX];
    struct admitted all = {.count = 0};
    struct stat s;
    bool is_private = false;
    if (!safe_path_of(model, from) || !safe_path_of(releases, to)) {
        return fault_set(reterr, ST_IO, "the agent needs /proc: mount it");
    }
    /* A directory that is also above the releases protects them already. */
    for (char *path = from; !is_below(to, path); path = dirname(path)) {
        if (stat(path, &s) != 0) {
            return fault_sys(reterr, errno, "cannot read '%s'", path);
        }
        if ((s.st_mode & S_IXOTH) == 0) {
            const struct admitted here = admitted_to(path, &s);
            all = is_private ? admitted_to_both(&all, &here) : here;
            is_private = true;
        }
    }
    int error = 0;
    if (!is_private) {
        /* Undo what an earlier call did, and leave any other mode alone. */
        if (fstat(releases, &s) == 0 && (s.st_mode & 0767) == 0700) {
            (void)fremovexattr(releases, ACL_XATTR); /* there may be none */
            error = fchmod(releases, 0755) == 0 ? 0 : errno;
        }
    } else if (all.count == 0) {
        error = fchmod(releases, 0700) == 0 ? 0 : errno;
    } else if ((error = set_acl(releases, &all)) == EOPNOTSUPP) {
        error = set_group(releases, to, &all);
    }
    return error == 0 ? ST_OK
                      : fault_sys(reterr, error,
                                  "cannot make '%s' as private as the "
                                  "service's directory",
                                  to);
}
