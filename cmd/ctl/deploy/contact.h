/* The agent's contact with the cluster. In the background, it keeps a current
 * copy of `stable` and `trial`, delivers the machine's report, and on request
 * tests whether new connections succeed. Each change wakes service_wait().
 */
#ifndef CMD_CTL_DEPLOY_CONTACT_H
#define CMD_CTL_DEPLOY_CONTACT_H

#include "cmd/ctl/deploy/records.h"
#include "cmd/ctl/deploy/service.h"

/* The two keys at one revision. A key that is damaged counts as absent. */
struct orders {
    int64_t revision;             /* 0 until they have been read */
    char stable[RELEASE_ID_SIZE]; /* "" if it is absent */
    /* Differs for each write of `stable`, and serves as its attempt ID. */
    char stable_attempt[ATTEMPT_ID_SIZE];
    struct trial trial; /* zeroed if it is absent; has no `machines` */
    bool is_named;      /* the trial names this machine */
};

struct contact {
    struct service service;
    struct orders orders;
    int64_t reached_ns; /* when the last successful probe began */

    /* Private. */
    const char *machine, *cacert;
    struct arena arena;
    struct kv_op reads[2];
    struct kv_txn read, probe, write;
    struct kv_watch watch;
    struct loop_timer *retry_timer, *probe_timer;
    struct client *probe_client;
    int64_t probe_ns;
    bool is_reading, is_stale, is_watching, has_gap, is_closing;
    struct bytes report_key;
    struct kv_compare is_stored;
    struct kv_op put;
    struct buf report, sent;
    bool is_writing, is_unsent;
    bool is_outage_logged;
    enum status logged[2]; /* the last results of reading and writing */
};

void contact_open(struct contact *c, const struct args *a, const char *machine);
void contact_close(struct contact *c);

/* Makes the store hold this report, retrying as long as necessary. */
void contact_report(struct contact *c, const struct report *report);
bool contact_has_reported(const struct contact *c);

/* Starts a probe now, and another every few seconds. */
void contact_probe(struct contact *c);
void contact_stop_probing(struct contact *c);

#endif
