"""Everyday commands, and the changes that `keelfs changes` must show for them."""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import Any

from harness import remote, rig
from harness.tap import expect, expect_equal

# The commands run in a copy of `old`. $DISK has these files.
FILES = """
mkdir -p old/sub/deep new/sub; cd old
echo good >f; chown 7:8 f; chmod 640 f; echo 1 >sub/a; echo 2 >sub/deep/4913; ln -s a sub/link; chmod 750 sub/deep
mkdir drafts; echo unsaved >'drafts/#notes#'; cp -a drafts ../new
cd ../new; echo newer >f; echo three >sub/b; ln -s ../f sub/link; tar -cf ../new.tar f sub
"""
LISTING = "find . -mindepth 1 ! -name busy -printf '%P %M %U:%G %l\\n' | sort; grep -r --exclude busy '' . | sort"
VIM = "vim -N -u NONE -i NONE -es -c 'set backupskip= updatecount=200 swapfile' -c s/good/bad/ "
SWAP = "mv f f.old; mv sub/a f"
PYTHON = shlex.quote(sys.executable)
PUBLISH = "%s -I %s " % (PYTHON, shlex.quote(os.path.join(os.path.dirname(os.path.abspath(__file__)), "publication.py")))
# Runs Python statements, for which swap() does what `mv --exchange` does.
WITH_SWAP = PYTHON + """ -c 'import ctypes, os, sys
def swap(a, b): assert ctypes.CDLL(None).renameat2(-100, a.encode(), -100, b.encode(), 2) == 0
exec(sys.argv[1])' """

# The summaries are newest first.
EXAMPLES = [
    (VIM + "-c wq f", ["changed f"]),
    (VIM + "-c w -c s/bad/worse/ -c wq f", ["changed f"] * 2),
    (VIM + "-c 'set backupcopy=yes' -c w -c s/bad/worse/ -c wq f", ["changed f"] * 2),
    ("""emacs -Q --batch f --eval '(progn (setq backup-inhibited nil) (insert "x") (save-buffer))'""", ["changed f; created f~"]),
    ("sed -i s/good/bad/ f; sed -i s/bad/worse/ f", ["changed f"] * 2),
    ("echo better >f; echo bad >f", ["changed f"] * 2),
    ("install -m 600 $DISK/new/f f", ["changed f"]),
    ("install $DISK/new/f g; install $DISK/old/f g", ["changed g", "created g"]),
    ("cp $DISK/new/f $DISK/g; mv $DISK/g f", ["changed f"]),
    ("rsync -a --delete --exclude busy $DISK/new/ .", ["changed f, sub/link; deleted sub/a, sub/deep/ (1 file); created sub/b"]),
    ("tar -xf $DISK/new.tar", ["changed f, sub/link; created sub/b"]),
    ("chmod -R go= sub", ["changed the attributes of sub/ (2 files)"]),
    ("mv sub other", ["renamed sub/ to other/ (3 files)"]),
    ("mv f g; mv g h", ["renamed g to h", "renamed f to g"]),
    ("rm -r sub", ["deleted sub/ (3 files)"]),
    ("rm -r drafts", ["deleted drafts/ (1 file)"]),
    ("mv drafts/* f", ["renamed drafts/#notes# to f; changed f"]),
    ("rm f; mkdir f; rm sub/a", ["deleted sub/a", "created f/", "deleted f"]),
    ("touch f a b c d e", ["created a, b, c and 2 more"]),
    ("chmod 600 f", ["changed the attributes of f"]),
    (SWAP, ["changed f; created f.old; renamed sub/a to f"]),
    (WITH_SWAP + """'swap("f", "sub/a")'; rm sub/a""", ["deleted sub/a", "changed f, sub/a"]),
    (WITH_SWAP + """'open("g", "w").write("x"); swap("g", "f"); os.unlink("g")'""", ["changed f"]),
    (WITH_SWAP + """'os.rename("f", "g"); os.unlink("g")'""", ["deleted f"]),
    (PUBLISH + "vim f=new sub/a= sub/b=new", ["changed f; deleted sub/a; created sub/b"]),
    (PUBLISH + "keelfs f=new '!sleep 1.1' sub/a=new", ["changed f, sub/a"]),
    (PYTHON + """ -c 'import os, time
open(".#keelfs-incomplete", "w").close(); os.unlink("f"); time.sleep(1.1)
os.unlink("sub/a"); os.unlink(".#keelfs-incomplete")'""", ["deleted f, sub/a"]),
]
# Where people are shown a more exact text than the summary.
DESCRIPTIONS = {"chmod 600 f": ["changed the mode of f (640 to 600)"], SWAP: ["renamed f to f.old, sub/a to f"]}

