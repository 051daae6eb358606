"""The allowed differences from a local disk. README.md shows the same table.

Code that makes an exception names its row in a comment: `# allowed: ID`."""

TABLE = {
    "publish": "Writes, and the name of a new file, reach other mounts when they are published: at the last close or at `fsync`. "
               "A new file that is removed before that does not move its directory's times.",
    "revision": "A descriptor may keep its value after a change through another mount, until it was read to its end; "
                "it punches holes only within that value. "
                "Descriptors of a removed file on different mounts share nothing, not even events.",
    "fstat": "`fstat` of a file may not ask the cluster: it shows a change of attributes or names through another mount "
             "once that has reached this one.",
    "stat": "Reading does not move atime, nor a stranger's `chown(-1, -1)` ctime. "
            "A directory has one link, and its size means nothing.",
    "refused": "Hard links, `O_TMPFILE` and opening a device are refused. Shared mappings need `data=pages` and a read-only "
               "descriptor. "
               "The API writes no value over the request limit.",
    "errors": "A forbidden call that fails for a second reason too may give that error, since the kernel finds it before it asks "
              "the mount: ENOTDIR, EISDIR or ENOENT for a removal or rename, ENOENT in a removed directory, "
              "EPERM for `O_NOATIME` and for making a device, EISDIR for creating `NAME/`, "
              "ELOOP for `O_CREAT|O_NOFOLLOW` on a link in a sticky directory. "
              "Opening another user's fifo or socket as a directory may give EACCES.",
    "size": "`copy_file_range` within one file may give EINVAL if the ranges overlap only beyond the descriptor's end of file: "
            "the kernel checks them against one size, which must cover what other readers see.",
    "dot-dot": "`DIR/..` needs no search permission for DIR: the kernel resolves it without asking the mount.",
    "per-mount": "Fifos, sockets and locks on directories work within one mount. "
                 "A process is a different owner of `fcntl` locks on each mount.",
    "keys": "The API puts keys without regard to directories, links and setgid bits. A directory that exists only by its keys "
            "goes with the last key, except on a mount that emptied it or holds it.",
    "merged": "MODIFY, ATTRIB and CLOSE_WRITE of one file may be merged or repeated, and a publication may send both MODIFY and "
              "CLOSE_WRITE. Other mounts get no events for reading, or for opening without a change.",
    "exchange": "Other mounts may get the two moves of `RENAME_EXCHANGE` in the other order, unless it swaps two files or two "
                "directories with markers. For two directories without, they get the moves of the files inside. "
                "One without may get a new inode number. If the two names are the only keys of two such directories, "
                "one of those is removed and made again: a transaction empties it before it can fill it.",
    "overtaken": "Events of a mount's own call may overtake or replace queued events of earlier changes made elsewhere. "
                 "A copy kept by events still converges.",
}


def markdown():
    return "| id | difference |\n|---|---|\n" + "".join(f"| `{name}` | {text} |\n" for name, text in TABLE.items())
