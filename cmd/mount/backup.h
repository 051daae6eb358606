/* The keystore behind `keelfs mount BACKUP DIR`: a single member without ports,
 * which runs on a temporary copy of the backup. */
#ifndef CMD_MOUNT_BACKUP_H
#define CMD_MOUNT_BACKUP_H

#include "lib/base/fault.h"
#include "lib/kv/kv.h"
#include "lib/net/loop.h"

struct mounted_backup;

/* Whether the first argument of `keelfs mount` is a file instead of a list of
 * endpoints. */
bool mounted_backup_is_named(const char *source);

/* Verifies and unpacks the file, which blocks, and starts the member. Call it
 * before the process has threads. on_state() gets ST_OK once the keys can be
 * read, and an error, which has been logged, if the member fails. *ret must be
 * freed even after an error. */
enum status mounted_backup_open(struct loop *loop, const char *file,
                                void (*on_state)(void *arg, enum status st),
                                void *arg, struct mounted_backup **ret,
                                struct fault *reterr) MUST_USE;
struct kv *mounted_backup_kv(struct mounted_backup *b);
bool mounted_backup_has_authentication(struct mounted_backup *b);
void mounted_backup_free(struct mounted_backup *b); /* accepts NULL */

#endif
