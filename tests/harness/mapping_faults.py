"""A member that runs as a service, and the faults that tests of shared mappings inject into it."""

import contextlib
import os
import subprocess

from harness import rig, tap
from harness.calls import put, read
from harness.mapper import PAGE, need_shared_mappings
from harness.member import Member
from harness.ports import free_ports
from harness.service import Service


@contextlib.contextmanager
def served(node):
    with Service(node) as service:
        node.start()
        node.service = service
        yield node


def member(base, options=rig.PATIENT, mounts=("a",), flags=()):
    peer, client = ("127.0.0.1:%d" % port for port in free_ports(2))
    node = Member(base=base, mounts=mounts, mount_options=options,
                  arguments=["--listen-peer-urls", "http://" + peer, "--listen-client-urls", "http://" + client,
                             "--bcrypt-cost", "4", *flags])
    node.endpoint = client
    return served(node)


def ctl(node, *words):
    return subprocess.check_output([rig.keelfs(), *words, "--endpoints", node.endpoint], text=True)


def new_file(root):
    need_shared_mappings()
    put(root + "/f", b"." * PAGE)
    return root + "/f"


def end_leases(node):
    """Has the effect of a partition that outlasts the leases, without the wait."""
    for lease in ctl(node, "lease", "list").splitlines()[1:]:
        with contextlib.suppress(subprocess.CalledProcessError):  # it may have ended by itself
            ctl(node, "lease", "revoke", lease)


SMALL_STORE = ("--quota-backend-bytes", str(4 << 20), "--history-budget=off")


@contextlib.contextmanager
def full_store(node):
    """A refusal raises the alarm only if less than an eighth of the quota is free, so the filler is half that size."""
    with contextlib.suppress(OSError):
        for _ in range(200):
            put(node.mounts[0] + "/filler", os.urandom(1 << 18))
    subprocess.run([rig.keelfs(), "put", "/filler", "--endpoints", node.endpoint], input=bytes(1 << 20), capture_output=True)
    tap.wait_until(lambda: "NOSPACE" in ctl(node, "alarm", "list"), 20, "the alarm")
    yield
    ctl(node, "del", "/filler")
    ctl(node, "compaction", "--physical", read(node.mounts[0] + "/.keelfs/revision").decode().strip())
    ctl(node, "defrag")
    ctl(node, "alarm", "disarm")
