/* A message is a sequence of records, in the encoding of lib/base/codec.h:
 *
 *   record   sized ID, sized version, site, site
 *   site     varint hash (0: none), svarint uptime in ms, varint ms left */

#include "admin/enroll/sightings.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/codec.h"
#include "lib/base/list.h"
#include "lib/base/omap.h"
#include "lib/base/time_units.h"
#include "lib/pki/token.h"

/* The interval is chosen so that all mounts together make CALLS_PER_S calls per
 * second, but is kept between INTERVAL_S_MIN and INTERVAL_S_MAX. */
#define CALLS_PER_S    10
#define INTERVAL_S_MIN 3
#define INTERVAL_S_MAX 30

#define LEFT_MS_MAX   ((INTERVAL_S_MAX + SIGHTINGS_LATE_S) * UINT64_C(1000))
#define UPTIME_MS_MAX (INT64_C(100) * 365 * 86400 * 1000)
#define NEVER_NS      INT64_MAX
/* A message shares Raft's connection. This is about 1,500 records. */
#define NEWS_SIZE_MAX 65536

struct site {
    uint64_t hash;
    int64_t
        started_ns;   /* of its mount; NEVER_NS if only commands have called */
    int64_t until_ns; /* it counts as running until then */
    bool is_news;
};

struct sighting {
    struct omap_node node; /* the key is `id` */
    struct list news_link;
    char id[PKI_ID_SIZE], version[PULSE_VERSION_SIZE];
    struct site sites[2];
};

struct sightings {
    pthread_mutex_t lock; /* protects the fields below */
    struct omap machines;
    struct list news;
};

struct sightings *sightings_new(void)
{
    struct sightings *s = xcalloc(1, sizeof *s);
    must(pthread_mutex_init(&s->lock, NULL) == 0);
    list_init(&s->news);
    return s;
}

void sightings_free(struct sightings *s)
{
    if (s != NULL) {
        sightings_expire(s, NEVER_NS);
        must(pthread_mutex_destroy(&s->lock) == 0);
        free(s);
    }
}

void sightings_expire(struct sightings *s, int64_t now_ns)
{
    must(pthread_mutex_lock(&s->lock) == 0);
    for (struct omap_node *n = omap_first(&s->machines); n != NULL;) {
        struct sighting *m = container_of(n, struct sighting, node);
        n = omap_next(n);
        if (m->sites[0].until_ns <= now_ns && m->sites[1].until_ns <= now_ns) {
            omap_remove(&s->machines, &m->node);
            list_remove(&m->news_link);
            free(m);
        }
    }
    must(pthread_mutex_unlock(&s->lock) == 0);
}

size_t sightings_count(struct sightings *s)
{
    must(pthread_mutex_lock(&s->lock) == 0);
    const size_t count = s->machines.count;
    must(pthread_mutex_unlock(&s->lock) == 0);
    return count;
}

int64_t sightings_interval_s(struct sightings *s)
{
    const int64_t interval_s = (int64_t)sightings_count(s) / CALLS_PER_S;
    return interval_s < INTERVAL_S_MIN   ? INTERVAL_S_MIN
           : interval_s > INTERVAL_S_MAX ? INTERVAL_S_MAX
                                         : interval_s;
}

static struct sighting *find_or_add(struct sightings *s, const char *id)
{
    struct omap_node *n = omap_find(&s->machines, bytes_of(id));
    if (n != NULL) {
        return container_of(n, struct sighting, node);
    }
    struct sighting *m = xcalloc(1, sizeof *m);
    (void)snprintf(m->id, sizeof m->id, "%s", id);
    m->node.key = bytes_of(m->id);
    list_init(&m->news_link);
    must(omap_insert(&s->machines, &m->node) == NULL);
    return m;
}

static int64_t start_of(int64_t uptime_ms, int64_t now_ns)
{
    const int64_t ms = uptime_ms < UPTIME_MS_MAX ? uptime_ms : UPTIME_MS_MAX;
    return uptime_ms < 0 ? NEVER_NS : now_ns - ms * 1000000;
}

/* A third site replaces the newer of two, so that the original stays. */
static size_t place_of(const struct site sites[2], uint64_t hash,
                       int64_t now_ns)
{
    if (sites[0].hash == hash || sites[1].hash == hash) {
        return sites[0].hash != hash;
    }
    if (sites[0].until_ns <= now_ns || sites[1].until_ns <= now_ns) {
        return sites[0].until_ns > now_ns;
    }
    return sites[1].started_ns > sites[0].started_ns;
}

