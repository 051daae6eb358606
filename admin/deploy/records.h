/* The text of the keys `stable`, `trial` and `machines/NAME`. The last two are
 * lines of the form "name: value", and unknown lines are ignored. The parsers
 * accept any bytes, and return only validated IDs and printable ASCII. */
#ifndef ADMIN_DEPLOY_RECORDS_H
#define ADMIN_DEPLOY_RECORDS_H

#include "lib/base/buf.h"
#include "lib/base/must.h"

/* These sizes of strings include the terminating NUL. */
#define RELEASE_ID_SIZE      65 /* SHA-256 in hex */
#define ATTEMPT_ID_SIZE      17
#define REPORT_ERROR_SIZE    512
#define REPORT_PLAN_SIZE     1900
#define REPORT_DRIFT_SIZE    256
#define REPORT_PORTS_SIZE    320
#define REPORT_HEALTH_SIZE   384
#define RELEASE_MESSAGE_SIZE 201
#define REPORT_SIZE_MAX      4096
#define TRIAL_PORTS_MAX      256 /* the most ports that one step tests */
/* The release ID that stands for the directory's contents before the first
 * deployment. */
#define RELEASE_ORIGINAL "original"

/* The numbers of a deployment's first two steps. In each later step, either
 * more machines switch to the new release, or the machines that already run it
 * report their health again. */
enum { STEP_UPLOAD, STEP_CHECK };

struct trial {
    char attempt[ATTEMPT_ID_SIZE], release[RELEASE_ID_SIZE];
    uint64_t step;
    /* The machines' names, each preceded by a space; borrowed. */
    struct bytes machines;
    /* The machines in `witnesses` test the `ports` in this step; likewise. */
    struct bytes witnesses, ports;
    bool replaces_keys; /* the flag --replace-keys */
    bool opens_private; /* the flag --open-private */
};

enum report_state {
    REPORT_IDLE,
    REPORT_CHECKING,
    REPORT_CHECKED,
    REPORT_RUNNING, /* the machine runs a release that is not confirmed yet */
    REPORT_FAILED,  /* the machine rejected a release, and rolled back */
    REPORT_MALFORMED
};

struct report {
    enum report_state state;
    char release[RELEASE_ID_SIZE]; /* the release that the machine runs now */
    /* The release that a rollback would restore. */
    char confirmed[RELEASE_ID_SIZE];
    char attempt[ATTEMPT_ID_SIZE]; /* the deployment attempt's ID, or "" */
    /* The number of the latest deployment step during which the machine passed
     * its health check and could connect to the cluster. */
    uint64_t step;
    char error[REPORT_ERROR_SIZE];

    char install[8];               /* "files" or "link" */
    char drift[REPORT_DRIFT_SIZE]; /* the files that were changed by hand */
    char unhealthy[REPORT_HEALTH_SIZE]; /* why the service is unhealthy */
    bool is_recovering; /* after a rollback, its health is not yet known */
    /* Only in the state REPORT_CHECKED: what the release will change, and the
     * ports that must keep answering. */
    char plan[REPORT_PLAN_SIZE], ports[REPORT_PORTS_SIZE];
    bool is_member;
    /* A witness's results for trial.ports in the step `tested`. */
    uint64_t tested;
    char answers[TRIAL_PORTS_MAX + 1];
};

/* Whether the name can be that of a service or a machine. */
bool record_is_name(const char *name);
/* Returns the value in the first line "name: value", or BYTES_NONE. */
struct bytes record_field(struct bytes text, const char *name);
/* Copies an ID of exactly size - 1 lowercase hexadecimal digits. Returns false
 * if the text is anything else. */
bool record_id(struct bytes text, char *ret, size_t size);
/* Like record_id() for a release, but also accepts RELEASE_ORIGINAL. */
bool record_release(struct bytes text, char ret[RELEASE_ID_SIZE]);
/* Copies as much as fits, with '?' for each byte that is not printable. */
void record_printable(struct bytes text, char *ret, size_t size);

/* Removes the first word from a list that spaces separate, and returns it. The
 * word is empty at the end of the list. */
struct bytes record_word(struct bytes *list);
bool record_has_word(struct bytes list, const char *word);
/* Copies the start of a message's first line. Unlike the other parsers, it
 * keeps valid UTF-8, except for control characters. */
void record_message(struct bytes text, char ret[RELEASE_MESSAGE_SIZE]);

bool stable_parse(struct bytes text, char ret[RELEASE_ID_SIZE]) MUST_USE;

bool trial_parse(struct bytes text, struct trial *ret) MUST_USE;
void trial_write(const struct trial *t, struct buf *to);

/* If the text is not a valid report, *ret gets REPORT_MALFORMED and empty
 * fields. */
void report_parse(struct bytes text, struct report *ret);
void report_write(const struct report *r, struct buf *to);
const char *report_state_name(enum report_state state);

#endif
