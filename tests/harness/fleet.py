"""Several machines under systemd on a network of their own, and the cluster that they form."""

import collections.abc
import contextlib
import re
import shutil

from harness import rig, tap
from torture.wires import Wires

WARNINGS = "journalctl -o cat -u 'keelfs*' | grep -E ' (warn|error) |^cannot' | grep -v 'lost the conn' | tail"


class Fleet(collections.abc.Sequence):
    """A machine with the files of `system` (systems.py) for each name. They get the addresses 10.77.0.1 and up, and
    `spare` further addresses stay free.

    The machines end with a `with` block, or else with the test. The output of the script `report` on each then goes
    to `log`, to explain a failure."""

    def __init__(self, system, *names, spare=0, report=WARNINGS, log=tap.note, network=Wires):
        rig.need_root("making machines")
        rig.need_program("ip", "nsenter", "unshare")
        self.system, self.report, self.log = system, report, log
        self.machines, self.recovery_key = [], ""
        self.stack = contextlib.ExitStack()
        tap.AT_END.insert(0, self.close)
        try:
            system.prepare(self.stack)
            self.net = self.stack.enter_context(contextlib.closing(network(len(names) + spare)))
            for name in names:
                self.add(name)
        except BaseException:
            self.close()
            raise

    def __getitem__(self, index):
        return self.machines[index]

    def __len__(self):
        return len(self.machines)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.stack.close()

    def _boot(self, name, number, disk=None):
        m = self.system.boot(name, number, self.net, disk)
        self.stack.callback(m.close)
        self.stack.callback(self._report, m)
        return m

    def _report(self, m):
        if m.is_on() and (output := m.attempt(self.report, 10)[1]):
            self.log("the end of %s:\n%s" % (m.name, output))

    def add(self, name, disk=None):
        """Returns a further machine, which has the next free address."""
        self.machines.append(self._boot(name, len(self) + 1, disk))
        return self.machines[-1]

    def replace(self, old):
        """Destroys a machine, and returns an empty one with the same name and address."""
        old.close()
        shutil.rmtree(old.place)
        index = self.index(old)
        self.machines[index] = self._boot(old.name, index + 1)
        return self.machines[index]

    def form_cluster(self, members=None, flags="", command="init"):
        """Runs the command on the first machine, and the join commands that it prints on the other members. These are
        all machines, or that many. Each member gets the flags, in which {address} stands for its own."""
        first, *others = self.machines[:members]
        output = first.say("%s %s --tokens %d %s" % (first.program, command, len(others), flags.format(address=first.address)),
                           "enabled and running")
        if command.startswith("init"):
            self.recovery_key = re.search(r"keelfs-recovery-\w+", output)[0]
        for m, join in zip(others, re.findall(r"keelfs join .*", output), strict=True):
            m.join("%s %s" % (join, flags.format(address=m.address)))