static enum rival add_site(struct sightings *s, struct sighting *m,
                           struct site seen, int64_t now_ns)
{
    const size_t at = place_of(m->sites, seen.hash, now_ns);
    const struct site *old = &m->sites[at], *other = &m->sites[1 - at];
    if (old->hash == seen.hash && old->until_ns > now_ns) {
        seen.is_news |= old->is_news;
        if (old->started_ns < seen.started_ns) {
            seen.started_ns = old->started_ns;
        }
        if (old->until_ns > seen.until_ns) {
            seen.until_ns = old->until_ns;
        }
    }
    m->sites[at] = seen;
    if (seen.is_news && list_is_empty(&m->news_link)) {
        list_push(&s->news, &m->news_link);
    }
    return other->until_ns <= now_ns             ? RIVAL_NONE
           : other->started_ns < seen.started_ns ? RIVAL_OLDER
                                                 : RIVAL_NEWER;
}

enum rival sightings_note(struct sightings *s, const char *id,
                          const struct pulse *p, int64_t now_ns)
{
    const int64_t left_s = sightings_interval_s(s) + SIGHTINGS_LATE_S;
    const struct site seen = {.hash = p->site,
                              .started_ns = start_of(p->uptime_ms, now_ns),
                              .until_ns = now_ns + left_s * SECOND_NS,
                              .is_news = true};
    must(pthread_mutex_lock(&s->lock) == 0);
    struct sighting *m = find_or_add(s, id);
    if (p->version[0] != '\0') {
        memcpy(m->version, p->version, sizeof m->version);
    }
    const enum rival rival = add_site(s, m, seen, now_ns);
    must(pthread_mutex_unlock(&s->lock) == 0);
    return rival;
}

static void write_site(const struct site *site, int64_t now_ns, struct buf *to)
{
    const bool is_sent = site->is_news && site->until_ns > now_ns;
    write_varint(to, is_sent ? site->hash : 0);
    if (is_sent) {
        write_svarint(to, site->started_ns == NEVER_NS
                              ? SIGHTINGS_NO_MOUNT
                              : (now_ns - site->started_ns) / 1000000);
        write_varint(to, (uint64_t)(site->until_ns - now_ns) / 1000000);
    }
}

void sightings_take_news(struct sightings *s, int64_t now_ns, struct buf *to)
{
    struct list *link;
    must(pthread_mutex_lock(&s->lock) == 0);
    while (to->size < NEWS_SIZE_MAX && (link = list_pop(&s->news)) != NULL) {
        struct sighting *m = container_of(link, struct sighting, news_link);
        write_sized(to, bytes_of(m->id));
        write_sized(to, bytes_of(m->version));
        for (size_t i = 0; i < count_of(m->sites); i++) {
            write_site(&m->sites[i], now_ns, to);
            m->sites[i].is_news = false;
        }
    }
    must(pthread_mutex_unlock(&s->lock) == 0);
}

static struct site read_site(struct reader *in, int64_t now_ns)
{
    struct site site = {.hash = read_varint(in)};
    if (site.hash != 0) {
        site.started_ns = start_of(read_svarint(in), now_ns);
        const uint64_t ms = read_varint(in);
        site.until_ns =
            now_ns + (int64_t)(ms < LEFT_MS_MAX ? ms : LEFT_MS_MAX) * 1000000;
    }
    return site;
}

static bool merge_record(struct sightings *s, struct reader *in,
                         const struct sightings_message *message,
                         int64_t now_ns)
{
    char id[PKI_ID_SIZE], version[PULSE_VERSION_SIZE];
    struct site sites[2];
    const struct bytes id_bytes = read_sized(in);
    pulse_copy_version(read_sized(in), version);
    for (size_t i = 0; i < count_of(sites); i++) {
        sites[i] = read_site(in, now_ns);
        sites[i].is_news = message->is_forwarded;
    }
    if (!reader_ok(in) || id_bytes.size != sizeof id - 1) {
        return false;
    }
    memcpy(id, id_bytes.data, id_bytes.size);
    id[id_bytes.size] = '\0';
    if (!pki_is_id(id)) {
        return false;
    }
    must(pthread_mutex_lock(&s->lock) == 0);
    struct sighting *m = find_or_add(s, id);
    for (size_t i = 0; i < count_of(sites); i++) {
        if (sites[i].hash != 0) {
            (void)add_site(s, m, sites[i], now_ns);
        }
    }
    if (version[0] != '\0') {
        memcpy(m->version, version, sizeof m->version);
        message->on_version(message->arg, id, version);
    }
    must(pthread_mutex_unlock(&s->lock) == 0);
    return true;
}

void sightings_merge(struct sightings *s, const struct sightings_message *m,
                     int64_t now_ns)
{
    struct reader in = reader_of(m->news);
    while (merge_record(s, &in, m, now_ns)) {
    }
}
