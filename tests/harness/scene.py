"""Runs a scenario of a shared service on machines of its own, as a test of the soak."""

import contextlib
import functools
import time

from harness import catalogue, probes, rig, tap
from harness.cells import Trials
from harness.service_fleet import ServiceFleet, Settings
from harness.system_image import Image

PATIENCE = 40
QUIET_SECONDS = 10  # in which a change would spread: longer than its trial
CONF = "/etc/nginx/conf.d"
RESET = "keelfs share $name --reset --yes"
PUBLISH = "keelfs share $name --publish --yes"
AWAIT = "keelfs share $name --publish"  # it fails if there is something to resolve
RESTART = "systemctl reset-failed; systemctl restart $unit $daemon"
STOP_SHARE, START_SHARE = "systemctl stop keelfs-share@$unit", "systemctl start keelfs-share@$unit"


class Scene(Trials):
    """The machines have formed a cluster, but share nothing yet."""

    def __init__(self, stack, service, machines, members):
        settings = Settings(rig.keelfs(), Image(), machines=machines, patience=PATIENCE * tap.SLOW, clock=tap.clock)
        settings.image.provide([service])
        log = []
        stack.push(lambda failure, *_: tap.note("\n".join(log)) if failure else None)
        super().__init__(ServiceFleet(stack, service, settings, log.append), None)
        self.all, self.each = self.fleet.machines, self.fleet.each
        self.fleet.set_up(members)

    def share(self, flags=""):
        self.fleet.settings.share += " " + flags
        self.fleet.share()
        self.expect_number()

    def read(self, paths):
        """Returns each machine's contents of the files, which are empty if they are missing."""
        return self.each(lambda m: m.attempt("cat %s 2>/dev/null" % paths)[1])

    def until(self, what, condition):
        value = self.fleet.within(condition)
        if not value:
            states = ["%s has %s, and warns of %s" % (m.name, probes.number(m), m.warnings())
                      for m in self.all if m.is_on()]
            raise tap.Failure("waited in vain for %s; the last edit is %d\n%s" % (what, self.wanted, "\n".join(states)))
        return value

    def eventually(self, m, script):
        self.until("'%s' on %s" % (script, m.name), lambda: m.attempt(script)[0] == 0)

    def holds(self, what, condition):
        end = time.monotonic() + QUIET_SECONDS
        while time.monotonic() < end:
            tap.expect(condition(), "this does not hold: " + what)
            time.sleep(0.5)

    def expect_number(self, *machines):
        self.until("the daemons' setting", lambda: all(probes.number(m) == self.wanted for m in machines or self.all))

    def expect_words(self, paths, *words):
        """Waits until all machines have the same files, with each word once."""
        def have_them():
            texts = self.read(paths)
            return len(set(texts)) == 1 and texts[0] and all(texts[0].split().count(word) == 1 for word in words)
        self.until("%s with %s" % (paths, words), have_them)

    def expect_warning(self, code, *machines):
        self.until("the warning " + code, lambda: all(code in m.warnings() for m in machines))

    def settle(self):
        """Waits until all daemons have the last setting, no machine warns, and no trial is in progress."""
        self.expect_number()
        self.until("the end of all warnings", lambda: not any(self.fleet.warnings()))
        self.each(lambda m: m.must(AWAIT))

    def spread(self, m, before=""):
        self.edit(m, before)
        self.settle()


def scenario(service="nginx", machines=3, members=None):
    """Registers a test that gets a Scene and its machines. `service` is an entry or its name."""
    def register(body):
        @functools.wraps(body)
        def run(_):
            with contextlib.ExitStack() as stack:
                scene = Scene(stack, catalogue.read(service) if isinstance(service, str) else service, machines, members)
                body(scene, *scene.all)
        return tap.test(limit=600, soak="boots machines")(run)
    return register


def main(description):
    tap.main(description, lambda options: rig.NoNode())
