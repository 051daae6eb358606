#include "cmd/witness/state.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/file.h"
#include "lib/base/hash/crc32c.h"
#include "lib/base/text.h"
#include "lib/pki/certificates.h"

#define TOKEN_START "keelfs1-witness-"
#define MAGIC       "keelfs witness\n"

constexpr uint32_t FORMAT = 1;

/* --- the token --- */

void witness_token_write(const struct witness_token *t, struct buf *to)
{
    buf_printf(to, TOKEN_START "%s-%s", t->secret, t->pin);
}

bool witness_token_parse(const char *text, struct witness_token *ret)
{
    static_assert(sizeof ret->secret == 33 && sizeof ret->pin == 65);
    char more;
    return sscanf(text, " " TOKEN_START "%32[0-9a-f]-%64[0-9a-f] %c",
                  ret->secret, ret->pin, &more) == 2 &&
           strlen(ret->secret) == sizeof ret->secret - 1 &&
           strlen(ret->pin) == sizeof ret->pin - 1;
}

/* --- the format --- */

void witness_state_write(const struct witness_state *s, struct buf *to)
{
    const size_t start = to->size;
    buf_puts(to, MAGIC);
    write_u32(to, FORMAT);
    write_sized(to, bytes_of(s->token.secret));
    write_sized(to, bytes_of(s->token.pin));
    witness_members_write(&s->members, to);
    witness_record_write(&s->record, to);
    write_u32(to, crc32c(0, bytes_after(buf_bytes(to), start)));
}

enum status witness_state_parse(struct bytes file, struct witness_state *ret)
{
    if (file.size < sizeof(uint32_t)) {
        return ST_CORRUPT;
    }
    const struct bytes contents = {file.data, file.size - sizeof(uint32_t)};
    struct reader r = reader_of(contents);
    if (crc32c(0, contents) != get_u32(file.data + contents.size) ||
        !bytes_equal(read_bytes(&r, strlen(MAGIC)), bytes_of(MAGIC))) {
        return ST_CORRUPT;
    }
    const uint32_t format = read_u32(&r);
    if (format > FORMAT) {
        return ST_UNSUPPORTED;
    }
    witness_text_read(&r, ret->token.secret, sizeof ret->token.secret);
    witness_text_read(&r, ret->token.pin, sizeof ret->token.pin);
    witness_members_read(&r, &ret->members);
    ret->record = witness_record_read(&r);
    return format == FORMAT && reader_done(&r) ? ST_OK : ST_CORRUPT;
}

/* --- the files --- */

static bool write_pin(struct bytes key, char ret[PKI_HASH_SIZE])
{
    char public_key[PKI_KEY_SIZE];
    const bool is_key = pki_key_public(key, public_key);
    witness_pin(is_key ? public_key : "", ret);
    return is_key;
}

enum status witness_state_load(const char *dir, struct witness_state *ret,
                               struct fault *reterr)
{
    scoped_buf key = {0}, file = {0};
    char pin[PKI_HASH_SIZE];
    const enum status key_st = file_read(dir, WITNESS_KEY_FILE, &key, reterr);
    if (key_st != ST_OK && key_st != ST_NOT_FOUND) {
        return key_st;
    }
    enum status st = file_read(dir, WITNESS_STATE_FILE, &file, reterr);
    if (st == ST_NOT_FOUND && key_st == ST_NOT_FOUND) {
        return fault_set(reterr, st, "'%s' has no witness", dir);
    }
    if (st == ST_NOT_FOUND) {
        return fault_set(reterr, ST_CORRUPT, "'%s/%s' is missing", dir,
                         WITNESS_STATE_FILE);
    }
    if (st != ST_OK) {
        return st;
    }
    st = witness_state_parse(buf_bytes(&file), ret);
    if (st != ST_OK) {
        return fault_set(reterr, st, "'%s/%s' %s", dir, WITNESS_STATE_FILE,
                         st == ST_UNSUPPORTED
                             ? "was written by a later release: upgrade keelfs"
                             : "is damaged");
    }
    if (!write_pin(buf_bytes(&key), pin) || strcmp(pin, ret->token.pin) != 0) {
        return fault_set(reterr, ST_CORRUPT,
                         "'%s/%s' is missing, damaged or another witness's",
                         dir, WITNESS_KEY_FILE);
    }
    return ST_OK;
}

enum status witness_state_lock(const char *dir, int *ret_fd,
                               struct fault *reterr)
{
    *ret_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (*ret_fd < 0) {
        return fault_sys(reterr, errno, "cannot open '%s'", dir);
    }
    if (flock(*ret_fd, LOCK_EX | LOCK_NB) == 0) {
        return ST_OK;
    }
    const int error = errno;
    (void)close(*ret_fd);
    return error == EWOULDBLOCK
               ? fault_set(reterr, ST_BUSY,
                           "a running witness uses '%s': stop it first", dir)
               : fault_sys(reterr, error, "cannot lock '%s'", dir);
}

/* The file gets the directory's owner, because root creates a witness that an
 * unprivileged user then runs. */
static enum status replace(const char *dir, const char *name,
                           struct bytes contents, struct fault *reterr)
{
    char path[PATH_MAX];
    struct stat owner;
    const enum status st = file_replace(path_join(dir, name, path), contents,
                                        0600, FILE_ONE_WRITER, reterr);
    if (st == ST_OK && geteuid() == 0 &&
        (stat(dir, &owner) != 0 ||
         lchown(path, owner.st_uid, owner.st_gid) != 0)) {
        return fault_sys(reterr, errno, "cannot set the owner of '%s'", path);
    }
    return st;
}

enum status witness_state_save(const char *dir, const struct witness_state *s,
                               struct fault *reterr)
{
    scoped_buf file = {0};
    witness_state_write(s, &file);
    return replace(dir, WITNESS_STATE_FILE, buf_bytes(&file), reterr);
}

enum status witness_state_create(const char *dir, struct witness_state *ret,
                                 struct fault *reterr)
{
    scoped_buf key = {0};
    const struct pki_token fresh = pki_token_new(false);
    *ret = (struct witness_state){0};
    memcpy(ret->token.secret, fresh.secret, sizeof fresh.secret);
    pki_key_new(&key);
    const bool is_key = write_pin(buf_bytes(&key), ret->token.pin);
    must(is_key);
    /* The key comes first: an empty record must never have the old key. */
    const enum status st =
        replace(dir, WITNESS_KEY_FILE, buf_bytes(&key), reterr);
    return st == ST_OK ? witness_state_save(dir, ret, reterr) : st;
}
