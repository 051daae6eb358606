/* The mount-only machines that have recently called any member, and from which
 * sites (lib/pki/copy.h). Members exchange these sightings, because a machine
 * sends its pulses to one member and its renewals to another. A sighting may
 * arrive very late, so it is never evidence of a copy (admin-E17).
 *
 * Any thread may call these functions. */
#ifndef ADMIN_ENROLL_SIGHTINGS_H
#define ADMIN_ENROLL_SIGHTINGS_H

#include "admin/status/pulse.h"

/* A site counts as stopped once its periodic call is this late. */
#define SIGHTINGS_LATE_S 5
/* The uptime of a command other than `mount`. */
#define SIGHTINGS_NO_MOUNT (-1)

/* Whether another site with the caller's ID may be running, and whether its
 * mount has started before the caller's. */
enum rival { RIVAL_NONE, RIVAL_NEWER, RIVAL_OLDER };

struct sightings *sightings_new(void);
void sightings_free(struct sightings *s); /* accepts NULL */

/* Records a call to this member. It uses the site, uptime and version. */
enum rival sightings_note(struct sightings *s, const char *id,
                          const struct pulse *p, int64_t now_ns);
/* Forgets the machines that have stopped. It visits all machines. */
void sightings_expire(struct sightings *s, int64_t now_ns);
/* Returns the number of running machines. */
size_t sightings_count(struct sightings *s);
/* Returns the time between a machine's periodic calls. */
int64_t sightings_interval_s(struct sightings *s);

/* Appends a message for the other members: one record for each machine with
 * news since the last call. News that exceeds a size limit waits. */
void sightings_take_news(struct sightings *s, int64_t now_ns, struct buf *to);

struct sightings_message {
    struct bytes news;
    bool is_forwarded; /* it becomes news of this member */
    void (*on_version)(void *arg, const char *id, const char *version);
    void *arg;
};
/* Adds another member's news, up to the first malformed record. */
void sightings_merge(struct sightings *s, const struct sightings_message *m,
                     int64_t now_ns);

#endif
