/* Tells whether the container ends when this process exits. A mount would then
 * stay on the host without a process that serves it. Also finds the data
 * directory in the image. */
#ifndef CMD_COMMON_CONTAINER_H
#define CMD_COMMON_CONTAINER_H

#include <limits.h>

/* The image sets this variable to its volume. */
#define CONTAINER_STATE_DIR "KEELFS_STATE_DIR"

/* Returns true if the container was started to run this command: the process is
 * PID 1, or PID 1 is a wrapper such as `tini -- keelfs …`, or an engine started
 * the image in the host's PID namespace. */
bool container_is_main(void);

/* Like container_is_main(), but also true for any child of a container's PID 1,
 * such as a script, unless that is a service manager. Call it at the start,
 * because PID 1 adopts orphans. */
bool container_may_wait(void);

/* Returns true if `dir` has the data of a keelfs or etcd member. */
bool container_has_data(const char *dir);

/* A relative data directory is in the image's volume, but etcd's images have
 * the working directory / or /var/lib/etcd. If the container was given the
 * directory there and the volume has no such data, returns that path in `room`.
 * Otherwise, and outside the image, returns `dir`. */
const char *container_data_dir(const char *dir, char room[PATH_MAX]);

/* If this is the image and a volume is mounted where Bitnami's etcd image has
 * its data, returns that data directory in `room`. Otherwise returns NULL. */
const char *container_bitnami_dir(char room[PATH_MAX]);

/* Returns true if this is the image, and `keelfs start` has data in its
 * volume. */
bool container_has_own_data(void);

#endif
