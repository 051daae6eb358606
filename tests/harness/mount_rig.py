"""A member with several kinds of mount, as the rig of a test program."""

import contextlib
import os
import tempfile

from harness import commands, remote, rig, tap
from harness.member import standalone

ARRIVES = 10


class MountRig:
    """A member with the mounts `own` and `member`, and a `keelfs mount` for each name and options in `modes`."""

    plain = None

    def __init__(self, modes):
        rig.keelfs()
        rig.need_fuse()
        self.modes, self.processes = modes, []

    def ensure(self):
        if self.processes:
            return
        self.server = standalone(mounts=("own", "member"), mount_options=rig.PATIENT + ",publish_idle=200ms")
        self.base = self.server.base
        self.roots = {name: f"{self.base}/{name}" for name in ("own", "member")}
        self.processes = [self.server]
        self.server.start()
        self.mounts = {name: self.mount(name, self.modes[name].format(base=self.base)) for name in self.modes}
        self.roots.update({name: mount.root for name, mount in self.mounts.items()})

    def mount(self, name, options):
        mount = remote.Remote(self.base, self.server.endpoint, name, f"{rig.PATIENT},{options}".rstrip(","))
        self.processes.append(mount)
        mount.start()
        return mount

    def fresh(self):
        """The name of a new directory, which every mount shows."""
        name = "/" + os.path.basename(tempfile.mkdtemp(prefix="d", dir=self.roots["own"]))
        tap.wait_until(lambda: all(os.path.isdir(root + name) for root in self.roots.values()), ARRIVES, name)
        return name

    def ctl(self, *words):
        commands.output(self.server, *words)

    def arguments(self):
        return (self,)

    def unhang(self):
        for process in self.processes:
            process.unhang()

    def after(self):
        text = "".join(f"{p.log} died:\n{p.output()[-3000:]}\n" for p in self.processes if not p.alive())
        if text:
            self.close()
        return text

    def close(self):
        for process in reversed(self.processes):
            process.close()
        self.processes = []


@contextlib.contextmanager
def rig_of_its_own(modes):
    with contextlib.closing(MountRig(modes)) as site:
        site.ensure()
        yield site
