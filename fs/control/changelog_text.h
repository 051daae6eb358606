/* A change as a line of JSON, as the files of .keelfs/log have it:
 *
 *   {"revision":12,"time":"2026-01-31T12:00:00.000000000Z","type":"PUT",
 *    "key":"/config/app/timeout","value":"30s"}
 *
 * type is PUT or DELETE, which has no value.  What is no UTF-8 is named
 * key_base64, value_base64.  Where it applies: "lease" (hex, as
 * user.keelfs.lease), "moved_from", "moved_to", and "attributes":true when
 * nothing but attributes or the lease has changed.  "author" follows "time",
 * because scripts take the rest of the line as the value.  Pure. */
#ifndef FS_CONTROL_CHANGELOG_TEXT_H
#define FS_CONTROL_CHANGELOG_TEXT_H

#include "lib/base/buf.h"
#include "lib/kv/types.h"

/* The value is left out of a line for who may not read it. */
void fs_log_line(const struct kv_event *e, bool with_value, struct buf *to);

#endif
