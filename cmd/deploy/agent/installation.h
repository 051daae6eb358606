/* A service's files on this machine: the agent's state file (struct
 * local_record) and, with `install: link`, the symbolic link that replaces its
 * directory and the unpacked releases. README.md has the layout. */
#ifndef CMD_DEPLOY_AGENT_INSTALLATION_H
#define CMD_DEPLOY_AGENT_INSTALLATION_H

#include "admin/deploy/records.h"
#include "cmd/deploy/release.h"
#include "cmd/local/agent_settings.h"

/* Why the machine installs a release: to test it during a deployment, or to
 * catch up with the last successful deployment. */
enum cause { FOR_TRIAL, FOR_STABLE };

struct failure {
    /* The ID of an installation attempt that failed; "" if none. */
    char attempt[ATTEMPT_ID_SIZE];
    char error[REPORT_ERROR_SIZE];
};

/* The agent's state that persists across restarts, in the file STATE/record. */
struct local_record {
    char confirmed[RELEASE_ID_SIZE];
    /* The service may have loaded a release other than `confirmed`, the last
     * good one. */
    bool needs_reload;
    struct failure failures[FOR_STABLE + 1];
    char unhealthy[REPORT_HEALTH_SIZE]; /* as in the report */
    /* The agent has created `directory`, and has not confirmed a release yet.
     */
    bool is_new;
};

struct installation {
    const struct agent_settings *settings;
    /* The release that the service's directory shows. */
    char linked[RELEASE_ID_SIZE];
    /* The release to be installed was uploaded before `linked`. */
    bool next_is_older;
    struct local_record record;

    char original[PATH_MAX], spare[PATH_MAX], releases[PATH_MAX];
    char archives[PATH_MAX], saved[PATH_MAX], preview[PATH_MAX];
    char originals[PATH_MAX], history[PATH_MAX];
    char journal[NAME_MAX + 16]; /* its name, for journal.h */
    /* The setting `install` is "link", or the link is not yet converted. */
    bool has_link;
    bool is_file; /* the setting `directory` names a single file */
    int lock;
    int parent; /* the directory that holds the link; -1 if it is not open */
};

/* Locks the state directory and reads i->record. i->linked is "" if the
 * service's directory has not yet been replaced with a symbolic link to a
 * release. Returns ST_BUSY if an agent is running. Call installation_close()
 * even after a failure. */
enum status installation_open(struct installation *i,
                              const struct agent_settings *settings,
                              struct fault *reterr) MUST_USE;
void installation_close(struct installation *i);

/* Replaces the service's directory with a symbolic link, through which the
 * agent switches releases, unless that has been done already. With `install:
 * files`, it instead replaces such a link with a directory. */
enum status installation_take_over(struct installation *i,
                                   struct fault *reterr) MUST_USE;
/* Replaces the service's symbolic link with an ordinary directory that holds
 * the confirmed (last good) release, and deletes the agent's state
 * directory. */
enum status installation_dissolve(struct installation *i,
                                  struct fault *reterr) MUST_USE;

/* Returns the directory of a release, or of RELEASE_ORIGINAL. */
const char *installation_path(const struct installation *i, const char *release,
                              char ret[PATH_MAX]);
/* Writes `files` to the directory of `release`. First deletes all other
 * unpacked releases, except i->record.confirmed, i->linked and `keep`. */
enum status installation_unpack(struct installation *i, const char *release,
                                const struct release *files, const char *keep,
                                struct fault *reterr) MUST_USE;
/* Checks the symbolic link that stands for the service's directory. Fails if it
 * was replaced or its target was deleted. A link that is merely missing is
 * restored. */
enum status installation_verify(struct installation *i,
                                struct fault *reterr) MUST_USE;
/* While i->record.is_new, makes the path ready for a file or a directory. */
enum status installation_reshape(struct installation *i, bool is_file,
                                 struct fault *reterr) MUST_USE;
/* Preserves edits that were made on this machine to the confirmed (last good)
 * release. The service's symbolic link must point to that release's directory,
 * and `files` holds the release's unedited contents. If the directory differs
 * from `files`, it is copied, and the copy becomes the confirmed release under
 * a new ID. */
enum status installation_keep_changes(struct installation *i,
                                      const struct release *files,
                                      struct fault *reterr) MUST_USE;
/* Points the service's symbolic link to a release, atomically and durably.
 * Switching back to the previous release needs no free disk space. */
enum status installation_switch(struct installation *i, const char *release,
                                struct fault *reterr) MUST_USE;
/* Writes `record` durably to the state directory. It does not change
 * i->record. */
enum status installation_save(const struct installation *i,
                              const struct local_record *record,
                              struct fault *reterr) MUST_USE;

#endif
