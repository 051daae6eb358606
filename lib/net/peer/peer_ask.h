/* One question to a member, before this process is one: over the peer port, on
 * a connection of its own, blocking.
 *
 * What is asked and answered is the owners' (peer_hub_callbacks.on_query). */
#ifndef LIB_NET_PEER_PEER_ASK_H
#define LIB_NET_PEER_PEER_ASK_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"
#include "lib/net/tls/tls.h"

#define PEER_INFO_SIZE_MAX ((size_t)1 << 20) /* an answer */

/* `addresses` is "host:port,https://host:port,…", tried in turn, each for
 * timeout_ms at most (looking a name up apart).  tls: what this side shows and
 * demands; NULL: none; several threads may share it.  Appends the answer to
 * *ret.
 *
 *   ST_INVALID  not such addresses, or the answer is none
 *   ST_DENIED   a TLS server runs there, but one side refuses the other
 *   others      nobody answered: what the last attempt met             */
enum status peer_ask(const char *addresses, struct bytes question,
                     int64_t timeout_ms, struct tls *tls, struct buf *ret,
                     struct fault *reterr) MUST_USE;

#endif
