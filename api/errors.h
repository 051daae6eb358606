/* What a client is told of a failure: gRPC code and text, etcd's to the letter.
 * lib/base/status.h has those that other folders know. */
#ifndef API_ERRORS_H
#define API_ERRORS_H

#include "lib/base/status.h"

struct api_error {
    int code;
    const char *text;
    enum status status; /* ST_OK unless it comes from api_error_of() */
};

struct api_error api_error_of(enum status st);
/* An error that has no status. */
#define API_ERROR(code, text) ((struct api_error){code, text, ST_OK})

#define API_ERROR_TABLE(X)                                                     \
    X(RESERVED_USER, GRPC_INVALID_ARGUMENT,                                    \
      "keelfs: this user name is reserved for the records of machines, "       \
      "tokens and CAs: use 'keelfs machine remove', 'keelfs token revoke' or " \
      "another name")                                                          \
    X(INVALID_SORT, GRPC_INVALID_ARGUMENT, "etcdserver: invalid sort option")  \
    X(INVALID_VERSION, GRPC_INVALID_ARGUMENT,                                  \
      "etcdserver: invalid client api version")                                \
    X(NO_STATE, GRPC_UNAVAILABLE,                                              \
      "etcdserver: member has not received the cluster's data yet")            \
    X(STREAM_SORT, GRPC_UNIMPLEMENTED,                                         \
      "RangeStream does not support sorting, except by key ascending")         \
    X(STREAM_FILTER, GRPC_UNIMPLEMENTED,                                       \
      "RangeStream does not support filters by revision")                      \
    X(MESSAGE_TOO_LARGE, GRPC_RESOURCE_EXHAUSTED,                              \
      "grpc: trying to send message larger than max (2147483647)")             \
    X(NOT_SUPPORTED, GRPC_UNIMPLEMENTED, "not supported by this server")       \
    X(DISK_FULL, GRPC_RESOURCE_EXHAUSTED,                                      \
      "the member's disk is full: no space left on device")                    \
    X(TOKEN_UNCONFIRMED, GRPC_UNAVAILABLE,                                     \
      "the member cannot reach a quorum to check the token: use a client "     \
      "certificate of a user with the role root, or for a backup stop the "    \
      "member and copy its data directory")                                    \
    X(BAD_BEAT_PERIOD, GRPC_INVALID_ARGUMENT,                                  \
      "keelfs: beats must be 1 to 60 seconds apart")                           \
    X(HAS_BEATS, GRPC_FAILED_PRECONDITION,                                     \
      "keelfs: this connection already has a stream of beats")                 \
    X(UNKNOWN_SERVICE, GRPC_NOT_FOUND, "unknown service")                      \
    X(BAD_DOWNGRADE_FORMAT, GRPC_INVALID_ARGUMENT,                             \
      "etcdserver: wrong downgrade target version format")                     \
    X(BAD_DOWNGRADE_TARGET, GRPC_INVALID_ARGUMENT,                             \
      "etcdserver: invalid downgrade target version")                          \
    X(NO_DOWNGRADE, GRPC_FAILED_PRECONDITION,                                  \
      "etcdserver: no inflight downgrade job")                                 \
    X(UNKNOWN_ALARM, GRPC_INVALID_ARGUMENT, "unknown action or alarm")         \
    X(UNKNOWN_ACTION, GRPC_UNKNOWN, "etcdserver: unknown method")              \
    X(NOT_LEADER, GRPC_UNKNOWN, "election: not leader")                        \
    X(ELECTION_NO_LEADER, GRPC_UNKNOWN, "election: no leader")                 \
    X(NO_LEADER_KEY, GRPC_UNKNOWN, "\"leader\" field must be provided")        \
    X(SESSION_EXPIRED, GRPC_UNKNOWN, "mutex: session is expired")              \
    X(NO_PERMISSION_GIVEN, GRPC_INVALID_ARGUMENT,                              \
      "etcdserver: permission not given")                                      \
    X(BAD_PASSWORD_HASH, GRPC_INVALID_ARGUMENT,                                \
      "auth: hashedPassword must be a bcrypt hash in base64")                  \
    X(VERIFIES_ONLY, GRPC_UNKNOWN,                                             \
      "auth: token signing attempted with verify-only key")

#define X(name, code, text) extern const struct api_error API_##name;
API_ERROR_TABLE(X)
#undef X

#endif
