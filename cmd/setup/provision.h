/* The local steps that `init` and `join` share.  Failures end the process. */
#ifndef CMD_SETUP_PROVISION_H
#define CMD_SETUP_PROVISION_H

#include "cmd/flags/args.h"
#include "cmd/local/local_machine.h"
#include "cmd/setup/address_choice.h"

#define PROVISION_FLAGS                                                        \
    {"name", 0, CTL_TEXT, "",                                                  \
     "<NAME> Set this machine's name in the cluster; default: its host name"}, \
        ADDRESS_FLAGS("detected automatically"),                               \
        {"port", 0, CTL_COUNT, "2379",                                         \
         "Serve clients on this port, other members on this port + 1, and "    \
         "'keelfs join' on this port + 2"},                                    \
        {"mount", 0, CTL_TEXT, "/cluster",                                     \
         "<DIR> Mount the cluster's keys on this directory; with an empty "    \
         "value, mount nothing"},                                              \
        {"mount-options", 0, CTL_TEXT, "",                                     \
         "<OPTIONS> Set mount options, such as consistency=available"},        \
        {"backup-dir", 0, CTL_TEXT, "/var/backups/keelfs",                     \
         "<DIR> Save a member's hourly backups in this directory; with an "    \
         "empty value, save none"},                                            \
    {                                                                          \
        "no-start", 0, CTL_BOOL, "false",                                      \
            "Write the settings and certificates, but do not start the "       \
            "service"                                                          \
    }

/* The size limit for backups: twice the default quota, so that two backups of a
 * full store fit. */
#define BACKUPS_BYTES  "4294967296"
#define BACKUPS_DAILY  "7"
#define BACKUPS_WEEKLY "6"

struct provision {
    struct machine machine;
    bool is_member, starts;
    char name[HOST_NAME_MAX + 1], mount[PATH_MAX];
    char backup_dir[PATH_MAX];     /* "" means no backups */
    struct member_address address; /* as given, until address_choose() */
    const char *mount_options;
    int64_t port;
};

/* Reads and checks the flags. */
void provision_open(struct provision *i, const struct args *a, bool is_member);
/* Fails if the machine has data or settings of another cluster. Otherwise
 * creates the PKI directory and the machine's key, or reuses those of an
 * earlier attempt. */
void provision_begin(const struct provision *i, struct buf *ret_key);
/* The last two steps of provision_begin(). provision_check() checks the mount
 * point, the backup directory and the systemd unit. provision_key() creates or
 * reads the machine's key. */
void provision_check(const struct provision *i);
void provision_key(const struct provision *i, struct buf *ret_key);
/* Checks that the member's ports are free. */
void provision_check_ports(const struct provision *i);
/* Writes the certificates and settings.  `grant` has the fields of a response
 * to the operation "join". An existing member.env is kept. */
void provision_finish(const struct provision *i, const struct buf *grant,
                      bool is_first);
/* Starts the service and waits until it is ready, or prints how to start it. If
 * `contact` is another member's address, the progress line compares this
 * member's applied index with that member's. */
void provision_start(const struct provision *i, const char *contact);

#endif
