/* The files in /run/keelfs-share/NAME, through which a running share talks with
 * keelfs-reload@, `keelfs share`, `keelfs status` and dpkg's hooks. */
#ifndef CMD_SHARE_STATE_H
#define CMD_SHARE_STATE_H

#include <limits.h>

#include "lib/base/buf.h"
#include "lib/base/fault.h"

#define SHARE_RUN_DIR "/run/keelfs-share"

/* The unit's status texts. The source follows each. */
#define SHARE_SHARING "Sharing "
#define SHARE_LACKING "Waiting for "

/* Every user may read this file. Its fields (lib/pki/fields.h) are:
 *   units, owners  from the settings
 *   restart   "yes" if keelfs-reload@ must restart the daemons
 *   change    "waiting" while a change awaits its trial, here or elsewhere;
 *             "paused" during a pause
 *   problems  the codes of the findings, separated by spaces
 *   summary   the files that differ (admin/status/share_problem.h), or
 *             "bystander" if only another machine's edit is held back
 *   reload    "ends" once a daemon has turned out to survive no reload
 *   UNIT, by-hand/UNIT, socket/UNIT  for a daemon that is down (daemons.h) */
#define SHARE_STATE       "state"
#define CHANGE_WAITING    "waiting"
#define CHANGE_PAUSED     "paused"
#define SUMMARY_BYSTANDER "bystander"

/* Only root may read this file, because it tells about the share's contents:
 *   findings  lines as those of owners_check(), which they include; each
 *             path that a finding is about follows its remedy, after a tab
 *   served    the ID of the last request that has been carried out
 *   differs   "yes" if some path's versions still differed then
 *   copies    the directory in which that request has saved files */
#define SHARE_DETAILS "details"

/* The end of the output of the last check that has failed. Only root may read
 * it. */
#define SHARE_CHECK_OUTPUT "check-output"

/* The share reads and removes these two files. The first is a request: a word
 * and an ID, as in "reset 123". The second says that dpkg has run. */
#define SHARE_REQUEST  "order"
#define SHARE_PACKAGED "packaged"
/* It removes this one too, which says that another share's files have changed.
 */
#define SHARE_NEIGHBORS "neighbors"
#define REQUEST_WORDS                                                          \
    {                                                                          \
        "wait", "reset", "publish"                                             \
    } /* by enum share_request */

/* The codes of findings. */
#define SHARE_HELD_BACK    "share_held_back"
#define SHARE_CONFLICT     "share_conflict"
#define SHARE_LOST_TRACK   "share_lost_track"
#define SHARE_LOCAL_CHANGE "share_local_change"
#define SHARE_NOT_CARRIED  "share_not_carried"
#define SHARE_STALLED      "share_stalled"
#define SHARE_PAUSED       "share_paused"
#define SHARE_STALE_MOUNT  "share_stale_mount"
#define SHARE_LACKS_PATH   "share_lacks_path"
#define SHARE_BUSY_FILE    "busy_file"

const char *share_run_dir(const char *root, const char *name,
                          char ret[PATH_MAX]);
/* Reads one of the files, and leaves *ret empty if that fails. */
void share_state_read(const char *root, const char *name, const char *file,
                      struct buf *ret);
/* Writes a file for the share to read. That fails unless the share runs. */
enum status share_message_send(const char *name, const char *file,
                               const char *text, struct fault *reterr) MUST_USE;

#endif
