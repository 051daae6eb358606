/* A member paces the clients that poll its member list, with one
 * more extension field (extension.h):
 *
 *   MemberListRequest    1190 = 1: the client polls
 *   MemberListResponse   1190 the milliseconds until its next turn */
#ifndef LIB_PROTO_MEMBER_POLL_H
#define LIB_PROTO_MEMBER_POLL_H

#include "lib/base/bytes.h"

#define MEMBER_POLL_FIELD  1190
#define MEMBER_POLL_MAX_MS 60000
/* The whole request. */
#define MEMBER_POLL_REQUEST bytes_of("\xb0\x4a\x01")

#endif
