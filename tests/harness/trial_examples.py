"""Undos that `keelfs undo` and the web page must both carry out: beside a share's trial, and with the right file times."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Iterator

from harness import calls, remote
from harness.change_examples import LISTING, VIM, changes, shell
from harness.tap import expect, expect_equal

PREFIX = "user.keelfs-trial."
TRIAL = """
import os, sys
with open("/proc/self/comm", "w") as name:
    name.write("keelfs")
folder, prefix = sys.argv[1:]
old = [name for name in os.listxattr(folder) if name.startswith(prefix)]
new = prefix + str(int(old[0][len(prefix):]) + 1 if old else 1)
os.setxattr(folder, new, b"claimed", os.XATTR_CREATE)
for name in old:
    os.removexattr(folder, name)
for value in (b"trying", b"trying", b"good"):
    os.setxattr(folder, new, value, os.XATTR_REPLACE)
"""
FAILED = {"on.n2@0123": b"failed web check-failed"}
TRYING = {"9": b"good n1 1 2 3 4 0 -", "10": b"trying n3 1 2 3 4 0 - good n1 edit"}
# Records that report no unpublished edit.
SETTLED = {"9": TRYING["10"], "10": b"trying n3 1 2 3 4 0 - good edit -", "on.n1": b"", "on.n2@0123": b"failedx web",
           "on.@0": b"failed", "99999999999999999999x": TRYING["10"], "fxxxxxxxx.on.n2@0": b"failed web"}
OLD = 10 ** 9  # an mtime, in seconds

# How the directory is made, a change, and the change's description. After `put`, the directory has no marker key.
DIRECTORIES = [
    ("mkdir -m 750 d; echo good >d/f", "echo bad >d/f", "changed f"),
    ("mkdir d; echo good >d/f", "chmod 700 d", "changed the mode of KEY (755 to 700)"),
    ("put", "echo bad >d/f", "changed f"),
    ("put", "chmod 700 d", "created KEY"),
]
# A change to files that have the mtime OLD, and the files that must be newer after its undo. `link` is a name of `linked`.
TIMES = [
    ("echo bad >f", ["f"]),
    ("sed -i s/good/bad/ f", ["f"]),
    (VIM + "-c wq f", ["f"]),
    ("mv other f", ["f"]),
    ("echo bad >linked", ["link", "linked"]),
    ("sed -i s/good/bad/ linked", ["linked"]),
    ("rm f", []),
    ("mv f g", []),
    ("chmod 600 f", []),
]


def trial(folder: str) -> dict[str, bytes]:
    """Writes the attributes as a share's daemon does for one edit, and returns them."""
    subprocess.run([sys.executable, "-S", "-c", TRIAL, folder, PREFIX], check=True)
    return attributes(folder)


def attributes(folder: str) -> dict[str, bytes]:
    return {name: os.getxattr(folder, name) for name in os.listxattr(folder) if name.startswith(PREFIX)}


def report(folder: str, records: dict[str, bytes]) -> None:
    """Replaces the attributes with these, whose names lack the prefix."""
    for name in attributes(folder):
        os.removexattr(folder, name)
    for name, value in records.items():
        os.setxattr(folder, PREFIX + name, value)


def make_directory(endpoint: str, root: str, name: str, how: str) -> None:
    """Creates NAME/d, with the file f."""
    os.mkdir(root + "/" + name)
    if how == "put":
        remote.run("--endpoints", endpoint, "put", "/%s/d/f" % name, "good", check=True)
    else:
        shell(how, root + "/" + name)


def each_directory(endpoint: str, root: str) -> Iterator[tuple[str, int, str]]:
    """Yields a directory's key, and the number and description of its last change. The caller must undo that, and run one
    trial between the question and the answer."""
    for n, (how, command, description) in enumerate(DIRECTORIES):
        key, above = "/trial%d/d/" % n, root + "/trial%d" % n
        make_directory(endpoint, root, "trial%d" % n, how)
        time.sleep(1.1)  # a pause ends a change
        before = shell(LISTING, above)
        shell(command, above)
        listed = changes(endpoint, key)
        trial(root + key)
        expect_equal(changes(endpoint, key), listed, "the changes after a trial")
        yield key, listed[0]["number"], description.replace("KEY", key)
        expect_equal(shell(LISTING, above), before, "the files after the undo of: " + command)
        expect_equal(attributes(root + key), {PREFIX + "2": b"good"}, "the trial after the undo of: " + command)


def each_time(endpoint: str, root: str) -> Iterator[tuple[str, int, list[int]]]:
    """Yields a directory's key, a revision, and the changes since then, newest first. The caller must take them back."""
    for n, (command, renewed) in enumerate(TIMES):
        key = "/times%d/" % n
        os.mkdir(root + key)
        shell("echo good | tee f linked; echo other >other; ln linked link; touch -d @%d *" % OLD, root + key)
        before, since = shell(LISTING, root + key), calls.revision(root)
        shell(command, root + key)
        newest = max(entry.stat().st_mtime_ns for entry in os.scandir(root + key))
        yield key, since, [one["number"] for one in changes(endpoint, key, "--since", str(since))]
        expect_equal(shell(LISTING, root + key), before, "the files after the undo of: " + command)
        for entry in os.scandir(root + key):
            mtime = entry.stat().st_mtime_ns
            expect(mtime > max(newest, OLD * 10 ** 9) if entry.name in renewed else mtime == OLD * 10 ** 9,
                   "%s has the mtime %d after the undo of: %s" % (entry.name, mtime, command))
