#include "node/replica/members/member_label.h"

#include <inttypes.h>
#include <stdio.h>

#define NAME_SHOWN_MAX 64

struct member_label member_label(uint64_t id, struct bytes name)
{
    struct member_label label;
    const struct bytes shown = membership_cut_name(name, NAME_SHOWN_MAX);
    if (shown.size == 0) {
        (void)snprintf(label.text, sizeof label.text, "%" PRIx64, id);
    } else {
        (void)snprintf(label.text, sizeof label.text, "%" PRIx64 " (%.*s)", id,
                       (int)shown.size, (const char *)shown.data);
    }
    return label;
}

struct member_label member_label_in(const struct membership *m, uint64_t id)
{
    const struct membership_member *member = membership_find(m, id);
    return member_label(id, bytes_of(member != NULL ? member->name : ""));
}
