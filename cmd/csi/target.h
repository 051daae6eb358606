/* A volume's mount point. Nothing here sends a request to the mount, which may
 * have no process (cmd-K4). */
#ifndef CMD_CSI_TARGET_H
#define CMD_CSI_TARGET_H

#include "lib/base/fault.h"

/* Replaces any keelfs mount there with a placeholder whose calls fail, and
 * removes its bind mounts. */
void csi_target_prepare(const char *path);
/* Makes the directory immutable, creating it if necessary. If nothing is
 * mounted there, mounts the placeholder and returns true (cmd-K6). */
bool csi_target_protect(const char *path);
/* Unmounts and removes the directory. A missing one is not an error. */
enum status csi_target_remove(const char *path, struct fault *reterr) MUST_USE;

#endif
