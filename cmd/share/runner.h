/* A running share: its files, its claim on the trial, and the state that it
 * publishes. Everything runs in one thread, with blocking calls on the mount.
 * A share that is stuck in such a call therefore loses its claim. */
#ifndef CMD_SHARE_RUNNER_H
#define CMD_SHARE_RUNNER_H

#include "cmd/share/settings.h"
#include "cmd/share/verdict.h"
#include "cmd/share/watcher.h"
#include "lib/base/time_units.h"

#define BEAT_NS (3 * SECOND_NS) /* how often a claim shows that it is alive */

struct runner {
    struct share_settings settings; /* with the resolved directory */
    const char *run_dir;
    struct buf state, details; /* see state.h */

    struct inventory files;
    struct watcher watcher;
    struct inventory_summary summary;
    /* What the service needs although no file has changed. */
    enum file_change forced;
    /* Counts failed calls on the mount. A reload at such a time may have failed
     * for the same reason. */
    uint64_t troubles;
    int64_t failing_ns; /* since when scans have been failing, or 0 */

    struct verdict claim; /* this machine's last record; serial 0 if none */
    int64_t write_ns;     /* when to write it next, or 0 */
};

/* Sets the unit's status text. */
void runner_notify(bool is_ready, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void runner_announce(const struct runner *s);
/* Writes the files of state.h. */
void runner_publish(struct runner *s);

/* Returns false after a failure, and then retries during later waits. */
bool runner_scan(struct runner *s, enum scan_depth depth);
/* If there is nothing else to do, reads the files that scans have skipped. */
void runner_read_rest(struct runner *s);
/* Takes in the events that have arrived, without waiting for a pause. */
void runner_catch_up(struct runner *s);
/* Keeps the inventory and the claim current. Returns at `until_ns`, after a
 * scan, or when the verdict may have changed. */
void runner_wait(struct runner *s, int64_t until_ns);
/* What the service needs now. */
enum file_change runner_change(const struct runner *s);

/* Writes the claim with this outcome, and retries during later waits. */
void runner_record(struct runner *s, enum outcome outcome);

#endif
