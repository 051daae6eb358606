/* The messages of /keelfspb.Mount/Pulse: the periodic call of a mount-only
 * machine, on its mount's connection. They are protobuf messages, and the
 * comments give the field numbers. A pulse has no machine ID, because the
 * connection's certificate names the machine. */
#ifndef ADMIN_STATUS_PULSE_H
#define ADMIN_STATUS_PULSE_H

#include "lib/base/buf.h"
#include "lib/base/must.h"

#define PULSE_PATH         "/keelfspb.Mount/Pulse"
#define PULSE_VERSION_SIZE 24

struct pulse {
    /* 1: the member's monotonic clock when the pulse was sent, estimated from
     * its last response. It exposes a pulse that was held up on its way. */
    int64_t clock_ms;
    /* 2, 3: the hashes that the last renewal has returned, of the CAs and
     * addresses, and of the machine's record. */
    int64_t files, record;
    uint64_t site;         /* 4: a hash of lib/pki/copy.h's; 0: unknown */
    int64_t uptime_ms;     /* 5: of the mount */
    int64_t time_s;        /* 6: the machine's Unix time; 0: unknown */
    int64_t expires_s;     /* 7: when its certificate expires */
    int64_t failed_save_s; /* 8: failed_saves.h's age plus 1; 0: none */
    char version[PULSE_VERSION_SIZE]; /* 9 */
    struct bytes services;            /* 10: borrowed, and not validated */
    bool is_blocked; /* 11: it can reach no member's enrollment port */
};

struct pulse_response {
    int64_t clock_ms; /* 1: the member's monotonic clock */
    /* 2: the time until the next pulse. 0: this one did not count, because its
     * clock_ms was wrong. */
    int64_t interval_s;
    bool must_renew; /* 3: the machine must call the enrollment port */
};

void pulse_write(const struct pulse *p, struct buf *to);
/* Returns false if the message is malformed, or a field is out of range. */
bool pulse_read(struct bytes message, struct pulse *ret) MUST_USE;
/* Converts the fields of a "renew" request and of its response. */
struct pulse pulse_of_renewal(const struct buf *request,
                              const struct buf *response);
/* Copies a version, or stores "invalid" if the text is none. */
void pulse_copy_version(struct bytes text, char ret[PULSE_VERSION_SIZE]);

void pulse_response_write(const struct pulse_response *r, struct buf *to);
bool pulse_response_read(struct bytes message,
                         struct pulse_response *ret) MUST_USE;

#endif
