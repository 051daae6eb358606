/* The file among a share's records that says that the share is paused. It is on
 * the disk, so a pause outlasts restarts and reboots. */
#ifndef CMD_SHARE_LOCAL_PAUSE_FILE_H
#define CMD_SHARE_LOCAL_PAUSE_FILE_H

#include "cmd/share/local/records.h"

bool pause_file_exists(const struct records *r);
/* Whether the pause has lasted for an hour. */
bool pause_file_is_old(const struct records *r);
/* A pause that has begun already keeps its age. */
enum status pause_file_create(const struct records *r,
                              struct fault *reterr) MUST_USE;
enum status pause_file_remove(const struct records *r,
                              struct fault *reterr) MUST_USE;

#endif
