#include "fs/core/access/modes.h"

#include <unistd.h>

struct fs_asker fs_asker_of(fuse_req_t req)
{
    const struct fuse_ctx *ctx = fuse_req_ctx(req);
    return (struct fs_asker){.fs = fuse_req_userdata(req),
                             .req = req,
                             .uid = ctx->uid,
                             .gid = ctx->gid,
                             .thread = (uint32_t)ctx->pid};
}

/* --- checking credentials against a file's mode --- */

static bool is_member(const struct fs_credentials *c, uint32_t gid)
{
    const uint32_t *groups = (const void *)c->groups.data;
    bool found = c->gid == gid;
    for (size_t i = 0; !found && i < c->groups.size / sizeof *groups; i++) {
        found = groups[i] == gid;
    }
    return found;
}

static bool is_mapped(const struct fs_credentials *c, const struct buf *map,
                      uint32_t id)
{
    const uint32_t *ranges = (const void *)map->data;
    bool found = !c->nested;
    for (size_t i = 0; !found && i < map->size / sizeof *ranges; i += 2) {
        found = id >= ranges[i] && id - ranges[i] < ranges[i + 1];
    }
    return found;
}

static bool has(const struct fs_credentials *c, int capability)
{
    return (c->capabilities >> capability & 1) != 0;
}

static bool has_for(const struct fs_credentials *c, int capability,
                    const struct stat *attr)
{
    return has(c, capability) &&
           (attr == NULL ? !c->nested
                         : is_mapped(c, &c->uids, attr->st_uid) &&
                               is_mapped(c, &c->gids, attr->st_gid));
}

/* Whether the mode grants `want`. `shift` selects the bits: 6 for the owner, 3
 * for the group, 0 for others. */
static bool bits_allow(const struct stat *attr, int shift, int want)
{
    return ((unsigned)want & ~(attr->st_mode >> shift) & 7) == 0;
}

static bool mode_allows(const struct fs_credentials *c, const struct stat *attr,
                        int want)
{
    if (c->uid == attr->st_uid) {
        return bits_allow(attr, 6, want);
    }
    const bool group = bits_allow(attr, 3, want);
    return is_member(c, attr->st_gid)
               ? group
               : bits_allow(attr, 0, want) && (group || c->has_groups);
}

static bool overrides(const struct fs_credentials *c, const struct stat *attr,
                      int want)
{
    const bool directory = S_ISDIR(attr->st_mode);
    if ((want & (directory ? W_OK : W_OK | X_OK)) == 0 &&
        has_for(c, CAP_DAC_READ_SEARCH, attr)) {
        return true;
    }
    return (directory || (want & X_OK) == 0 || (attr->st_mode & 0111) != 0) &&
           has_for(c, CAP_DAC_OVERRIDE, attr);
}

bool fs_credentials_allow(const struct fs_credentials *c,
                          const struct stat *attr, int want)
{
    return mode_allows(c, attr, want) || overrides(c, attr, want);
}

/* --- checking the caller of a FUSE request --- */

bool fs_is_checked_by_nfsd(const struct fs_asker *who)
{
    const struct fs *fs = who->fs;
    return fs->kernel_checks && fs->system.serves_nfs != NULL &&
           fs->system.serves_nfs(who->thread);
}

static void add_groups(const struct fs_asker *who, struct fs_credentials *c)
{
    const struct fs *fs = who->fs;
    if (fs->system.groups != NULL) {
        fs->system.groups(who->thread, c);
    } else {
        c->has_groups = true;
    }
}

static struct fs_credentials with_capabilities(const struct fs_asker *who)
{
    const struct fs *fs = who->fs;
    struct fs_credentials c = {.uid = who->uid, .gid = who->gid};
    const bool trusts =
        fs->system.capabilities == NULL ||
        (!fs->system.capabilities(who->thread, &c) && fs->options.trusts_root);
    if (trusts && who->uid == 0) {
        c.capabilities = FS_CAPABILITIES_ALL;
    } else if (fs->options.is_backup && !fs->options.allow_other) {
        /* The kernel admits only the user who has mounted the backup. */
        c.capabilities |= 1U << CAP_DAC_READ_SEARCH;
    }
    return c;
}

struct fs_credentials fs_credentials_of(const struct fs_asker *who)
{
    struct fs_credentials c = with_capabilities(who);
    add_groups(who, &c);
    return c;
}

bool fs_attr_allows(const struct stat *attr, const struct fs_asker *who,
                    int want)
{
    struct fs_credentials c = {.uid = who->uid, .gid = who->gid};
    if (mode_allows(&c, attr, want)) {
        return true; /* groups and capabilities can only add access */
    }
    c = with_capabilities(who);
    bool allows = overrides(&c, attr, want);
    if (!allows && who->uid != attr->st_uid &&
        bits_allow(attr, 3, want) != bits_allow(attr, 0, want)) {
        add_groups(who, &c);
        allows = mode_allows(&c, attr, want);
    }
    fs_credentials_fini(&c);
    return allows;
}

bool fs_is_in_group(const struct fs_asker *who, uint32_t gid)
{
    struct fs_credentials c = {.uid = who->uid, .gid = who->gid};
    if (who->gid != gid) {
        add_groups(who, &c);
    }
    const bool member = is_member(&c, gid);
    fs_credentials_fini(&c);
    return member || fs_is_checked_by_nfsd(who);
}

bool fs_is_capable(const struct fs_asker *who, int capability,
                   const struct stat *attr)
{
    struct fs_credentials c = with_capabilities(who);
    const bool capable = has_for(&c, capability, attr);
    fs_credentials_fini(&c);
    return capable;
}

bool fs_acts_as_owner(const struct fs_asker *who, const struct stat *attr)
{
    if (who->uid == attr->st_uid) {
        return true;
    }
    struct fs_credentials c = with_capabilities(who);
    /* For this check the file's group need not be mapped in the caller's
     * namespace. */
    const bool acts =
        has(&c, CAP_FOWNER) && is_mapped(&c, &c.uids, attr->st_uid);
    fs_credentials_fini(&c);
    return acts;
}

/* If the file has neither the setuid nor the setgid bit, CAP_FSETID is checked
 * only for root. So other users can open ordinary files without a read of
 * /proc. */
bool fs_keeps_setid(const struct fs_asker *who, uint32_t mode)
{
    return (who->uid == 0 || (mode & (S_ISUID | S_ISGID)) != 0) &&
           fs_is_capable(who, CAP_FSETID, NULL);
}
