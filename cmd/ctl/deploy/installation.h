/* A service's files on this machine: its link, the unpacked releases and the
 * agent's record. README.md has the layout. */
#ifndef CMD_CTL_DEPLOY_INSTALLATION_H
#define CMD_CTL_DEPLOY_INSTALLATION_H

#include "cmd/ctl/deploy/records.h"
#include "cmd/ctl/deploy/release.h"
#include "cmd/ctl/deploy/settings.h"

/* Why the machine tries a release. */
enum cause { FOR_TRIAL, FOR_STABLE };

struct failure {
    char attempt[ATTEMPT_ID_SIZE]; /* not to be tried again; "" if none */
    char error[REPORT_ERROR_SIZE];
};

/* What the agent remembers across restarts. */
struct local_record {
    char confirmed[RELEASE_ID_SIZE];
    bool needs_reload; /* the service may have read another release */
    struct failure failures[FOR_STABLE + 1];
};

struct installation {
    const struct agent_settings *settings;
    char linked[RELEASE_ID_SIZE]; /* what the directory points to */
    struct local_record record;

    char original[PATH_MAX], spare[PATH_MAX], releases[PATH_MAX];
    int lock;
};

/* Locks the state directory and reads the record. `linked` is "" unless the
 * directory is the agent's link. ST_BUSY: an agent is running. Call
 * installation_close() even after a failure. */
enum status installation_open(struct installation *i,
                              const struct agent_settings *settings,
                              struct fault *reterr) MUST_USE;
void installation_close(struct installation *i);

/* Turns the directory into the agent's link, unless it is that already. */
enum status installation_take_over(struct installation *i,
                                   struct fault *reterr) MUST_USE;
/* Turns the link into an ordinary directory with the confirmed release, and
 * deletes the state. */
enum status installation_dissolve(struct installation *i,
                                  struct fault *reterr) MUST_USE;

/* Returns the directory of a release, or of RELEASE_ORIGINAL. */
const char *installation_path(const struct installation *i, const char *release,
                              char ret[PATH_MAX]);
/* Deletes all unpacked releases but the confirmed one, the linked one and
 * `keep`, and writes this one. */
enum status installation_unpack(struct installation *i, const char *release,
                                const struct release *files, const char *keep,
                                struct fault *reterr) MUST_USE;
/* Points the directory to a release, atomically and durably. Going back to the
 * previous one needs no free space. */
enum status installation_switch(struct installation *i, const char *release,
                                struct fault *reterr) MUST_USE;
/* Writes a record durably. It does not change i->record. */
enum status installation_save(const struct installation *i,
                              const struct local_record *record,
                              struct fault *reterr) MUST_USE;

#endif
