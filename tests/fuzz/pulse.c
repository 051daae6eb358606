/* A pulse, its response, the fields of a renewal, and a member's sightings.
 * What is accepted must be within its limits, and be read back unchanged. */

#include "admin/enroll/sightings.h"
#include "admin/status/service_report.h"
#include "lib/base/time_units.h"
#include "lib/pki/fields.h"
#include "lib/pki/token.h"
#include "tests/fuzz/fuzz.h"

#define ID     "0123456789ab"
#define NOW_NS (1000 * SECOND_NS)

static void check_version(void *arg, const char *id, const char *version)
{
    (void)arg;
    must(pki_is_id(id) && strlen(version) < PULSE_VERSION_SIZE);
    must(strpbrk(version, " \n\033<\"") == NULL);
}

static void use_pulse(struct sightings *s, const struct pulse *p)
{
    scoped_buf once = {0}, twice = {0};
    struct pulse again;
    check_version(NULL, ID, p->version);
    must(p->services.size <= SERVICE_REPORT_MAX);
    must(p->time_s >= 0 && p->uptime_ms >= 0 && p->expires_s >= 0);
    fuzz_touch(p->services);
    pulse_write(p, &once);
    if (pulse_read(buf_bytes(&once), &again)) {
        pulse_write(&again, &twice);
        must(bytes_equal(buf_bytes(&once), buf_bytes(&twice)));
    }
    (void)sightings_note(s, ID, p, NOW_NS);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes input = {data, size};
    scoped_buf fields = {0}, news = {0};
    struct sightings *s = sightings_new();
    struct pulse p;
    struct pulse_response r;
    if (pulse_read(input, &p)) {
        use_pulse(s, &p);
    }
    must(!pulse_response_read(input, &r) || r.interval_s >= 0);
    buf_append(&fields, input);
    p = pulse_of_renewal(&fields, &fields);
    use_pulse(s, &p);
    const struct sightings_message m = {
        .news = input, .is_forwarded = true, .on_version = check_version};
    sightings_merge(s, &m, NOW_NS);
    sightings_take_news(s, NOW_NS + SECOND_NS, &news);
    sightings_expire(s, NOW_NS + 35 * SECOND_NS);
    must(sightings_count(s) == 0);
    sightings_free(s);
    return 0;
}

bool fuzz_seed(size_t n, struct buf *to)
{
    struct pulse p = {.clock_ms = 1000,
                      .files = 3,
                      .record = 5,
                      .site = 7,
                      .uptime_ms = 60000,
                      .time_s = 1800000000,
                      .expires_s = 1900000000,
                      .failed_save_s = 1,
                      .version = "0.11.0",
                      .services = bytes_of("services"),
                      .is_blocked = true};
    if (n == 0) {
        pulse_write(&p, to);
    } else if (n == 1) {
        pulse_response_write(&(struct pulse_response){1000, 3, true}, to);
    } else if (n == 2) {
        fields_set(to, "site", "a");
        fields_set(to, "version", "0.10.0");
        fields_set(to, "services", "services");
        fields_set_number(to, "uptime", 999999999999999);
        fields_set_number(to, "failed_save", 0);
    } else if (n == 3) {
        struct sightings *s = sightings_new();
        (void)sightings_note(s, ID, &p, NOW_NS);
        p.site++;
        (void)sightings_note(s, ID, &p, NOW_NS);
        (void)sightings_note(s, "ba9876543210", &p, NOW_NS);
        sightings_take_news(s, NOW_NS, to);
        sightings_free(s);
    }
    return n < 4;
}
