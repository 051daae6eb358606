/* The agent's connection to the cluster. In the background, it keeps a current
 * copy of the keys `stable` and `trial`, and writes the machine's report. On
 * request it also runs probes, which read those keys over a new connection.
 * Each change wakes service_wait(). */
#ifndef CMD_DEPLOY_AGENT_AGENT_CONTACT_H
#define CMD_DEPLOY_AGENT_AGENT_CONTACT_H

#include "admin/deploy/records.h"
#include "cmd/deploy/ports.h"
#include "cmd/service/service.h"
#include "lib/base/backoff.h"

/* The keys `stable` and `trial` at one revision. A key that cannot be parsed
 * counts as absent. */
struct orders {
    int64_t revision;             /* 0 until the keys have been read */
    char stable[RELEASE_ID_SIZE]; /* a release ID; "" if the key is absent */
    /* The ID under which the agent records its attempt to install the release
     * in `stable`. It changes with each write of that key. */
    char stable_attempt[ATTEMPT_ID_SIZE];
    /* The contents of the key `trial`, zeroed if it is absent. Its lists are
     * always empty; see is_named. */
    struct trial trial;
    /* The key `trial` lists this machine among those that must run the
     * release. */
    bool is_named;
};

struct contact {
    struct service service;
    struct orders orders;
    /* When the last successful read over a new connection began
     * (contact_probe()). */
    int64_t reached_ns;
    /* As a witness, this machine tests the ports that the key `trial` lists.
     * `tested` is the step of that test, or 0. */
    struct port_test ports;
    uint64_t tested;

    /* The fields below are private to agent_contact.c. */
    const char *machine;
    struct arena arena;
    struct kv_op reads[2];
    struct kv_txn read, probe, write;
    struct kv_watch watch;
    struct loop_timer *retry_timer, *probe_timer;
    struct backoff backoff;
    struct client *probe_client;
    int64_t probe_ns;
    bool is_reading, is_stale, is_watching, has_gap, is_closing;
    struct bytes report_key;
    struct kv_compare is_stored;
    struct kv_op put;
    struct buf report, sent;
    bool is_writing, is_unsent;
    bool is_outage_logged;
    /* The status of the last read [0] and write [1], so that a repeated error
     * is logged once. */
    enum status logged[2];
};

void contact_open(struct contact *c, const struct args *a, const char *machine);
void contact_close(struct contact *c);

/* Writes the report to the store in the background, and retries until that
 * succeeds. */
void contact_report(struct contact *c, const struct report *report);
bool contact_has_reported(const struct contact *c);
/* Returns the error of a read or write that is being retried, or "". */
const char *contact_error(const struct contact *c);

/* Tests that the cluster is reachable, by reading over a new connection: once
 * now, and then every few seconds. */
void contact_probe(struct contact *c);
void contact_stop_probing(struct contact *c);

#endif
