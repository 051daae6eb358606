#include "admin/status/pulse.h"

#include <stdio.h>

#include "admin/status/failed_saves.h"
#include "admin/status/service_report.h"
#include "lib/base/hmap.h"
#include "lib/pki/fields.h"
#include "lib/proto/wire.h"

/* The limit of fields_number(). */
#define NUMBER_MAX INT64_C(999999999999999)

static bool is_number(int64_t n)
{
    return n >= 0 && n <= NUMBER_MAX;
}

void pulse_copy_version(struct bytes text, char ret[PULSE_VERSION_SIZE])
{
    const bool fits = text.size < PULSE_VERSION_SIZE;
    (void)snprintf(ret, PULSE_VERSION_SIZE, "%.*s", fits ? (int)text.size : 0,
                   text.size > 0 ? (const char *)text.data : "");
    if (strspn(ret, "0123456789abcdefghijklmnopqrstuvwxyz.+~-") != text.size) {
        (void)snprintf(ret, PULSE_VERSION_SIZE, "invalid");
    }
}

void pulse_write(const struct pulse *p, struct buf *to)
{
    wire_add_number(to, 1, (uint64_t)p->clock_ms);
    wire_add_number(to, 2, (uint64_t)p->files);
    wire_add_number(to, 3, (uint64_t)p->record);
    wire_add_number(to, 4, p->site);
    wire_add_number(to, 5, (uint64_t)p->uptime_ms);
    wire_add_number(to, 6, (uint64_t)p->time_s);
    wire_add_number(to, 7, (uint64_t)p->expires_s);
    wire_add_number(to, 8, (uint64_t)p->failed_save_s);
    wire_add_text(to, 9, p->version);
    wire_add_bytes(to, 10, p->services);
    wire_add_number(to, 11, p->is_blocked);
}

bool pulse_read(struct bytes message, struct pulse *ret)
{
    struct bytes version = BYTES_NONE;
    *ret = (struct pulse){0};
    const bool is_formed = WIRE_READ(
        message, SLOT(1, ret->clock_ms), SLOT(2, ret->files),
        SLOT(3, ret->record), SLOT(4, ret->site), SLOT(5, ret->uptime_ms),
        SLOT(6, ret->time_s), SLOT(7, ret->expires_s),
        SLOT(8, ret->failed_save_s), SLOT(9, version), SLOT(10, ret->services),
        SLOT(11, ret->is_blocked));
    pulse_copy_version(version, ret->version);
    const bool has_times =
        is_number(ret->clock_ms) && is_number(ret->uptime_ms) &&
        is_number(ret->time_s) && is_number(ret->expires_s) &&
        is_number(ret->failed_save_s);
    return is_formed && has_times && ret->services.size <= SERVICE_REPORT_MAX;
}

struct pulse pulse_of_renewal(const struct buf *request,
                              const struct buf *response)
{
    const struct bytes site = bytes_of(fields_get(request, "site"));
    struct pulse p = {.files = fields_number(response, "files"),
                      .record = fields_number(response, "record"),
                      .site = site.size > 0 ? hash_bytes(site, 0) : 0,
                      .uptime_ms = fields_number(request, "uptime"),
                      .time_s = fields_number(request, "time"),
                      .expires_s = fields_number(response, "expires"),
                      .services = bytes_of(fields_get(request, "services"))};
    if (!fields_has(request, FAILED_SAVE_FIELD, "")) {
        p.failed_save_s = fields_number(request, FAILED_SAVE_FIELD) + 1;
    }
    if (p.services.size > SERVICE_REPORT_MAX) {
        p.services = BYTES_NONE;
    }
    pulse_copy_version(bytes_of(fields_get(request, "version")), p.version);
    return p;
}

void pulse_response_write(const struct pulse_response *r, struct buf *to)
{
    wire_add_number(to, 1, (uint64_t)r->clock_ms);
    wire_add_number(to, 2, (uint64_t)r->interval_s);
    wire_add_number(to, 3, r->must_renew);
}

bool pulse_response_read(struct bytes message, struct pulse_response *ret)
{
    *ret = (struct pulse_response){0};
    return WIRE_READ(message, SLOT(1, ret->clock_ms), SLOT(2, ret->interval_s),
                     SLOT(3, ret->must_renew)) &&
           is_number(ret->clock_ms) && is_number(ret->interval_s);
}
