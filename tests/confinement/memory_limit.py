"""A member whose memory is limited, and checks of how much it takes."""

import contextlib
import ctypes
import os
import subprocess

from harness import calls, rig, tap
from harness.member import standalone
from harness.tap import expect
from messages import Message

MIB = 1 << 20
CLONE_NEWNS = 0x20000


@contextlib.contextmanager
def member(base, memory=1024 * MIB, wrap=()):
    """A member with a mount, which finds this limit in its cgroup. The limit is not enforced."""
    rig.need_root("a mount namespace, and acting as other users")
    if ctypes.CDLL(None).unshare(CLONE_NEWNS) != 0:
        raise tap.Skip("no mount namespace")
    os.environ.pop("MALLOC_PERTURB_", None)  # it fills the unused room of large buffers, which otherwise takes no memory
    os.chmod(base, 0o755)
    subprocess.run(["sh", "-ec", "mount --make-rprivate /; mount -t tmpfs none /sys/fs/cgroup; cd /sys/fs/cgroup; mkdir memory;"
                    "echo %d | tee memory.max >memory/memory.limit_in_bytes" % memory], check=True)
    with standalone(base, mounts=["m"], mount_options="timeout=600s", wrap=wrap) as server:
        yield server


def expect_peak_below(server, limit):
    if not rig.has_asan():  # sanitizers keep freed memory
        peak = int(calls.read("/proc/%d/status" % server.pid).split(b"VmHWM:")[1].split()[0]) << 10
        expect(peak < limit, "the member took %d MiB" % (peak // MIB))


def get(key, **more):
    return Message("RequestOp", request_range=Message("RangeRequest", key=key, **more))


def responds(connection):
    with contextlib.suppress(OSError):
        connection.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
        return connection.recv(4096).startswith(b"HTTP/1.1 200")
    return False