# In each pair, the second command puts something in the way of the first one's undo. `app` has no key of its own.
OBSTACLES = [
    ("rm app/old", "mv app v2; ln -s v2 app"),
    ("rm app/deep/old", "mv app v2; echo text >app"),
    ("rm app/old", "$PUT/app/old/new 1"),
]


def shell(script: str, where: str, disk: str = "") -> str:
    return subprocess.check_output(["bash", "-ec", script], cwd=where, stdin=subprocess.DEVNULL, text=True, umask=0o022,
                                   env={**os.environ, "DISK": disk, "LC_ALL": "C"})


def changes(endpoint: str, *words: str) -> list[dict[str, Any]]:
    done = remote.run("--endpoints", endpoint, "changes", "-w", "json", *words)
    expect_equal(done.returncode, 0, done.stderr)
    return list(json.loads(done.stdout)["changes"])


def each(endpoint: str, folder: str) -> Iterator[list[dict[str, Any]]]:
    """Runs each example in the folder, which is at the top of a mount, and yields its changes. The caller must undo them.
    Another machine may write the file `busy` meanwhile."""
    rig.need_program("vim", "emacs", "rsync")
    disk = rig.directory()
    shell(FILES, disk)
    before = shell(LISTING, disk + "/old")
    for command, summaries in EXAMPLES:
        for _ in range(5):  # on an overloaded machine, a pause of a second may rightly split a change
            since = shell("find . -mindepth 1 ! -name busy -delete; cp -a $DISK/old/* .; cat ../.keelfs/revision", folder, disk)
            start = time.monotonic()
            shell(command, folder, disk)
            may_have_paused = time.monotonic() - start >= 1
            found = [one for one in changes(endpoint, folder, "--since", since.strip()) if "busy" not in one["summary"]]
            if [one["summary"] for one in found] == summaries or not may_have_paused:
                break
        expect_equal([one["summary"] for one in found], summaries, command)
        expect_equal([one["description"] for one in found], DESCRIPTIONS.get(command, summaries), command)
        yield found
        expect_equal(shell(LISTING, folder), before, "the files after the undo of: " + command)


def each_obstacle(endpoint: str, root: str) -> Iterator[tuple[str, int]]:
    """Yields a folder's key and the number of a change whose undo must be refused."""
    for n, (change, later) in enumerate(OBSTACLES):
        key = "/obstacle%d" % n
        put = "%s --endpoints %s put >/dev/null %s" % (shlex.quote(os.path.abspath(rig.keelfs())), endpoint, key)
        shell("for name in old conf deep/old deep/conf; do %s/app/$name 1; done" % put, root)
        number = int(shell(change + "; cat ../.keelfs/revision", root + key))
        before = shell(later.replace("$PUT", put) + ";" + LISTING, root + key)
        yield key + "/", number
        expect_equal(shell(LISTING, root + key), before, later)


def split_removal(folder: str, between: str) -> None:
    """Creates sites/ with six files, and removes it. The command `between` runs after every second file."""
    shell("mkdir -p sites; echo good | tee sites/{1..6}", folder)
    shell("rm sites/[12]; %s; rm sites/[34]; %s; rm -r sites" % (between, between), folder)


def printed_command(text: str, purpose: str) -> list[str]:
    """Returns the arguments of the command in the first line that has `purpose`."""
    lines = [line for line in text.splitlines() if purpose in line and "run: keelfs " in line]
    expect(bool(lines), "no command for '%s' in: %s" % (purpose, text))
    return shlex.split(lines[0].split("run: keelfs ")[1])
