/* The text of the keys `stable`, `trial` and `machines/NAME`. The last two are
 * lines of the form "name: value", and unknown lines are ignored. The parsers
 * accept any bytes, and return only validated IDs and printable ASCII. */
#ifndef CMD_DEPLOY_RECORDS_H
#define CMD_DEPLOY_RECORDS_H

#include "lib/base/buf.h"
#include "lib/base/must.h"

/* These sizes of strings include the terminating NUL. */
#define RELEASE_ID_SIZE   65 /* SHA-256 in hex */
#define ATTEMPT_ID_SIZE   17
#define REPORT_ERROR_SIZE 512
#define REPORT_SIZE_MAX   4096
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

bool stable_parse(struct bytes text, char ret[RELEASE_ID_SIZE]) MUST_USE;

bool trial_parse(struct bytes text, struct trial *ret) MUST_USE;
void trial_write(const struct trial *t, struct buf *to);
bool trial_names(const struct trial *t, const char *machine);

/* If the text is not a valid report, *ret gets REPORT_MALFORMED and empty
 * fields. */
void report_parse(struct bytes text, struct report *ret);
void report_write(const struct report *r, struct buf *to);
const char *report_state_name(enum report_state state);

#endif
