"""Compares two results of stat: the attributes, the file's identity, and which times moved."""

import functools
import os
import stat
import tempfile
import time

from operations import SET_ATIME, SET_MTIME
from sequence import Difference

TYPES = {stat.S_IFREG: "file", stat.S_IFDIR: "directory", stat.S_IFLNK: "symlink"}
RECENT = 15 * 10 ** 17  # nanoseconds; earlier times were set by `utimens`
CLOCK_REALTIME_COARSE = 5


@functools.lru_cache(maxsize=None)
def has_fine_times(directory):
    """Returns whether a change after a stat always gets a new timestamp. That holds on ext4 since Linux 6.13, but not
    for unlink on tmpfs."""
    for _ in range(100):
        with tempfile.NamedTemporaryFile(dir=directory):
            before = os.stat(directory).st_mtime_ns
        if os.stat(directory).st_mtime_ns == before:
            return False
    return True


def wait_for_tick(moment):
    while time.clock_gettime_ns(CLOCK_REALTIME_COARSE) <= moment:
        time.sleep(0.001)


def compare(model, mount, local, got):
    inode = model.inodes[local.st_ino]
    what = ("removed " if inode.path is None else "") + TYPES.get(inode.type, "special file")
    fields = ["st_mode", "st_uid", "st_gid", "st_rdev"] + ([] if inode.is_directory else ["st_size", "st_nlink"])  # allowed: stat
    for field in fields:
        wanted, actual = getattr(local, field), getattr(got, field)
        if wanted != actual:
            show = oct if field == "st_mode" else str
            yield Difference(f"attributes: {field} of a {what}", f"{show(actual)} instead of {show(wanted)}")
    if inode.numbers.setdefault(mount, got.st_ino) != got.st_ino:
        yield Difference(f"attributes: st_ino of a {what} changed", f"from {inode.numbers[mount]} to {got.st_ino}")
        inode.numbers[mount] = got.st_ino
    for other in model.paths.values():
        if other is not inode and inode.path and other.numbers.get(mount) == got.st_ino:
            yield Difference(f"attributes: a {what} has the st_ino of another", f"{inode.path} and {other.path}")
    yield from _times(inode, what, local, got)
    inode.last_stat, inode.last_change = (local, got), ""
    inode.may_keep_mtime = inode.may_move_ctime = False


def _times(inode, what, local, got):
    after = f"after {inode.last_change or 'no change'}"
    if min(local.st_mtime_ns, got.st_mtime_ns) < RECENT and local.st_mtime_ns != got.st_mtime_ns:
        if inode.may_keep_mtime and local.st_mtime_ns >= RECENT:  # allowed: publish
            return
        if not inode.last_stat or (local.st_mtime_ns, got.st_mtime_ns) != tuple(s.st_mtime_ns for s in inode.last_stat):
            problem = "lost the value that was set" if local.st_mtime_ns < RECENT else "kept the value that was set"
            yield Difference(f"times: mtime of a {what} {problem} {after}", f"{got.st_mtime_ns} instead of {local.st_mtime_ns}")
        return
    # allowed: stat. atime is compared while it is the one that was set together with mtime.
    if local.st_mtime_ns - local.st_atime_ns == (SET_MTIME - SET_ATIME) * 10 ** 9 and local.st_atime_ns != got.st_atime_ns:
        yield Difference(f"times: atime of a {what} lost the value that was set", f"{got.st_atime_ns}, {after}")
    for name in ("mtime", "ctime") if inode.last_stat else ():
        field = f"st_{name}_ns"
        wanted, step = (getattr(now, field) - getattr(then, field) for now, then in zip((local, got), inode.last_stat))
        if name == "ctime" and inode.may_move_ctime and step > 0:  # allowed: stat
            return
        if bool(wanted) != bool(step) or step < 0 < wanted:
            problem = "did not move" if not step else "moved back" if wanted else "moved"
            yield Difference(f"times: {name} of a {what} {problem} {after}", f"by {step} ns; locally by {wanted} ns")
            return
