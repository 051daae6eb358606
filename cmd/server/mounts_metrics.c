/* The mounts' metrics, in Prometheus' exposition format 0.0.4. */

#include <inttypes.h>
#include <stddef.h>
#include <stdio.h>

#include "cmd/server/mounts.h"
#include "lib/base/text.h"

static const struct {
    const char *name, *help;
    size_t offset; /* offset of the metric's uint64_t in struct fs_figures */
} rows[] = {
#define ROW(name, field, help)                                                 \
    {                                                                          \
        "keelfs_mount_" name, help, offsetof(struct fs_figures, field)         \
    }
    ROW("revision", revision,
        "Latest revision of the store that the mount has seen."),
    ROW("has_leader", has_leader,
        "1 if the cluster has a leader as far as the mount knows, otherwise "
        "0."),
    ROW("stale_since_seconds", stale_since_s,
        "Unix time at which the mount began to serve possibly outdated data; 0 "
        "while its data is current."),
    ROW("nodes", nodes,
        "Number of the mount's inodes that the kernel holds references to."),
    ROW("open_files", files, "Number of files that are open on the mount."),
    ROW("open_files_bytes", values_bytes,
        "Bytes of memory that hold the contents of the mount's open files, "
        "including old versions that programs still have open."),
    ROW("unsaved_bytes", unsaved_bytes,
        "Bytes that programs have written to the mount's files and that are "
        "not yet committed to the store."),
    ROW("failed_saves_total", failed_saves,
        "Number of times that the mount could not save writes that it had "
        "accepted. Its log names the files."),
    ROW("early_closes_total", early_closes,
        "Number of files that were saved only after their last close had "
        "returned."),
    ROW("listings_bytes", listings_bytes,
        "Bytes of memory that hold the listings of the mount's open "
        "directories."),
    ROW("changes_bytes", changes_bytes,
        "Bytes of output that are waiting to be read from the mount's change "
        "log (the files under .keelfs/log)."),
    ROW("txns_bytes", txns_bytes,
        "Bytes of memory that hold transactions written to the mount's "
        ".keelfs/txn file, and their results."),
    ROW("requests", requests,
        "Number of FUSE requests from the kernel that the mount has not yet "
        "answered."),
    ROW("requests_total", requests_total,
        "Number of FUSE requests that the mount has received from the kernel."),
    ROW("replays", replays,
        "Number of file changes that the mount has not yet reported to inotify "
        "watchers."),
    ROW("replays_bytes", replays_bytes,
        "Bytes of memory that hold changes not yet reported to watchers."),
    ROW("replays_dropped_total", replays_dropped,
        "Number of changes that were reported only as lost events."),
    ROW("memory_refusals_total", memory_refusals,
        "Number of calls that exceeded their user's share of memory."),
    ROW("cached_names", cached_names,
        "Number of file and directory names that the mount currently allows "
        "the kernel to cache."),
    ROW("cache_grants_total", cache_grants,
        "Number of times that the mount added or renewed an entry in the "
        "kernel's cache of file names."),
    ROW("cache_revocations_total", cache_revocations,
        "Number of times that the mount removed a file name from the kernel's "
        "cache before the cache entry expired."),
    ROW("cache_timeouts_total", cache_timeouts,
        "Number of times that a write was delayed until the kernel's cached "
        "entry for a file expired."),
#undef ROW
};

/* Appends the path as a label value, escaping newlines, quotes and
 * backslashes. */
static void add_path(struct buf *to, const char *path)
{
    for (; *path != '\0'; path++) {
        if (*path == '\n') {
            buf_puts(to, "\\n");
            continue;
        }
        if (*path == '"' || *path == '\\') {
            buf_append_byte(to, '\\');
        }
        buf_append_byte(to, (uint8_t)*path);
    }
}

void mounts_metrics(const struct mounts *m, struct buf *to)
{
    for (size_t row = 0; row < count_of(rows); row++) {
        const char *name = rows[row].name;
        const char *path;
        struct fs *fs;
        buf_printf(to, "# HELP %s %s\n# TYPE %s %s\n", name, rows[row].help,
                   name, strstr(name, "_total") != NULL ? "counter" : "gauge");
        for (size_t i = 0; (path = mounts_at(m, i, &fs)) != NULL; i++) {
            struct fs_figures figures;
            uint64_t value;
            if (fs == NULL) {
                continue;
            }
            fs_figures(fs, &figures);
            memcpy(&value, (const uint8_t *)&figures + rows[row].offset,
                   sizeof value);
            buf_printf(to, "%s{mount=\"", name);
            add_path(to, path);
            buf_printf(to, "\"} %" PRIu64 "\n", value);
        }
    }
}
