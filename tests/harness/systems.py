"""The files from which the machines of a Fleet boot."""

import ctypes
import fcntl
import os
import shutil
import subprocess
import tempfile

from harness import machine_disk, rig, tap
from harness.machines import HOSTS, Machine

CLONE_NEWNS = 0x20000

# A log daemon, for example, must not take the messages of the host's kernel.
CONFINE = ("setpriv", "--bounding-set=-syslog,-audit_control,-audit_read,-mac_admin,-mac_override,-wake_alarm")


def minimal_debian(root, release, packages):
    """Returns `root`, after installing a minimal Debian there unless an earlier or concurrent test has done so."""
    with open(root + ".lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.exists(root):
            rig.need_program("debootstrap")
            shutil.rmtree(root + ".new", ignore_errors=True)
            subprocess.run(["debootstrap", "--variant=minbase", "--include=" + packages, release, root + ".new"],
                           check=True, stdout=subprocess.DEVNULL)
            os.rename(root + ".new", root)
    return root


def private_directory(stack):
    """Moves this process into a mount namespace, so that no mount outlives it. Returns a directory in memory."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS) != 0:
        raise tap.Skip("mount namespaces are not possible here: " + os.strerror(ctypes.get_errno()))
    machine_disk.run("mount", "--make-rprivate", "/")
    place = stack.enter_context(tempfile.TemporaryDirectory(prefix="keelfs-catalogue-"))
    # On a disk below 1,280 MiB, the WAL's segments are small.
    machine_disk.run("mount", "-t", "tmpfs", "-o", "mode=755,size=1200m", "tmpfs", place)
    stack.callback(machine_disk.run, "umount", "--lazy", place)
    return place


class Debian:
    """Folders with a Debian that boots as it is, separated by ':'. The machines' changes are kept in `base`."""

    def __init__(self, base, folders):
        self.base, self.folders = base, folders

    def prepare(self, stack):
        pass

    def boot(self, name, number, net, disk):
        return Machine(self.base, name, net.address(number), net.wrap(number), self.folders, disk)


class ServiceSystem:
    """The Debian of system_image.py, in memory, with a service and with a program as /keelfs. Each script on its
    machines has the variables and functions of the service's entry."""

    def __init__(self, image, service, program):
        self.image, self.service, self.program = image, service, program

    def prepare(self, stack):
        self.base = private_directory(stack)
        self.program_layer = machine_disk.pack_program(self.program, self.base + "/program")

    def layer(self, number):
        """Returns the folder with the service's files."""
        return self.image.layer(self.service, number)

    def make_disk(self, number, id_offset=0, setting=0):
        return machine_disk.make("%s/disk%d" % (self.base, number), self.service, self.layer(number), self.image.base,
                                 id_offset, setting)

    def hosts(self, net):
        return HOSTS

    def boot(self, name, number, net, disk):
        m = Machine(self.base, name, net.address(number), (*net.wrap(number), *CONFINE),
                    "%s:%s:%s" % (self.program_layer, self.layer(number), self.image.base), disk or self.make_disk(number),
                    self.hosts(net))
        m.program, m.prelude = "/keelfs", ". /entry\n"
        return m
