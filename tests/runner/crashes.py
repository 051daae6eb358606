"""Finds the keelfs processes that crashed during a test program.

In a PID namespace of its own, the kernel's process accounting records how each process ended, whoever started it.
Elsewhere, only the processes that harness.rig.Process reports are known."""

import re
import signal
import struct
import sys

SIGNALS = {signal.SIGSEGV, signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL}
RECORD = struct.Struct("=xB2xI8xI28x16s")  # of struct acct_v3: the version, wait status, PID and name
NAMES = (b"keelfs", b"mount.keelfs", b"mount.fuse.keel", b"supervisor", b"fence")  # how the names of its threads begin
ACCT = "import ctypes, os, sys; ctypes.CDLL(None).acct(os.fsencode(sys.argv[1]))"


def recording(path):
    """A command prefix that starts the accounting of its PID namespace, if the kernel allows that."""
    return ["sh", "-c", '"$0" -IS -c "$1" "$2"; shift 2; exec "$@"', sys.executable, ACCT, path]


def unintended(records, output):
    """Describes each crash, except those that the test announced with harness.rig.crash() or allow_crashes()."""
    allowed = [name.encode() for name in re.findall(r"# the child (\S+) may crash$", output, re.M)]
    found = {int(pid): int(number) for pid, number in re.findall(r"# process (\d+) crashed with signal (\d+)$", output, re.M)}
    for version, status, pid, name in RECORD.iter_unpack(records[:len(records) - len(records) % RECORD.size]):
        if version & 0x7f == 3 and status & 0x7f in SIGNALS and name.startswith(NAMES) and name.rstrip(b"\0") not in allowed:
            found[pid] = status & 0x7f
    return ["process %d died of %s" % (pid, signal.Signals(number).name) for pid, number in found.items()
            if "# crashing process %d on purpose" % pid not in output]
