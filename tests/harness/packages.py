"""The Debian packages, and the system in which tests/release/debian has built them for the suite "systemd".

KEELFS_DEBIAN names that system's directory, such as build-try/trixie."""

import contextlib
import glob
import os
import pathlib
import re
import shutil
import subprocess

from harness import machine_disk, release, rig, tap
from harness.systems import Debian

DEBIAN = os.path.realpath(os.environ.get("KEELFS_DEBIAN", ""))
LOWER, PACKAGES = "{0}.layer/upper:{0}".format(DEBIAN), DEBIAN + ".layer/out"
NAMES = "keelfs", "keelfs-server"
NEEDS = ("ip", "nft", "nsenter", "unshare", "dpkg-deb")


def system(base):
    """Returns the system for a Fleet. It has the services that the tests use, but not keelfs."""
    return Debian(base, LOWER)


def current_packages(folder=PACKAGES):
    """Returns the paths of keelfs and keelfs-server."""
    return [glob.glob(os.path.join(folder, name + "_*.deb"))[0] for name in NAMES]


def released(version=release.PREVIOUS):
    """Returns the path of an earlier release's program for that system."""
    return release.build(version, cache=PACKAGES + "/released")


@contextlib.contextmanager
def _repacked(package, path):
    """Yields a folder with the package's files. With its changes, it then becomes the package `path`."""
    tree = pathlib.Path(path.removesuffix(".deb"))
    subprocess.run(["dpkg-deb", "-R", package, tree], check=True)
    yield tree
    subprocess.run(["dpkg-deb", "-Znone", "-b", tree, path], check=True, stdout=subprocess.DEVNULL)


def with_libraries(base, package):
    """Returns a copy of the package keelfs that contains the host's libraries, and so works on any Debian."""
    path = os.path.join(base, "keelfs-with-libraries.deb")
    with _repacked(package, path) as tree:
        machine_disk.pack_program(tree / "usr/bin/keelfs", str(tree))
        (tree / "keelfs").rename(tree / "usr/bin/keelfs")
        control = (tree / "DEBIAN/control").read_text()
        depends = re.search(r"^Depends: (.*)", control, re.M)[1]
        others = [name for name in depends.split(", ") if not re.match("z?lib", name)]
        (tree / "DEBIAN/control").write_text(control.replace(depends, ", ".join(others)))
    return path


def previous_packages(base, version=release.PREVIOUS):
    """Puts an earlier release's program, units and scripts into the current packages."""
    commit = release.COMMITS[version]
    binary = released(version)

    def source(name):
        return subprocess.check_output([*release.GIT, "show", "%s:packaging/%s" % (commit, name)], text=True)

    listed = subprocess.check_output([*release.GIT, "ls-tree", "-r", "--name-only", commit + ":packaging"], text=True).split()
    sources = {os.path.basename(name).removesuffix(".in"): name for name in listed}
    paths = [os.path.join(base, "previous-%s.deb" % name) for name in NAMES]
    for name, package, previous in zip(NAMES, current_packages(), paths):
        with _repacked(package, previous) as tree:
            if name == "keelfs":
                for helper in ("share", "leader"):  # only earlier releases have them
                    (tree / "usr/lib/keelfs" / helper).touch(0o755)
                (tree / "usr/lib/systemd/system/keelfs-reload@.path").touch()
            for path in [*tree.glob("usr/lib/systemd/system/*"), *tree.glob("usr/lib/keelfs/*"), tree / "DEBIAN/md5sums"]:
                if path.name in sources:
                    text = source(sources[path.name])
                    path.write_text(text.replace("@bindir@", "/usr/bin").replace("@helperdir@", "/usr/lib/keelfs"))
                else:
                    path.unlink()
            for script in ("postinst", "prerm", "postrm"):
                (tree / "DEBIAN" / script).write_text(source("debian/%s.%s" % (name, script)))
            control = tree / "DEBIAN/control"
            control.write_text(re.sub(r"(?m)(^Version: |keelfs \((?:>=|<<) )[^+]+", r"\g<1>" + version, control.read_text()))
            if name == "keelfs":
                shutil.copy(binary, tree / "usr/bin/keelfs")
    return paths


def main(description):
    if not os.path.isdir(PACKAGES):
        tap.skip_all("KEELFS_DEBIAN names no system for the machines: tests/release/debian makes one")
    os.environ["KEELFS"] = PACKAGES + "/unpacked/usr/bin/keelfs"
    tap.main(description, lambda options: rig.NoNode())
