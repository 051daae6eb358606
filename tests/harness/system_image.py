"""The machines' files: a Debian 12, and two layers with each service. They are built once, outside the checkout."""

import fcntl
import os
import pathlib
import subprocess

from harness import ROOT, machines, rig, tap

DEFAULT = os.environ.get("KEELFS_CATALOGUE", "/var/cache/keelfs-catalogue")
BUILDER = os.path.join(ROOT, "tests/harness/build-image")


class Image:
    def __init__(self, path=DEFAULT):
        self.path = pathlib.Path(path).resolve()
        self.base = self.path / "base"

    def layer(self, service, number):
        """The machines after the second are copies of it."""
        return self.path / "layers" / service.title / ("n%d" % min(number, 2))

    def debs(self, service, *packages):
        """Returns the files of those of the packages that the service's installation has added to the base."""
        return [path for name in packages for path in (self.layer(service, 1).parent / "debs").glob(name + "_*.deb")]

    def has(self, service):
        layer = self.layer(service, 1)
        return (layer.parent / "done").exists() and (layer.parent / "debs").exists() and all(
            (layer / "var/lib/dpkg/info" / (package + ".list")).exists() for package in service.packages.split())

    def provide(self, services):
        """Builds what is missing, or raises tap.Skip if the machines cannot run here."""
        rig.need_root("the catalogue")
        rig.need_program("apt-get", "ip", "nsenter", "unshare", "patchelf")
        machines.cgroups()
        if (self.path / "base.done").exists() and all(map(self.has, services)):
            return  # without waiting for another process's build
        self.path.mkdir(parents=True, exist_ok=True)
        if subprocess.check_output(["stat", "-fc%T", self.path], text=True).strip() == "overlayfs":
            raise tap.Skip("%s is on an overlay, which cannot hold layers: set KEELFS_CATALOGUE" % self.path)
        with open(self.path / "lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not (self.path / "base.done").exists():
                self.build("base")
            for service in services:
                if not self.has(service):
                    self.build(service.title, *service.packages.split())

    def build(self, name, *packages):
        tap.note("installing %s in %s" % (name, self.path))
        done = subprocess.run([BUILDER, self.path, name, *packages], stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, errors="replace", umask=0o022)
        tap.expect(done.returncode == 0, "cannot install %s:\n%s" % (name, done.stdout[-2000:]))
