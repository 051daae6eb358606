/* The life of messages: what they own, moved, shared and given back. */

#include "raft/message.h"

#include "lib/base/must.h"

static const struct {
    const char *name;
    bool is_local;
} types[RAFT_MSG_TYPES] = {
    [RAFT_MSG_HUP] = {"MsgHup", true},
    [RAFT_MSG_BEAT] = {"MsgBeat", true},
    [RAFT_MSG_PROPOSE] = {"MsgProp", false},
    [RAFT_MSG_APPEND] = {"MsgApp", false},
    [RAFT_MSG_APPEND_RESPONSE] = {"MsgAppResp", false},
    [RAFT_MSG_VOTE] = {"MsgVote", false},
    [RAFT_MSG_VOTE_RESPONSE] = {"MsgVoteResp", false},
    [RAFT_MSG_SNAPSHOT] = {"MsgSnap", false},
    [RAFT_MSG_HEARTBEAT] = {"MsgHeartbeat", false},
    [RAFT_MSG_HEARTBEAT_RESPONSE] = {"MsgHeartbeatResp", false},
    [RAFT_MSG_UNREACHABLE] = {"MsgUnreachable", true},
    [RAFT_MSG_SNAPSHOT_STATUS] = {"MsgSnapStatus", true},
    [RAFT_MSG_CHECK_QUORUM] = {"MsgCheckQuorum", true},
    [RAFT_MSG_TRANSFER_LEADER] = {"MsgTransferLeader", false},
    [RAFT_MSG_TIMEOUT_NOW] = {"MsgTimeoutNow", false},
    [RAFT_MSG_READ_INDEX] = {"MsgReadIndex", false},
    [RAFT_MSG_READ_INDEX_RESPONSE] = {"MsgReadIndexResp", false},
    [RAFT_MSG_PRE_VOTE] = {"MsgPreVote", false},
    [RAFT_MSG_PRE_VOTE_RESPONSE] = {"MsgPreVoteResp", false},
    [RAFT_MSG_STORAGE_APPEND] = {"MsgStorageAppend", true},
    [RAFT_MSG_STORAGE_APPEND_RESPONSE] = {"MsgStorageAppendResp", true},
    [RAFT_MSG_STORAGE_APPLY] = {"MsgStorageApply", true},
    [RAFT_MSG_STORAGE_APPLY_RESPONSE] = {"MsgStorageApplyResp", true},
    [RAFT_MSG_FORGET_LEADER] = {"MsgForgetLeader", true},
};

const char *raft_message_type_name(enum raft_message_type type)
{
    return (size_t)type < count_of(types) ? types[type].name
                                          : "unknown message";
}

bool raft_message_type_is_local(enum raft_message_type type)
{
    return (size_t)type < count_of(types) && types[type].is_local;
}

void raft_message_fini(struct raft_message *m)
{
    if (m->entries.list != NULL) { /* many have none */
        raft_entries_fini(&m->entries);
    }
    payload_drop(m->context);
    raft_snapshot_drop(m->snapshot);
    for (size_t i = 0; i < m->responses_count; i++) {
        /* One level only: a response never has responses. */
        must(m->responses[i].responses_count == 0);
        raft_message_fini(&m->responses[i]);
    }
    if (m->responses != NULL) {
        free(m->responses);
    }
    *m = (struct raft_message){.type = RAFT_MSG_HUP};
}

void raft_message_take(struct raft_message *to, struct raft_message *from)
{
    must(to != from);
    *to = *from;
    *from = (struct raft_message){.type = RAFT_MSG_HUP};
}

void raft_message_hold(struct raft_message *to, const struct raft_message *from)
{
    must(to != from);
    *to = *from;
    to->entries = (struct raft_entries){NULL, 0, 0};
    raft_entries_add(&to->entries, from->entries.list, from->entries.count);
    (void)payload_hold(to->context);
    if (to->snapshot != NULL) {
        (void)raft_snapshot_hold(to->snapshot);
    }
    to->responses = NULL;
    if (from->responses_count > 0) {
        to->responses =
            xmalloc(from->responses_count * sizeof to->responses[0]);
    }
    for (size_t i = 0; i < from->responses_count; i++) {
        raft_message_hold(&to->responses[i], &from->responses[i]);
    }
}
