/* Formats a change as a line of JSON, for the files in .keelfs/log:
 *
 * {"revision":12,"time":"2026-01-31T12:00:00.000000000Z","type":"PUT",
 *  "key":"/config/app/timeout","value":"30s"}
 *
 * "type" is PUT or DELETE, and a DELETE has no value. A key or value that is
 * not UTF-8 appears as "key_base64" or "value_base64". Optional fields are
 * "lease" (hexadecimal, as in user.keelfs.lease), "moved_from", "moved_to", and
 * "attributes":true if only the attributes or the lease changed. "author"
 * directly follows "time", because scripts take the rest of the line as the
 * value. This module has no state and does no I/O. */
#ifndef FS_CONTROL_CHANGELOG_TEXT_H
#define FS_CONTROL_CHANGELOG_TEXT_H

#include "lib/base/buf.h"
#include "lib/kv/types.h"

/* These append the parts of the line before and after the value, which
 * log_lines.c adds. */
void fs_log_line_head(const struct kv_event *e, struct buf *to);
void fs_log_line_tail(const struct kv_event *e, struct buf *to);

#endif
