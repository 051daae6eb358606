#include "cmd/deploy/release_origin.h"

#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "cmd/ctl/message.h"
#include "cmd/deploy/tree.h"
#include "lib/base/file.h"
#include "lib/base/mount_table.h"
#include "lib/base/plural.h"
#include "lib/kv/accounts.h"

#define OWNER_SIZE_MAX 31 /* of a name in a tar header */

void origin_check_owner(const struct args *a)
{
    const char *owner = args_text(a, "owner");
    const size_t user = strcspn(owner, ":");
    const char *group = owner + user + (owner[user] == ':');
    if (args_given(a, "owner") &&
        (user + strlen(group) == 0 || user > OWNER_SIZE_MAX ||
         strlen(group) > OWNER_SIZE_MAX || strchr(group, ':') != NULL)) {
        ctl_fail(CTL_BAD_ARGS, "--owner must be USER, USER:GROUP, :GROUP or "
                               "'source', with names of at most 31 bytes");
    }
}

/* A release carries names. Without one, the file would go to another account on
 * every machine. */
static enum status require_names(const struct release *r, struct fault *reterr)
{
    for (size_t i = 0; i < r->count; i++) {
        const struct release_file *f = &r->files[i];
        if ((is_name_id(f->uid) && f->user[0] == '\0') ||
            (is_name_id(f->gid) && f->group[0] == '\0')) {
            return fault_set(reterr, ST_INVALID,
                             "'%.200s' belongs to a user or group that this "
                             "machine lacks: create it, deploy from another "
                             "machine, or give --owner",
                             f->path[0] != '\0' ? f->path : ".");
        }
    }
    return ST_OK;
}

enum status origin_set_owner(const struct args *a, struct release *r,
                             struct fault *reterr)
{
    char *group = arena_text(&r->arena, bytes_of(args_text(a, "owner")));
    const bool keeps = strcmp(group, "source") == 0;
    const char *user = strsep(&group, ":");
    r->has_owners = args_given(a, "owner");
    for (size_t i = 0; r->has_owners && !keeps && i < r->count; i++) {
        r->files[i].user = user;
        r->files[i].group = group != NULL ? group : "";
    }
    return r->has_owners && !keeps ? ST_OK : require_names(r, reterr);
}

static bool has_owner(const struct release_file *f,
                      const struct release_file *model)
{
    return model != NULL && strcmp(f->user, model->user) == 0 &&
           strcmp(f->group, model->group) == 0;
}

void origin_print_owners(const struct release *old, const struct release *new)
{
    const struct release_file root = {.user = "root", .group = "root"};
    const struct release_file *first = NULL;
    char owner[2 * OWNER_SIZE_MAX + 2], shown[sizeof owner];
    size_t count = 0;
    for (size_t i = 0; i < new->count; i++) {
        const struct release_file *f = &new->files[i];
        const struct release_file *before = release_find(old, f->path);
        before = before != NULL ? before : release_find(old, "");
        if (!has_owner(f, before != NULL ? before : &root) && count++ == 0) {
            first = f;
        }
    }
    if (first == NULL) {
        return;
    }
    (void)snprintf(owner, sizeof owner, "%s%s%s", first->user,
                   first->group[0] != '\0' ? ":" : "", first->group);
    record_printable(bytes_of(owner), shown, sizeof shown);
    (void)printf("%zu %s a new owner, %s%s%s\n", count,
                 plural(count, "file has", "files have"),
                 plural(count, "", "such as "),
                 shown[0] != '\0' ? shown : "a user without a name",
                 new->has_owners ? ""
                                 : ", which only agents with 'install: link' "
                                   "apply; choose one with --owner");
}

void origin_warn_if_live(const char *source)
{
    char real[PATH_MAX], id[RELEASE_ID_SIZE];
    if (realpath(source, real) != NULL &&
        (fnmatch("*/.*.keelfs-original", real, 0) == 0 ||
         (fnmatch("*/releases/*", real, 0) == 0 &&
          record_id(bytes_of(strrchr(real, '/') + 1), id, sizeof id)))) {
        ctl_warn("'%s' leads to an agent's own files, so edits there may be "
                 "live already: copy the directory instead of the link, with "
                 "'cp -a DIRECTORY/. DRAFT'",
                 source);
    }
}

/* git itself refuses a repository of another user, whose settings could make it
 * run commands. On a keelfs mount, owners prove nothing, so git is not run. */
static void read_commit(const char *source, struct buf *to)
{
    char real[PATH_MAX], mount[PATH_MAX];
    const char *const words[] = {
        "git", "-C", real, "log", "-1", "--no-show-signature", "--format=%h %s",
        NULL};
    struct stat s;
    if (realpath(source, real) == NULL ||
        mount_table_is_on_keelfs(real, mount) || stat(real, &s) != 0) {
        return;
    }
    if (!S_ISDIR(s.st_mode)) {
        strrchr(real, '/')[1] = '\0';
    }
    if (!child_capture(words, to)) {
        buf_clear(to);
    }
}

void origin_message(const struct args *a, char ret[RELEASE_MESSAGE_SIZE])
{
    scoped_buf text = {0};
    if (args_given(a, "message")) {
        buf_append(&text, bytes_of(args_text(a, "message")));
    } else if (a->words_count == 2) {
        read_commit(a->words[1], &text);
    }
    record_message(buf_bytes(&text), ret);
}
