"""The members of one cluster, which all run the same service. They can reach only each other."""

import concurrent.futures
import contextlib
import ctypes
import dataclasses
import os
import re
import sys
import tempfile
import time
import typing

from harness import ROOT, machines, tap

import entry
import machine_disk
import system_image
from service_machine import ServiceMachine

sys.path.append(os.path.join(ROOT, "tests/torture"))
import wires  # noqa: E402

CLONE_NEWNS = 0x20000
FIRST_NUMBER, OTHERS_NUMBER = 100, 101  # in the local files of the first machine, and of the others
ID_STEP = 20
START_SECONDS = 120
# A log daemon, for example, must not take the messages of the host's kernel.
CONFINE = ("setpriv", "--bounding-set=-syslog,-audit_control,-audit_read,-mac_admin,-mac_override,-wake_alarm")


@dataclasses.dataclass
class Settings:
    program: str
    image: system_image.Image
    share: str = entry.SHARE
    machines: int = 2
    equal_ids: bool = False
    patience: float = 15  # seconds in which a change must reach the daemons
    clock: typing.Callable = time.monotonic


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


class Fleet:
    """It changes the namespaces of its process, so each needs a process of its own. `stack` takes it down."""

    def __init__(self, stack, service, settings, log):
        self.service, self.settings, self.log = service, settings, log
        self.machines, self.recovery_key = [], ""
        place = private_directory(stack)
        net = stack.enter_context(contextlib.closing(wires.Wires(settings.machines)))
        self.pool = stack.enter_context(concurrent.futures.ThreadPoolExecutor(settings.machines))
        program = machine_disk.pack_program(settings.program, place + "/program")
        numbers = range(1, settings.machines + 1)
        hosts = machines.HOSTS + "".join("%s\tn%d.test n%d\n" % (net.address(n), n, n) for n in numbers)
        for n in numbers:
            layer, base = settings.image.layer(service, n), settings.image.base
            disk = machine_disk.make("%s/disk%d" % (place, n), service, layer, base,
                                     0 if settings.equal_ids else ID_STEP * (n - 1), self.local_number(n))
            (disk / "etc/hosts").write_text(hosts)
            self.machines.append(ServiceMachine(place, "%s:%s:%s" % (program, layer, base), "n%d" % n,
                                                (*net.wrap(n), *CONFINE), disk, hosts=None))
            stack.callback(self.close, self.machines[-1])
        for n, m in zip(numbers, self.machines):
            tap.wait_until(lambda: m.attempt("systemctl is-active multi-user.target")[0] == 0 and
                           m.number() == self.local_number(n), START_SECONDS, "the service's start on " + m.name, pause=0.4)

    @staticmethod
    def local_number(n):
        return FIRST_NUMBER if n == 1 else OTHERS_NUMBER

    def form_cluster(self, members=None):
        """With a number of members, the further machines only mount."""
        first, *others = self.machines
        address = wires.Wires.address
        output = first.must("/keelfs init --tokens 0 --address " + address(1))
        self.recovery_key = re.search(r"keelfs-recovery-\S+", output)[0]
        for n, m in enumerate(others, 2):
            kind = " --mount-only" if members and n > members else ""
            token = re.search(r"keelfs1-\S+", first.must("keelfs token create" + kind))[0]
            m.must("/keelfs join %s:2381 %s%s" % (address(1), token, kind or " --address " + address(n)))
        for m in self.machines:
            m.usual_warnings = set(m.warnings())
        self.log("warnings that do not count: %s" % [m.usual_warnings for m in self.machines])

    def share(self):
        """Shares the service, beginning on the first machine."""
        first, *others = self.machines
        first.must(self.settings.share)
        list(self.pool.map(lambda m: m.must(self.settings.share), others))

    def put_debs(self, *packages):
        """Gives each machine the files of these packages, as /debs/NAME.deb."""
        for path in self.settings.image.debs(self.service, *packages):
            for m in self.machines:
                m.put("/debs/%s.deb" % path.name.split("_")[0], path.read_bytes())

    def close(self, m):
        try:
            if m.process.poll() is None:
                self.log("the journal of %s:\n%s" % (m.name, m.run("journalctl -q -n 600 -o short-precise", any_status=True)))
        finally:
            m.close()

    def each(self, function):
        return list(self.pool.map(function, self.machines))

    def numbers(self):
        return self.each(ServiceMachine.number)

    def activity(self):
        return self.each(ServiceMachine.activity)

    def warnings(self):
        return self.each(ServiceMachine.warnings)

    def within(self, condition, share_of_patience=1):
        """Polls until the condition is true or the time is over, and returns its last value."""
        end = self.settings.clock() + self.settings.patience * share_of_patience
        while not (value := condition()) and self.settings.clock() < end:
            time.sleep(0.3)
        return value
