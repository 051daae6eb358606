"""Machines whose accounts have different IDs: each runs its programs with an /etc of its own."""

import contextlib
import ctypes
import os
import subprocess

from harness import calls, remote, rig
from harness.member import standalone

CLONE_NEWNS = 0x20000
MARK = "user.keelfs.owners"
STORED = "user.keelfs.stored_owner"
ONE = {"svc": 961, "other": 962}
TWO = {"svc": 962, "other": 961}


def name_id(name):
    """The formula of store/FORMAT.md."""
    crc = 0xffffffff
    for byte in name.encode():
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82f63b78 if crc & 1 else 0)
    return 2010000000 + (crc ^ 0xffffffff) % 130000000


class Etc:
    """An /etc in which each account is a user and a group with the same ID."""

    def __init__(self, base, name, ids):
        self.path = os.path.join(base, name + ".etc")
        self.wrap = ["unshare", "--mount", "--propagation", "unchanged", "sh", "-ec",
                     'mount -n --bind "$0" /etc; exec "$@"', self.path]
        self.ids = {}
        os.mkdir(self.path)
        calls.put(self.path + "/nsswitch.conf", b"passwd: files\ngroup: files\n")
        self.add(root=0, nobody=65534, **ids)

    def add(self, **ids):
        """Replaces the files, as useradd does."""
        self.ids.update(ids)
        for file, line in (("group", "{0}:x:{1}:\n"), ("passwd", "{0}:x:{1}:{1}::/:/bin/sh\n")):
            calls.put(self.path + "/new", "".join(line.format(*pair) for pair in self.ids.items()).encode())
            os.rename(self.path + "/new", os.path.join(self.path, file))

    def run(self, *words, **more):
        return subprocess.run([*self.wrap, *words], capture_output=True, text=True, **more)


class Mount(remote.Remote):
    def __init__(self, base, source, name, ids, options=""):
        super().__init__(base, source, name, rig.PATIENT + ",allow_other" + options)
        self.etc = Etc(base, name, ids)
        self.wrap = self.etc.wrap


@contextlib.contextmanager
def two_machines(base, options="", owners="names"):
    """Yields a member with the accounts ONE, and a remote mount with TWO. Each has `root` and `etc`.

    The calling process enters a mount namespace in which only the mounts below `base` propagate."""
    rig.need_root("a mount namespace")
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS) != 0:
        raise OSError(ctypes.get_errno(), "cannot create a mount namespace")
    os.chmod(base, 0o755)
    for words in (["--make-rprivate", "/"], ["--bind", base, base], ["--make-shared", base]):
        subprocess.run(["mount", "-n", *words], check=True)
    one = standalone(base, mounts=["one"], mount_options=rig.PATIENT + ",allow_other")
    one.etc = Etc(base, "one", ONE)
    one.wrap = one.etc.wrap
    two = Mount(base, one.endpoint, "two", TWO, options)
    with contextlib.closing(one), contextlib.closing(two):
        one.start()
        subprocess.run([rig.keelfs(), "owners", owners, "--endpoints", one.endpoint, "--command-timeout=60s"],
                       check=True, capture_output=True)
        two.start()
        yield one, two


def owner(path):
    found = os.lstat(path)
    return found.st_uid, found.st_gid


def stored(path):
    return tuple(int(number) for number in os.getxattr(path, STORED).split(b":"))


def make(path, uid, gid=None, mode=0o600):
    calls.put(path, b"secret")
    os.chown(path, uid, uid if gid is None else gid)
    os.chmod(path, mode)


def shell(uid, script):
    """Returns whether the script succeeds as that user."""
    return subprocess.run(["sh", "-ec", script], user=uid, group=uid, extra_groups=[], cwd="/",
                          capture_output=True).returncode == 0
