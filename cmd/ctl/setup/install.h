/* The local steps that `init` and `join` share.  Failures end the process. */
#ifndef CMD_CTL_SETUP_INSTALL_H
#define CMD_CTL_SETUP_INSTALL_H

#include "cmd/ctl/setup/machine.h"
#include "cmd/flags/args.h"

#define INSTALL_FLAGS                                                          \
    {"name", 0, CTL_TEXT, "",                                                  \
     "Set this machine's name in the cluster; default: its host name"},        \
        {"address", 0, CTL_TEXT, "",                                           \
         "Listen on this IP address or host name; default: detected "          \
         "automatically"},                                                     \
        {"port", 0, CTL_COUNT, "2379",                                         \
         "Serve clients on this port, other members on this port + 1, and "    \
         "'keelfs join' on this port + 2"},                                    \
        {"mount", 0, CTL_TEXT, "/cluster",                                     \
         "Mount the cluster's keys on this directory; with an empty value, "   \
         "mount nothing"},                                                     \
        {"mount-options", 0, CTL_TEXT, "",                                     \
         "Set mount options, such as consistency=available"},                  \
        {"backup-dir", 0, CTL_TEXT, "/var/backups/keelfs",                     \
         "Save a member's hourly backups in this directory; with an empty "    \
         "value, save none"},                                                  \
    {                                                                          \
        "no-start", 0, CTL_BOOL, "false",                                      \
            "Write the settings and certificates, but do not start the "       \
            "service"                                                          \
    }

struct install {
    struct machine machine;
    bool is_member, starts;
    char name[HOST_NAME_MAX + 1], mount[PATH_MAX];
    char backup_dir[PATH_MAX]; /* "" means no backups */
    const char *host; /* this machine's address; "" until it is detected */
    const char *mount_options;
    int64_t port;
};

/* Reads and checks the flags. */
void install_open(struct install *i, const struct args *a, bool is_member);
/* Fails if the machine has data or settings of another cluster. Otherwise
 * creates the PKI directory and the machine's key, or reuses those of an
 * earlier attempt. */
void install_begin(const struct install *i, struct buf *ret_key);
/* The last two steps of install_begin(). install_check() checks the mount
 * point, the backup directory and the systemd unit. install_key() creates or
 * reads the machine's key. */
void install_check(const struct install *i);
void install_key(const struct install *i, struct buf *ret_key);
/* Returns NULL if the port can be bound, or else the reason. */
const char *install_try_port(const char *host, int64_t port);
/* Checks that the member's ports are free. */
void install_check_ports(const struct install *i);
/* Writes the certificates and settings.  `grant` has the fields of a response
 * to the operation "join". An existing member.env is kept. */
void install_finish(const struct install *i, const struct buf *grant,
                    bool is_first);
/* Starts the service and waits until it is ready, or prints how to start it. If
 * `contact` is another member's address, the progress line compares this
 * member's applied index with that member's. */
void install_start(const struct install *i, const char *contact);

#endif
