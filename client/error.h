/* Recognizes the error texts of etcd and of members of any release. Several
 * errors share one gRPC code, so only their texts distinguish them. */
#ifndef CLIENT_ERROR_H
#define CLIENT_ERROR_H

#include "lib/base/bytes.h"
#include "lib/base/status.h"

/* Returns the error that has exactly this text in status.h, or `otherwise`. */
enum status status_of_text(struct bytes text, enum status otherwise);

enum member_error {
    MEMBER_ERROR_OTHER,
    MEMBER_ERROR_DAMAGED,
    MEMBER_ERROR_STALLED,
    MEMBER_ERROR_NO_SPACE,
    MEMBER_ERROR_NOT_JOINED
};
/* Classifies one of the `errors` of a Status response. */
enum member_error member_error_of(struct bytes text);

#endif
