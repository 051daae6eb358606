#include "cmd/share/cluster/departed.h"

#include "cmd/local/local_machine.h"
#include "lib/base/comma_list.h"
#include "lib/base/file.h"
#include "lib/base/text.h"
#include "lib/pki/survey.h"

#define REQUEST_MS 2000

/* Both lists have commas. The result is empty unless a member has responded. */
static void ask_members(const char *names, struct buf *ret)
{
    char id[PKI_ID_SIZE];
    scoped_buf members = {0}, request = {0};
    struct machine m;
    struct pki_survey s;
    machine_open(&m);
    if (file_read(m.pki, PKI_MEMBERS, &members, NULL) != ST_OK) {
        return;
    }
    machine_id(m.pki, id);
    fields_set(&request, "id", id);
    fields_set(&request, "names", names);
    pki_survey(buf_text(&members),
               &(struct pki_request){.dir = m.pki,
                                     .operation = "absent",
                                     .body = buf_bytes(&request),
                                     .timeout_ms = REQUEST_MS},
               &s);
    for (size_t i = 0; i < s.count && ret->size == 0; i++) {
        if (s.replies[i].status == ST_OK) {
            buf_puts(ret, fields_get(&s.replies[i].response, "names"));
        }
    }
    pki_survey_fini(&s);
}

bool departed_drop_records(const struct trial_attrs *attrs, struct buf *dropped)
{
    scoped_buf names = {0}, absent = {0};
    bool has_dropped = false;
    for (size_t i = 0; i < attrs->others_count; i++) {
        const char *name = attrs->others[i].machine;
        if (!comma_list_has(buf_text(dropped), name, strlen(name))) {
            buf_printf(&names, "%s%s", names.size > 0 ? "," : "", name);
        }
    }
    if (names.size > 0) {
        ask_members(buf_text(&names), &absent);
    }
    for (size_t i = 0; i < attrs->others_count; i++) {
        const char *name = attrs->others[i].machine;
        if (comma_list_has(buf_text(&absent), name, strlen(name)) &&
            trial_attrs_drop_record(attrs, i) == 0) {
            buf_printf(dropped, "%s%s", dropped->size > 0 ? "," : "", name);
            has_dropped = true;
        }
    }
    return has_dropped;
}
