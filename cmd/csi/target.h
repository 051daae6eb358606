/* A volume's mount point. Nothing here sends a request to the mount, which may
 * have no process (cmd-K4). */
#ifndef CMD_CSI_TARGET_H
#define CMD_CSI_TARGET_H

#include "lib/base/fault.h"

/* Removes any keelfs mount there, with its bind mounts, and creates the
 * directory. It is immutable until csi_target_mounted(), so that a container
 * that restarts meanwhile cannot write to the node's disk in the volume's
 * place. */
void csi_target_prepare(const char *path);
void csi_target_mounted(const char *path);
/* Unmounts and removes the directory. A missing one is not an error. */
enum status csi_target_remove(const char *path, struct fault *reterr) MUST_USE;

#endif
