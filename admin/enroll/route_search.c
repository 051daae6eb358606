#include "admin/enroll/route_search.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "lib/base/comma_list.h"
#include "lib/base/file.h"
#include "lib/base/must.h"
#include "lib/base/text.h"
#include "lib/base/time_units.h"
#include "lib/net/routes.h"
#include "lib/pki/copy.h"
#include "lib/pki/fields.h"
#include "lib/pki/files.h"
#include "lib/pki/request.h"
#include "lib/pki/survey.h"

/* The longest time between a member's searches. */
#define INTERVAL_NS (30 * SECOND_NS)

static bool has(const char *list, const char *address)
{
    return comma_list_has(list, address, strlen(address));
}

bool route_write_private(const char *advertise_peer_urls,
                         const char *listen_peer_urls,
                         const char *listen_client_urls, struct buf *to)
{
    scoped_buf advertised = {0}, actual = {0}, client_url = {0};
    struct peer_addresses urls;
    union peer_socket_address at;
    struct fault unused;
    if (!pki_write_enrollment(advertise_peer_urls, &advertised) ||
        !pki_write_enrollment(listen_peer_urls, &actual) ||
        strcmp(buf_text(&advertised), buf_text(&actual)) == 0 ||
        peer_addresses_parse(listen_peer_urls, &urls, &unused) != ST_OK ||
        !peer_address_is_numeric(&urls.list[0], &at) ||
        peer_address_is_any(&at)) {
        return false;
    }
    buf_puts(&client_url, "https://");
    pki_write_address(urls.list[0].host, peer_address_port(&at) - 1,
                      &client_url);
    if (!has(listen_client_urls, buf_text(&client_url))) {
        return false;
    }
    buf_append(to, buf_bytes(&actual));
    return true;
}

/* --- the files --- */

static enum status store(const char *dir, const char *name, const char *text,
                         struct fault *reterr)
{
    return text[0] != '\0' ? file_write(dir, name, 0644, bytes_of(text), reterr)
           : file_exists(dir, name) ? file_delete(dir, name, reterr)
                                    : ST_OK;
}

/* Returns "" for a file that cannot be read. */
static char *load(const char *dir, const char *name, struct buf *ret)
{
    if (file_read(dir, name, ret, NULL) != ST_OK) {
        buf_clear(ret);
    }
    (void)buf_text(ret);
    return (char *)ret->data;
}

enum status route_store_private(const char *dir, const char *list,
                                struct fault *reterr)
{
    return store(dir, PKI_PRIVATE, list, reterr);
}

enum status route_set(const char *dir, const char *advertised,
                      const char *actual, struct fault *reterr)
{
    scoped_buf old = {0}, text = {0};
    char *rest = load(dir, ROUTES_FILE, &old);
    if (strcmp(advertised, actual) != 0) {
        buf_printf(&text, "%s %s\n", advertised, actual);
    }
    for (const char *from, *to; routes_next(&rest, &from, &to);) {
        if (strcmp(from, advertised) != 0) {
            buf_printf(&text, "%s %s\n", from, to);
        }
    }
    return store(dir, ROUTES_FILE, buf_text(&text), reterr);
}

/* --- searching --- */

/* Returns the address that the responding member advertises. */
static const char *advertised_in(const struct pki_reply *r)
{
    const char *stated = fields_get(&r->response, "address");
    return stated[0] != '\0' ? stated : r->address;
}

/* The private address is the shortest way. An address that a user once gave is
 * used only while the member's own two fail. */
static int rank_of(const struct pki_reply *r)
{
    return fields_has(&r->response, PKI_PRIVATE, r->address) ? 3
           : strcmp(advertised_in(r), r->address) == 0       ? 2
                                                             : 1;
}

/* Returns the best response of the member that advertises `address`, or NULL.
 * Separate networks may have the same private addresses, so the response alone
 * says which member it is from. */
static const struct pki_reply *best_reply(const struct pki_survey *s,
                                          const char *address)
{
    const struct pki_reply *best = NULL;
    for (const struct pki_reply *r = s->replies; r < s->replies + s->count;
         r++) {
        if (r->status == ST_OK && strcmp(advertised_in(r), address) == 0 &&
            (best == NULL || rank_of(r) > rank_of(best))) {
            best = r;
        }
    }
    return best;
}

static bool has_all(const char *list, const char *addresses)
{
    size_t size;
    bool all = true;
    for (const char *a; (a = comma_list_next(&addresses, &size)) != NULL;) {
        all &= comma_list_has(list, a, size);
    }
    return all;
}

