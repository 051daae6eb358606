/* What a server's refusal means: by its text, which clients of etcd match on,
 * then by its code. */

#include "client/error.h"

#include "client/internal.h"

enum status status_of_text(struct bytes text, enum status otherwise)
{
    static const char *const texts[] = {
#define TEXT(name, text, error, grpc) text,
        STATUS_TABLE(TEXT)
#undef TEXT
    };
    for (size_t i = ST_OK + 1; i < count_of(texts); i++) {
        if (bytes_equal(text, bytes_of(texts[i]))) {
            return (enum status)i;
        }
    }
    return otherwise;
}

enum member_error member_error_of(struct bytes text)
{
    static const char *const parts[] = {
        [MEMBER_ERROR_DAMAGED] = "store is damaged",
        [MEMBER_ERROR_STALLED] = "disk has stalled",
        [MEMBER_ERROR_NO_SPACE] = "NOSPACE",
        [MEMBER_ERROR_NOT_JOINED] = (KV_NOT_JOINED_TEXT)};
    for (size_t i = MEMBER_ERROR_OTHER + 1; i < count_of(parts); i++) {
        if (memmem(text.data, text.size, parts[i], strlen(parts[i])) != NULL) {
            return (enum member_error)i;
        }
    }
    return MEMBER_ERROR_OTHER;
}

static const struct {
    const char *text;
    enum status st;
} known[] = {
    /* Texts that have no status of their own. */
    {"raft proposal dropped", ST_NO_LEADER},
    {"etcdserver: leader changed", ST_TIMEOUT},
    {"etcdserver: request timed out, possibly due to previous leader failure",
     ST_TIMEOUT},
    {"etcdserver: request timed out, possibly due to connection lost",
     ST_TIMEOUT},
    {"etcdserver: request timed out, waiting for the applied index took too "
     "long",
     ST_TIMEOUT},
};

static enum status status_of_code(int code)
{
    switch (code) {
    case GRPC_CANCELLED:
        return ST_CANCELED;
    case GRPC_INVALID_ARGUMENT:
    case GRPC_FAILED_PRECONDITION:
        return ST_INVALID;
    case GRPC_DEADLINE_EXCEEDED:
    case GRPC_UNAVAILABLE:
        return ST_TIMEOUT;
    case GRPC_NOT_FOUND:
        return ST_NOT_FOUND;
    case GRPC_PERMISSION_DENIED:
    case 16: /* UNAUTHENTICATED */
        return ST_DENIED;
    case GRPC_RESOURCE_EXHAUSTED:
        return ST_TOO_MANY;
    case GRPC_OUT_OF_RANGE:
        return ST_INVALID;
    case GRPC_UNIMPLEMENTED:
        return ST_UNSUPPORTED;
    case GRPC_DATA_LOSS:
        return ST_CORRUPT;
    default:
        return ST_IO;
    }
}

enum status status_of_outcome(const struct grpc_outcome *how)
{
    must(how->code != GRPC_OK);
    for (size_t i = 0; how->answered && i < count_of(known); i++) {
        if (bytes_equal(how->text, bytes_of(known[i].text))) {
            return known[i].st;
        }
    }
    const enum status st = status_of_code(how->code);
    return how->answered ? status_of_text(how->text, st) : st;
}
