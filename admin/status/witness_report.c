#include "admin/status/witness_report.h"

#include "lib/base/time_units.h"
#include "lib/pki/fields.h"
#include "node/node.h"

static const char *verdict_text(const struct witness_status *w)
{
    if (w->contact != WITNESS_CONTACT_OK) {
        return w->contact == WITNESS_CONTACT_LOST ? VERDICT_UNREACHABLE
                                                  : VERDICT_PENDING;
    }
    switch (w->verdict) {
    case RAFT_WITNESS_GRANTED:
        return VERDICT_GRANTED;
    case RAFT_WITNESS_OTHER_WAS_ALONE:
        return VERDICT_OTHER_WAS_ALONE;
    case RAFT_WITNESS_LOG_IS_OLD:
        return VERDICT_LOG_IS_OLD;
    case RAFT_WITNESS_STARTING:
        return VERDICT_STARTING;
    case RAFT_WITNESS_MEMBER_IS_COPIED:
        return VERDICT_COPIED;
    case RAFT_WITNESS_RETIRED:
        return VERDICT_RETIRED;
    case RAFT_WITNESS_UNKNOWN_MEMBER:
        return VERDICT_UNKNOWN_MEMBER;
    }
    return VERDICT_PENDING;
}

void witness_report_describe(const struct node *n, const struct admin_status *s,
                             struct buf *to)
{
    struct witness_status w;
    node_witness_status(n, &w);
    if (w.id == 0) {
        return;
    }
    fields_set(to, WITNESS_ADDRESS, w.address);
    fields_set_number(to, WITNESS_IS_USED, w.is_active);
    fields_set_number(to, WITNESS_LOST_ENTRIES, s->has_lost_entries);
    fields_set(to, WITNESS_VERDICT, verdict_text(&w));
    if (w.contact == WITNESS_CONTACT_OK) {
        fields_set_number(to, WITNESS_REVISION, w.record.revision);
        fields_set_number(to, WITNESS_HEARS_OTHER,
                          w.leader != 0 && w.leader != s->kv.header.member_id);
    }
    if (w.leads_alone) {
        fields_set_number(to, WITNESS_LEADS_ALONE, 1);
        fields_set_number(to, WITNESS_ALONE_SINCE,
                          w.alone_since_ns / SECOND_NS);
        fields_set_number(to, WITNESS_SHARED_REVISION, w.shared_revision);
    }
}
