/* The fields in which a member reports what it knows about the cluster's
 * witness. A cluster without a witness has none of them. */
#ifndef ADMIN_STATUS_WITNESS_REPORT_H
#define ADMIN_STATUS_WITNESS_REPORT_H

#include "lib/base/buf.h"

#define WITNESS_ADDRESS "witness"
/* 1 if Raft uses the witness, which it does with exactly two voters. */
#define WITNESS_IS_USED "witness_used"
/* What this member would get if it asked now: one of the VERDICT_ texts. */
#define WITNESS_VERDICT "witness_verdict"
/* 1 if the witness has recently heard the other member lead. */
#define WITNESS_HEARS_OTHER "witness_hears_other"
/* The highest revision that any member has reported to the witness. */
#define WITNESS_REVISION "witness_revision"
/* 1 on a lone leader. It adds the Unix time since when, and the last revision
 * that the other member has, if it knows them. */
#define WITNESS_LEADS_ALONE     "leads_alone"
#define WITNESS_ALONE_SINCE     "alone_since"
#define WITNESS_SHARED_REVISION "shared_revision"
/* 1 while this member lacks entries that its damaged WAL has lost. */
#define WITNESS_LOST_ENTRIES "lost_entries"

#define VERDICT_GRANTED         "granted"
#define VERDICT_OTHER_WAS_ALONE "other_was_alone"
#define VERDICT_LOG_IS_OLD      "log_is_old"
#define VERDICT_STARTING        "starting"
#define VERDICT_COPIED          "copied"
#define VERDICT_RETIRED         "retired"
#define VERDICT_UNKNOWN_MEMBER  "unknown_member"
#define VERDICT_UNREACHABLE     "unreachable"
#define VERDICT_PENDING         "pending"

struct admin_status;
struct node;

void witness_report_describe(const struct node *n, const struct admin_status *s,
                             struct buf *to);

#endif
