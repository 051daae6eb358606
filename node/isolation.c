#include "node/isolation.h"

#include "lib/base/text.h"
#include "node/node_internal.h"

void node_explain_isolation(struct node *n, struct buf *to)
{
    const char *why = n->peers != NULL ? peers_tls_refusal(n->peers) : NULL;
    struct kv_status s;
    if (why == NULL) {
        return;
    }
    kv_status(node_kv(n), &s);
    if (s.leader != 0 || s.corrupt) {
        return;
    }
    buf_puts(to, "no leader, because TLS connections to other members fail: "
                 "check the members' clocks and certificates (");
    /* Replace unprintable bytes, because the text quotes another machine's
     * certificate. */
    for (; *why != '\0'; why++) {
        buf_append_byte(to, *why >= ' ' && *why <= '~' ? (uint8_t)*why : '?');
    }
    buf_puts(to, ")\n");
}
