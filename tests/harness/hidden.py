"""Members and remote mounts that cannot inspect their callers."""

import contextlib
import json
import os
import subprocess

from harness import remote, rig, tap
from harness.member import Member

NO_PTRACE = ["setpriv", "--bounding-set=-sys_ptrace"]
PID_NAMESPACE = ["unshare", "--pid", "--fork", "--kill-child"]
HIDEPID = ["unshare", "--mount", "sh", "-ec", 'mount -t proc -o hidepid=2,gid=4242 proc /proc; exec "$@"', "sh",
           *NO_PTRACE]


def run(wrap, *command):
    done = subprocess.run([*wrap, *command], stdin=subprocess.DEVNULL, capture_output=True, text=True, cwd="/",
                          env={"PATH": "/usr/bin:/bin", "LC_ALL": "C"})
    return done.stdout + done.stderr


@contextlib.contextmanager
def served(base, wrap=(), options=None):
    """Yields the member, and the path of its mount."""
    rig.need_root("becoming another user")
    if run(wrap, "true"):
        raise tap.Skip("%s is not allowed here" % " ".join(wrap))
    os.chmod(base, 0o755)
    with Member(base, mounts=("a",), wrap=wrap, mount_options=options) as node:
        yield node, node.root


def published(node, wrap, *command):
    """The values that a command gives to a file, whose path it gets as its last argument."""
    mount, inside = node.mounts[0], ["nsenter", "--mount", "--target=%d" % node.pid]
    first = int(run(inside, "sh", "-ec", "cd $0; umask 0; printf old >f; cat f .keelfs/revision", mount)[3:]) + 1
    run([*inside, *wrap], *command, mount + "/f")
    # The open waits for what is left to publish.
    script = """cd $0; cat f >/dev/null; printf end >f; sed '/"value":"end"/q' .keelfs/log@$1/f"""
    lines = run(inside, "sh", "-ec", script, mount, str(first)).splitlines()
    return [json.loads(line)["value"] for line in lines[:-1]]


class Sidecar(remote.Remote):
    def __init__(self, server, name="sidecar", options=rig.PATIENT, arguments=()):
        super().__init__(server.base, server.endpoint, name, options, arguments)
        self.wrap = PID_NAMESPACE


def append(path, value):
    with open(path, "ab", buffering=0) as file:
        file.write(value)
