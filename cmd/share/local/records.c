#include "cmd/share/local/records.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/ctl/message.h"
#include "cmd/share/rules/ledger_codec.h"
#include "cmd/share/settings.h"
#include "lib/base/dir.h"
#include "lib/base/file.h"
#include "lib/base/path.h"
#include "lib/base/text.h"

#define SERIALS_DIR "/etc/keelfs/shares"
/* A serial changes by itself, which would stop etckeeper's `git stash pop`. */
#define GIT_IGNORE ".gitignore"

void records_init(struct records *r, const char *name)
{
    *r = (struct records){.journal_lock = -1};
    (void)snprintf(r->directory, sizeof r->directory,
                   "%s" SHARE_RECORDS_DIR "/%s", share_machine_root(), name);
    (void)snprintf(r->serial_file, sizeof r->serial_file,
                   "%s" SERIALS_DIR "/%s.serial", share_machine_root(), name);
    (void)path_join(r->directory, "blobs", r->blobs.directory);
}

enum status records_create(const struct records *r, struct fault *reterr)
{
    char path[PATH_MAX];
    return file_make_parents(path_join(r->blobs.directory, "x", path), 0700,
                             reterr);
}

bool records_exist(const struct records *r)
{
    return file_exists(r->directory, RECORDS_LEDGER);
}

static void remove_parent_if_empty(const char *path)
{
    scoped_buf parent = {0};
    buf_printf(&parent, "%.*s", (int)(strrchr(path, '/') - path), path);
    (void)rmdir(buf_text(&parent));
}

static const char *serials_dir(char ret[PATH_MAX])
{
    return path_join(share_machine_root(), SERIALS_DIR, ret);
}

void records_forget(const struct records *r)
{
    scoped_dir dir = dir_open(r->directory);
    (void)unlinkat(dir.fd, RECORDS_LEDGER, 0);
    dir_each (name, &dir) {
        if (strcmp(name, RECORDS_COPIES) != 0) {
            (void)tree_remove(dir.fd, name);
        }
    }
    (void)rmdir(r->directory);
    (void)unlink(r->serial_file);
    remove_parent_if_empty(r->directory);
    char path[PATH_MAX];
    scoped_dir serials = dir_open(serials_dir(path));
    bool has_others = false;
    dir_each (name, &serials) {
        has_others |= strcmp(name, GIT_IGNORE) != 0;
    }
    if (!has_others) {
        (void)tree_remove(AT_FDCWD, path);
    }
}

enum status records_read(const struct records *r, const char *name,
                         struct buf *ret, struct fault *reterr)
{
    char path[PATH_MAX];
    const int fd =
        open(path_join(r->directory, name, path), O_RDONLY | O_CLOEXEC);
    buf_clear(ret);
    const int error = fd >= 0 ? file_read_rest(fd, ret, SIZE_MAX / 2) : errno;
    (void)close(fd);
    return error == 0
               ? ST_OK
               : fault_set(reterr, error == ENOENT ? ST_NOT_FOUND : ST_IO,
                           "cannot read %s: %s", path, strerror(error));
}

enum status records_read_ledger(const struct records *r, const char *name,
                                struct arena *arena, struct ledger *ret,
                                struct fault *reterr)
{
    scoped_buf data = {0};
    const enum status st = records_read(r, name, &data, reterr);
    return st != ST_OK || ledger_decode(buf_bytes(&data), arena, ret)
               ? st
               : fault_set(reterr, ST_CORRUPT, "%s/%s is damaged", r->directory,
                           name);
}

static enum status write_record(const struct records *r, const char *name,
                                struct bytes data, struct fault *reterr)
{
    char path[PATH_MAX];
    return file_replace(path_join(r->directory, name, path), data, 0600,
                        FILE_ONE_WRITER, reterr);
}

enum status records_write_ledger(const struct records *r, const char *name,
                                 const struct ledger *l, struct fault *reterr)
{
    scoped_buf data = {0};
    ledger_encode(l, &data);
    return write_record(r, name, buf_bytes(&data), reterr);
}

enum status records_load(struct records *r, struct arena *arena,
                         struct ledger *ret, struct fault *reterr)
{
    struct fault why;
    const enum status st =
        records_read_ledger(r, RECORDS_LEDGER, arena, ret, &why);
    if (st == ST_CORRUPT) {
        ctl_warn("%s, so this machine joins the share again", why.text);
    }
    r->saved_serial = records_serial(r);
    return st == ST_OK || st == ST_CORRUPT || st == ST_NOT_FOUND
               ? ST_OK
               : fault_set(reterr, st, "%s", why.text);
}

/* The serial's copy lies with the files, and is written after the ledger. So it
 * is the greater one only if /var has returned to an earlier state. */
enum status records_save(struct records *r, const struct ledger *l,
                         struct fault *reterr)
{
    scoped_buf data = {0}, serial = {0};
    ledger_encode(l, &data);
    const uint64_t hash =
        get_u64(data.data + data.size - sizeof hash); /* the seal */
    if (hash == r->saved) {
        return ST_OK;
    }
    const enum status st =
        write_record(r, RECORDS_LEDGER, buf_bytes(&data), reterr);
    r->saved = st == ST_OK ? hash : 0;
    buf_printf(&serial, "%" PRIu64 "\n", l->serial);
    if (st == ST_OK && l->serial > r->saved_serial &&
        file_make_parents(r->serial_file, 0755, NULL) == ST_OK &&
        file_replace(r->serial_file, buf_bytes(&serial), 0644, FILE_ONE_WRITER,
                     NULL) == ST_OK) {
        char path[PATH_MAX];
        r->saved_serial = l->serial;
        if (!file_exists(serials_dir(path), GIT_IGNORE)) {
            (void)!file_write(path, GIT_IGNORE, 0644, bytes_of("*\n"), NULL);
        }
    }
    return st;
}

uint64_t records_serial(const struct records *r)
{
    scoped_buf text = {0};
    return file_read("", r->serial_file, &text, NULL) == ST_OK
               ? strtoull(buf_text(&text), NULL, 10)
               : 0;
}
