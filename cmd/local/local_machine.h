/* The paths, settings and systemd service that `keelfs init` or `keelfs join`
 * sets up on this machine. All paths are below $KEELFS_ROOT. Failures end the
 * process. */
#ifndef CMD_LOCAL_LOCAL_MACHINE_H
#define CMD_LOCAL_LOCAL_MACHINE_H

#include "cmd/flags/args.h"
#include "lib/base/arena.h"
#include "lib/base/file.h"
#include "lib/pki/certificates.h"
#include "lib/pki/fields.h"
#include "lib/pki/files.h"
#include "lib/pki/request.h"

/* Files in etc/keelfs. A join is complete once one of the first two exists. */
#define MEMBER_SETTINGS "member.env"
#define MOUNT_SETTINGS  "mount.env"
#define CLIENT_SETTINGS "client.env"
#define OVERRIDES       "etc/default/keelfs" /* below the root */
/* A marker file in the PKI directory: an unfinished command created the other
 * files there, so they may be replaced. */
#define UNFINISHED "unfinished"

#define RETRY_MS 250

struct machine {
    char root[PATH_MAX]; /* "" if KEELFS_ROOT is not set */
    char etc[PATH_MAX], pki[PATH_MAX], data[PATH_MAX];
    char wal[PATH_MAX]; /* "" unless the WAL is outside the data directory */
    /* $KEELFS_STATE_DIR if the other paths are inside it, or else "". */
    char state[PATH_MAX];
    bool is_member, is_mount, has_systemd;
};
void machine_open(struct machine *m);
/* Returns the name under which this machine joined the cluster, or else its
 * host name. */
const char *machine_own_name(struct arena *arena);

/* Returns `ret`: the state directory (cmd/common/state_dir.h) of this user's
 * remote mounts, or "" if the user has no home. */
const char *machine_mount_state(const struct machine *m, char ret[PATH_MAX]);

/* Ends the process if --prefix is invalid. */
void machine_check_prefix(const struct args *a);
void machine_write(const char *dir, const char *name, mode_t mode,
                   const char *text);
void machine_delete(const char *dir, const char *name);
void machine_make_directory(const char *path, mode_t mode);
/* Returns true if the directory is empty or missing. */
bool machine_is_empty(const char *dir);
void machine_sleep_ms(int64_t ms);

/* --- settings.c, the only reader of the settings files --- */

enum settings_view {
    /* As the service sees them: with /etc/default/keelfs, the unit's edits, a
       container's variables, and the name, directories and addresses in
       ETCD_CONFIG_FILE. */
    SETTINGS_EFFECTIVE,
    SETTINGS_JOINED, /* only member.env or mount.env */
    SETTINGS_CLIENT
};
/* Reads the settings as fields. Returns false if the file that `init` or `join`
 * writes cannot be read. */
bool settings_read(const struct machine *m, enum settings_view view,
                   struct buf *ret);
/* Reads the settings file of keelfs-leader@NAME, if there is one. */
void settings_read_election(const struct machine *m, const char *name,
                            struct buf *ret);
/* Adds the settings of a unit's EnvironmentFile, if it can be read. */
void settings_read_file(const char *path, struct buf *all);
/* Replaces the defaults in m->data and m->wal with the effective directories.
 */
void settings_find_directories(struct machine *m);
/* Returns `ret`: the member's data directory, as far as the settings show it.
 */
const char *settings_data_dir(const struct machine *m, char ret[PATH_MAX]);
/* Returns the NAME=VALUE from /etc/default/keelfs or the unit's edits whose
 * name matches the extended pattern, or NULL. It is valid until the next call.
 */
const char *settings_override(const struct machine *m, const char *pattern);
/* Sets these fields in a file of m->etc, and keeps its other lines. */
enum status settings_change(const struct machine *m, const char *file,
                            const struct buf *changes,
                            struct fault *reterr) MUST_USE;
void settings_add(struct buf *text, const char *name, const char *value);

/* --- this machine's ID, and requests to its member --- */

/* Reads the machine's ID from its certificate; "" if it has no certificate. */
void machine_id(const char *pki, char ret[PKI_ID_SIZE]);

#define ENROLLMENT_PORT 2381 /* the default port for `keelfs join` */
/* Parses the address at which a member accepts `keelfs join`, as a user gave
 * it, and appends it as "host:port". */
void machine_read_address(const char *word, struct buf *to);

/* Sends a request to the local member's enrollment port. */
enum status machine_request(const struct machine *m, const char *operation,
                            const struct buf *request, struct buf *response,
                            struct fault *reterr) MUST_USE;

/* --- systemd --- */

const char *machine_unit(bool is_member);

#endif
