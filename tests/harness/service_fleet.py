"""A Fleet whose machines all run the same service of the catalogue."""

import concurrent.futures
import dataclasses
import time
import typing

from harness import catalogue, probes, tap
from harness.fleet import Fleet
from harness.machines import HOSTS, Machine
from harness.system_image import Image
from harness.systems import ServiceSystem

FIRST_NUMBER, OTHERS_NUMBER = 100, 101  # in the local files of the first machine, and of the others
ID_STEP = 20
START_SECONDS = 120


@dataclasses.dataclass
class Settings:
    program: str
    image: Image
    share: str = catalogue.SHARE
    machines: int = 2
    equal_ids: bool = False
    patience: float = 15  # seconds in which a change must reach the daemons
    clock: typing.Callable = time.monotonic


def local_number(n):
    return FIRST_NUMBER if n == 1 else OTHERS_NUMBER


class UnequalSystem(ServiceSystem):
    """The machines differ in the service's setting and in the IDs of its accounts. They know each other's names."""

    def __init__(self, service, settings):
        super().__init__(settings.image, service, settings.program)
        self.id_step = 0 if settings.equal_ids else ID_STEP

    def make_disk(self, number):
        return super().make_disk(number, self.id_step * (number - 1), local_number(number))

    def hosts(self, net):
        return HOSTS + "".join("%s\tn%d.test n%d\n" % (net.address(n), n, n) for n in range(1, net.count + 1))


class ServiceFleet(Fleet):
    """It changes the namespaces of its process, so each needs a process of its own. `stack` takes it down."""

    def __init__(self, stack, service, settings, log):
        super().__init__(UnequalSystem(service, settings), *("n%d" % n for n in range(1, settings.machines + 1)),
                         report="journalctl -q -n 600 -o short-precise", log=log)
        stack.push(self)
        self.service, self.settings = service, settings
        self.pool = stack.enter_context(concurrent.futures.ThreadPoolExecutor(settings.machines))
        for n, m in enumerate(self, 1):
            tap.wait_until(lambda: m.attempt("systemctl is-active multi-user.target")[0] == 0 and
                           probes.number(m) == local_number(n), START_SECONDS, "the service's start on " + m.name, pause=0.4)

    def set_up(self, members=None):
        """Forms the cluster. With a number of members, the further machines only mount."""
        self.form_cluster(members, "--address {address}")  # a service may add an interface
        for m in self[members or len(self):]:
            m.join(self[0].invitation(" --mount-only"))
        for m in self:
            m.usual_warnings = set(m.warnings())
        self.log("warnings that do not count: %s" % [m.usual_warnings for m in self])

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

    def each(self, function):
        return list(self.pool.map(function, self.machines))

    def numbers(self):
        return self.each(probes.number)

    def activity(self):
        return self.each(probes.activity)

    def warnings(self):
        return self.each(Machine.warnings)

    def within(self, condition, share_of_patience=1):
        """Polls until the condition is true or the time is over, and returns its last value."""
        end = self.settings.clock() + self.settings.patience * share_of_patience
        while not (value := condition()) and self.settings.clock() < end:
            time.sleep(0.3)
        return value
