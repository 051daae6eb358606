#include "cmd/server/options/mount_help.h"

#include "cmd/flags/help_text.h"
#include "lib/base/must.h"

#define OPTION_COLUMN 24

static const struct {
    const char *name, *help;
} options[] = {
    {"prefix=PREFIX",
     "Mount the keys with this prefix, which must end with a slash; default /"},
    {"consistency=linearizable|available|serializable",
     "Choose what reads return. With linearizable (the default), they reflect "
     "every acknowledged write. With available, they also fall back to the "
     "last known state if there is no quorum. With serializable, they always "
     "use the local replica"},
    {"cache_dir=DIR",
     "Cache a remote mount's values in this directory, so that it can start "
     "while no member responds; implies consistency=available"},
    {"cache_max=SIZE", "Limit the size of the cache that a remote mount keeps "
                       "for consistency=available or cache_dir; default 256M"},
    {"events=auto|write|rename|off",
     "Choose the inotify events for remote changes. auto (the default) reports "
     "them like local changes, write reports a rename as a new file and a "
     "removal, rename reports each new value as a rename, and off reports "
     "nothing"},
    {"fmode=MODE",
     "Set the mode of files that have no stored mode; default 0644"},
    {"dmode=MODE",
     "Set the mode of directories that have no stored mode; default 0755"},
    {"uid=UID", "Set the owner of entries that have no stored owner; default: "
                "the user who mounts"},
    {"gid=GID", "Set the group of entries that have no stored group; default: "
                "the group of the user who mounts"},
    {"timeout=DURATION",
     "Limit the time that a system call waits for the cluster; default 5s"},
    {"publish_idle=DURATION",
     "Commit an open file's buffered writes after this time without a write; 0 "
     "disables this timer; default 1s"},
    {"publish_max=DURATION", "Commit buffered writes after this time, even if "
                             "writing continues; default 10s"},
    {"xattrs=shown|hidden",
     "List the user.keelfs.* attributes (the default) or hide them"},
    {"control=hidden|visible",
     "Hide .keelfs in listings of the mount's root (the default) or list it"},
    {"lost_locks=error|kill",
     "Return EIO to a process that loses a lock (the default), or kill it and "
     "its children before another process can acquire the lock"},
    {"links=none|copy",
     "Refuse hard links (the default), or make link() copy the file"},
    {"data=direct|pages",
     "Bypass the page cache, so that readers always see whole values (the "
     "default), or use it, which allows read-only shared mappings"},
    {"keys=full|plain", "Store directories and temporary files as keys (the "
                        "default), or keep them in this mount's memory"},
    {"temp_names=PATTERNS",
     "Set the name patterns of temporary files for keys=plain, separated by "
     "':'; a leading '+' adds them to the default patterns"},
    {"temp_max=SIZE", "Limit the memory for temporary files and directories "
                      "with keys=plain; default 64M"},
    {"user=NAME",
     "Access the store with this user's roles; not available on remote mounts"},
    {"usermap=FILE",
     "Map local users to users of the store, with one 'LOCALUSER STOREUSER' "
     "per line; not available on remote mounts"},
    {"ro", "Refuse writes"},
    {"rw", "Allow writes (the default)"},
    {"allow_other",
     "Let other users access the mount; the default when root mounts"},
    {"trust_root", "Grant all capabilities to callers with uid 0 outside the "
                   "server's PID namespace; by default they have none"},
    {"noexec", "Refuse to execute files"},
};

void help_mount_options(FILE *to)
{
    (void)fputs("\nMount options:\n", to);
    for (size_t i = 0; i < count_of(options); i++) {
        help_entry(to, options[i].name, OPTION_COLUMN, options[i].help);
    }
}
