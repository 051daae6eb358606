#include "cmd/local/heartbeat.h"

#include <stdlib.h>

#include "cmd/local/local_machine.h"
#include "lib/pki/survey.h"

#define REQUEST_MS        3000
#define BEATS_PER_SILENCE 5
#define INTERVAL_S_MAX    60

/* Renewals are not enough. They go to one member, which may be cut off from the
 * others, and they fail while a wrong clock makes the members' certificates
 * invalid. A heartbeat has no secret and no result, so it skips that check. */
int64_t heartbeat_send(const char *dir)
{
    char id[PKI_ID_SIZE];
    scoped_buf file = {0}, request = {0};
    struct pki_survey s;
    int64_t interval_s = INTERVAL_S_MAX;
    if (file_read(dir, PKI_EPHEMERAL, &file, NULL) == ST_OK) {
        interval_s = strtoll(buf_text(&file), NULL, 10) / BEATS_PER_SILENCE;
        machine_id(dir, id);
        fields_set(&request, "id", id);
    }
    if (request.size > 0 && file_read(dir, PKI_MEMBERS, &file, NULL) == ST_OK) {
        pki_survey(buf_text(&file),
                   &(struct pki_request){.dir = dir,
                                         .trusts_anyone = true,
                                         .operation = "heartbeat",
                                         .body = buf_bytes(&request),
                                         .timeout_ms = REQUEST_MS},
                   &s);
        pki_survey_fini(&s);
    }
    return interval_s < 1                ? 1
           : interval_s < INTERVAL_S_MAX ? interval_s
                                         : INTERVAL_S_MAX;
}