/* A member that does not respond keeps its route: it may be restarting. */
static void keep_routes(const char *dir, const struct pki_survey *s,
                        const char *members, const char *more, struct buf *to)
{
    scoped_buf file = {0};
    char *rest = load(dir, ROUTES_FILE, &file);
    for (const char *from, *via; routes_next(&rest, &from, &via);) {
        if (best_reply(s, from) == NULL &&
            (has(members, from) || has(more, via))) {
            buf_printf(to, "%s %s\n", from, via);
        }
    }
}

bool route_search(const char *dir, const char *more)
{
    scoped_buf list = {0}, file = {0}, candidates = {0}, text = {0},
               found = {0};
    struct pki_survey s;
    struct fault unused;
    const char *members = load(dir, PKI_MEMBERS, &list);
    buf_printf(&candidates, "%s,%s,%s", members, more,
               load(dir, PKI_PRIVATE, &file));
    char *rest = load(dir, ROUTES_FILE, &file);
    for (const char *from, *via; routes_next(&rest, &from, &via);) {
        buf_printf(&candidates, ",%s,%s", from, via);
    }
    if (file.size == 0 && has_all(members, buf_text(&candidates))) {
        return true;
    }
    pki_survey(buf_text(&candidates),
               &(struct pki_request){.dir = dir,
                                     .operation = "site",
                                     .is_direct = true,
                                     .timeout_ms = PKI_SITE_MS},
               &s);
    for (const struct pki_reply *r = s.replies; r < s.replies + s.count; r++) {
        const char *advertised = advertised_in(r);
        if (best_reply(&s, advertised) != r) {
            continue;
        }
        buf_printf(&found, "%s,", advertised);
        if (strcmp(advertised, r->address) != 0) {
            buf_printf(&text, "%s %s\n", advertised, r->address);
        }
    }
    keep_routes(dir, &s, members, more, &text);
    pki_survey_fini(&s);
    return store(dir, ROUTES_FILE, buf_text(&text), &unused) == ST_OK &&
           has_all(buf_text(&found), members);
}

/* --- a member's searches --- */

struct route_searcher {
    const char *dir;
    char *own;
    struct buf suggested; /* for the next search; each ends with a comma */
    struct buf more;      /* the running search's further addresses */
    pthread_t thread;
    bool has_thread, is_hurried;
    atomic_bool has_ended;
    bool is_complete; /* the thread's result */
    int64_t due_ns;
    int64_t complete_ns; /* when a search was last complete, or was hurried */
};

struct route_searcher *route_searcher_new(const char *dir, const char *own)
{
    struct route_searcher *s = xcalloc(1, sizeof *s);
    s->dir = dir;
    s->own = strdup(own);
    s->is_hurried = true;
    return s;
}

static void *search(void *arg)
{
    struct route_searcher *s = arg;
    s->is_complete = route_search(s->dir, buf_text(&s->more));
    s->has_ended = true;
    return NULL;
}

void route_searcher_hurry(struct route_searcher *s)
{
    s->is_hurried = true;
}

void route_searcher_suggest(struct route_searcher *s, const char *address)
{
    if (address[0] != '\0' && !has(buf_text(&s->suggested), address)) {
        buf_printf(&s->suggested, "%s,", address);
        s->is_hurried = true;
    }
}

void route_searcher_tick(struct route_searcher *s)
{
    const int64_t now_ns = loop_now_ns();
    if (s->has_thread && s->has_ended) {
        must(pthread_join(s->thread, NULL) == 0);
        s->has_thread = false;
        s->complete_ns = s->is_complete ? now_ns : s->complete_ns;
        const int64_t backoff_ns = (now_ns - s->complete_ns) / 10;
        const bool retries_soon = !s->is_complete && backoff_ns < INTERVAL_NS;
        s->due_ns = now_ns + (retries_soon ? backoff_ns : INTERVAL_NS);
    }
    if (s->has_thread || (!s->is_hurried && now_ns < s->due_ns)) {
        return;
    }
    s->complete_ns = s->is_hurried ? now_ns : s->complete_ns;
    s->is_hurried = false;
    s->has_ended = false;
    s->due_ns = now_ns + INTERVAL_NS;
    buf_clear(&s->more);
    buf_printf(&s->more, "%s%s", buf_text(&s->suggested), s->own);
    buf_clear(&s->suggested);
    if (s->more.size > 0 || file_exists(s->dir, PKI_PRIVATE) ||
        file_exists(s->dir, ROUTES_FILE)) {
        s->has_thread = pthread_create(&s->thread, NULL, search, s) == 0;
    }
}

void route_searcher_free(struct route_searcher *s)
{
    if (s->has_thread) {
        must(pthread_join(s->thread, NULL) == 0);
    }
    buf_fini(&s->suggested);
    buf_fini(&s->more);
    free(s->own);
    free(s);
}
