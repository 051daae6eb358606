#include "cmd/local/clone_check.h"

#include "admin/enroll/enroll.h"
#include "cmd/ctl/message.h"
#include "lib/base/text.h"
#include "lib/pki/copy.h"
#include "lib/pki/survey.h"

#define REQUEST_MS (PKI_SITE_MS + 3000)
/* How long to retry while the members cannot tell whether this machine is a
 * clone. They notice that the original machine is running when its mount sends
 * a periodic certificate renewal request, so this time exceeds the interval of
 * those requests. */
#define UNDECIDED_NS INT64_C(40000000000)

static void ask_original(const struct machine *m, const char *id,
                         const char *members)
{
    scoped_buf settings = {0}, addresses = {0};
    struct fault why;
    (void)settings_read(m, SETTINGS_EFFECTIVE, &settings);
    (void)pki_write_enrollment(
        fields_get(&settings, "ETCD_INITIAL_ADVERTISE_PEER_URLS"), &addresses);
    buf_printf(&addresses, ",%s", members);
    ctl_check(pki_find_original(m->pki, id, buf_text(&addresses), &why), &why);
}

/* Asks the members whether this machine is a clone of a running one. They
 * detect an original that is a member by contacting its current address, and a
 * mount-only original by the time of its last request. Returns ST_EXISTS for a
 * clone, and ST_BUSY if a member cannot tell yet. */
static enum status ask_members(const struct machine *m, const char *id,
                               const char *members, int64_t started_ns,
                               struct fault *reterr)
{
    scoped_buf request = {0};
    struct pki_survey all;
    enum status st = ST_OK;
    fields_set(&request, "id", id);
    pki_describe_caller(m->pki, started_ns, &request);
    pki_survey(members,
               &(struct pki_request){.dir = m->pki,
                                     .operation = "locate",
                                     .body = buf_bytes(&request),
                                     .timeout_ms = REQUEST_MS},
               &all);
    for (size_t i = 0; st != ST_EXISTS && i < all.count; i++) {
        if (all.replies[i].status == ST_EXISTS) {
            st = fault_set(reterr, ST_EXISTS, "%s", all.replies[i].why.text);
        } else if (!fields_has(&all.replies[i].response, "undecided", "")) {
            st = ST_BUSY;
        }
    }
    pki_survey_fini(&all);
    return st;
}

bool clone_original_is_running(const struct machine *m, const char *id,
                               const char *members, int64_t wait_ns,
                               struct fault *reterr)
{
    const int64_t started_ns = loop_now_ns();
    enum status st;
    while ((st = ask_members(m, id, members, started_ns, reterr)) == ST_BUSY &&
           loop_now_ns() - started_ns < wait_ns) {
        machine_sleep_ms(RETRY_MS);
    }
    return st == ST_EXISTS;
}

void clone_check(const struct machine *m)
{
    char id[PKI_ID_SIZE];
    scoped_buf members = {0};
    struct fault why;
    if (!m->is_member && !m->is_mount) {
        return;
    }
    machine_id(m->pki, id);
    /* If the list cannot be read, no member is asked. */
    (void)!file_read(m->pki, PKI_MEMBERS, &members, NULL);
    if (m->is_member) {
        ask_original(m, id, buf_text(&members));
    }
    if (clone_original_is_running(m, id, buf_text(&members), UNDECIDED_NS,
                                  &why)) {
        ctl_fail(CTL_ERROR, "%s", why.text);
    }
}
