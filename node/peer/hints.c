#include "node/peer/hints.h"

#include <stdio.h>

#include "lib/base/hmap.h"
#include "node/node_internal.h"

struct hint {
    uint64_t member;
    uint64_t recorded; /* a hash of the URLs that the hint corrects */
    char url[NODE_HINT_SIZE];
};

static struct hint *find(const struct node *n, uint64_t member)
{
    struct hint *all = (struct hint *)(void *)n->hints.data;
    for (size_t i = 0; i < n->hints.size / sizeof *all; i++) {
        if (all[i].member == member) {
            return &all[i];
        }
    }
    return NULL;
}

static uint64_t hash_urls(const struct membership_member *m)
{
    return hash_bytes(bytes_of(m->peer_urls), 0);
}

void node_set_hint(struct node *n, uint64_t member, const char *url)
{
    const struct membership_member *m =
        membership_find(replica_membership(n->replica), member);
    if (m == NULL || n->broken || strlen(url) >= NODE_HINT_SIZE) {
        return;
    }
    struct hint hint = {.member = member, .recorded = hash_urls(m)};
    (void)snprintf(hint.url, sizeof hint.url, "%s", url);
    struct hint *old = find(n, member);
    if (old != NULL) {
        *old = hint;
    } else {
        buf_append(&n->hints,
                   (struct bytes){(const uint8_t *)&hint, sizeof hint});
    }
    node_link_members(n);
}

const char *node_hint(const struct node *n, uint64_t member)
{
    const struct membership_member *m =
        membership_find(replica_membership(n->replica), member);
    const struct hint *hint = find(n, member);
    return m != NULL && hint != NULL && hint->recorded == hash_urls(m) &&
                   strcmp(hint->url, m->peer_urls) != 0
               ? hint->url
               : NULL;
}

void node_expire_hints(struct node *n)
{
    struct hint *all = (struct hint *)(void *)n->hints.data;
    size_t kept = 0;
    for (size_t i = 0; i < n->hints.size / sizeof *all; i++) {
        if (node_hint(n, all[i].member) != NULL) {
            all[kept++] = all[i];
        }
    }
    n->hints.size = kept * sizeof *all;
}

bool node_reaches(struct node *n, uint64_t member)
{
    return member == n->member_id || node_connected_ms(n, member) >= 0;
}
