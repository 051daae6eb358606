#include "fs/core/access/reach.h"

#include <errno.h>
#include <unistd.h>

#include "fs/core/path.h"

/* Gets a directory's attributes. Returns false, with the default attributes, if
 * the directory does not exist. */
static bool directory_attr(struct fs *fs, struct bytes name, struct stat *ret)
{
    const struct fs_node *n = fs_node_find(fs, true, name);
    if (n != NULL) {
        fs_attr_of(fs, n, ret);
        return true;
    }
    struct kv_item item;
    const bool exists = name.size > 0 && kv_peek(fs->kv, name, &item);
    if (!exists) {
        item = (struct kv_item){.group = true};
    }
    item.key = name;
    fs_attr_of_item(fs, &item, ret);
    return exists;
}

/* Returns the attributes of the directory in which the file is shown. A key
 * that is also a directory is shown inside that directory. */
static struct stat parent_attr(struct fs *fs, struct bytes key)
{
    struct stat attr;
    scoped_buf below = {.size = 0};
    buf_append(&below, key);
    buf_append_byte(&below, '/');
    if (!directory_attr(fs, buf_bytes(&below), &attr)) {
        key.size = fs_path_component(key);
        (void)directory_attr(fs, key, &attr);
    }
    return attr;
}

static bool may_search(const struct fs_call *c, struct bytes directory)
{
    struct stat attr;
    (void)directory_attr(c->fs, directory, &attr);
    return fs_attr_allows(&attr, &c->who, X_OK);
}

bool fs_may_reach(const struct fs_call *c, struct bytes key)
{
    const struct bytes prefix = buf_bytes(&c->fs->prefix);
    /* A key outside the prefix is shown below %root. */
    const bool is_inside = bytes_starts_with(key, prefix);
    bool may =
        may_search(c, prefix) && (is_inside || may_search(c, BYTES_NONE));
    for (size_t i = is_inside ? prefix.size : 0; i < key.size && may; i++) {
        may = key.data[i] != '/' ||
              may_search(c, (struct bytes){key.data, i + 1});
    }
    if (!may) {
        return false;
    }
    const struct stat parent = parent_attr(c->fs, key);
    return fs_attr_allows(&parent, &c->who, X_OK);
}

int fs_reach_refusal(const struct fs_call *c)
{
    const struct fs_node *n = c->node;
    if (fs_may_reach(c, fs_node_key(n))) {
        return 0;
    }
    const struct stat parent = parent_attr(c->fs, fs_node_key(n));
    if (!fs_attr_allows(&parent, &c->who, X_OK)) {
        return EACCES;
    }
    /* An unpublished file has only the name under which it was created. */
    return n->state == FS_NODE_NEW ||
                   fs_last_lookup_of(c->fs, c->who.thread)->name_id ==
                       n->name_id
               ? 0
               : ESTALE;
}

static int refusal_in(const struct fs_call *c, const struct stat *directory,
                      const struct stat *entry)
{
    const struct fs_asker *who = &c->who;
    if (!fs_attr_allows(directory, who, W_OK | X_OK)) {
        return EACCES;
    }
    return (directory->st_mode & S_ISVTX) == 0 ||
                   who->uid == directory->st_uid || who->uid == entry->st_uid ||
                   fs_is_capable(who, CAP_FOWNER, entry)
               ? 0
               : EPERM;
}

int fs_removal_refusal(const struct fs_call *c, struct bytes key,
                       const struct stat *file)
{
    const struct stat parent = parent_attr(c->fs, key);
    const int error = refusal_in(c, &parent, file);
    if (error != 0 || key.data[key.size - 1] != '/') {
        return error;
    }
    /* The file is the value of a directory's marker. Deleting that key also
     * resets the directory's owner and mode, which only the owner may do. */
    return fs_acts_as_owner(&c->who, &parent) ? 0 : EPERM;
}
