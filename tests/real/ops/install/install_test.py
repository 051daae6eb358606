#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real install" tier=ci seconds=1200 disk online uninstrumented
"""The Debian packages are built, installed and started as docs/getting-started/INSTALL.md says.

The first test's machines have a script in place of systemd. The second has a real one, on the Debian of
tests/catalogue/README.md. It is the short form of the suite "systemd", which runs only for a release."""

import glob
import os
import pathlib
import re
import shutil
import subprocess
import tempfile

from harness import ROOT, rig, stand_in, tap
from harness.fleet import Fleet
from harness.packages import current_packages, with_libraries
from harness.shells import host_copies
from harness.tap import expect_equal, test

BUILD = tempfile.TemporaryDirectory(prefix="keelfs-packages-")
BUILDERS = "dpkg-buildpackage", "dh"

# Saves minutes: an object that the tests' own build has is copied. tests/release/debian really compiles the packages.
COMPILER = """#!/bin/sh
for word; do
    [ "$previous" = -o ] && [ "${word%.o}" != "$word" ] && cp "$BUILT/$word" "$word" 2>/dev/null && exit
    previous=$word
done
exec cc "$@"
"""

# Without package lists, apt uses only the given files and what is installed.
APT_CONFIG = """Dir::State::Lists "/root/lists";
Dir::Cache "/root/cache";
APT::Get::Assume-Yes "true";
DPkg::Options { "--force-unsafe-io"; "--no-triggers"; };
"""


def command_of_the_manual():
    with open(os.path.join(ROOT, "docs/getting-started/INSTALL.md")) as f:
        return re.search(r"^    (apt install .*)", f.read(), re.M).group(1)


def built_packages():
    """Returns the paths of keelfs and keelfs-server. The first test that runs builds them for both."""
    folder = os.path.join(BUILD.name, "build-package")
    if not glob.glob(folder + "/*.deb"):
        build_packages(BUILD.name)
    return current_packages(folder)


def build_packages(base):
    env = dict(os.environ, DEB_BUILD_OPTIONS="noautodbgsym", DPKG_DEB_COMPRESSOR_LEVEL="0",
               CC=os.path.join(base, "compiler"), BUILT=os.path.dirname(os.path.dirname(rig.keelfs())))
    with open(env["CC"], "w") as f:
        f.write(COMPILER)
    os.chmod(env["CC"], 0o755)
    done = subprocess.run([os.path.join(ROOT, "dev"), "package", base], env=env,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    expect_equal(done.returncode, 0, "status of ./dev package (%s)" % done.stdout)


def check_manual(base, packages, pages):
    """The pages are installed as they are in the tree."""
    for package in packages:
        subprocess.run(["dpkg-deb", "-x", package, os.path.join(base, "unpacked")], check=True)
    installed = pathlib.Path(base, "unpacked/usr/share/doc/keelfs")
    for page in pages:
        expect_equal((installed / page.relative_to(ROOT)).read_bytes(), page.read_bytes(), page.name)


def install(base, machine, packages, command):
    home = os.path.join(base, machine.name, "files", "root")
    for package in packages:
        shutil.copy(package, home)
    with open(os.path.join(home, "apt.conf"), "w") as f:
        f.write(APT_CONFIG)
    machine.check("rm /usr/local/bin/keelfs && mkdir -p lists/partial cache/archives/partial")
    machine.check("APT_CONFIG=/root/apt.conf " + command)
    unit = machine.check("cat /lib/systemd/system/keelfs.service || cat /usr/lib/systemd/system/keelfs.service")
    expect_equal(re.findall(r"^ExecStart=(\S+) server$", unit, re.M),
                 machine.check("type -p keelfs").split(), "the unit's program")
    machine.check("id keelfs")


@test(limit=900, needs=("ip", "unshare", *BUILDERS, "apt"))
def installed_packages_make_a_member_and_a_cluster(base):
    rig.need_root("making machines")
    packages = built_packages()
    check_manual(base, packages, pathlib.Path(ROOT, "docs").rglob("*.md"))
    with host_copies(base, 4) as machines:
        *members, alone = machines
        install(base, alone, packages, command_of_the_manual())
        for member in members:  # dpkg is faster
            install(base, member, packages, "dpkg --force-unsafe-io --no-triggers -i keelfs*.deb")
        expect_equal(alone.check("systemctl start keelfs && echo 30s >/cluster/timeout && keelfs get /timeout").splitlines()[:2],
                     ["/timeout", "30s"], "the key on a single member")
        for number, member in enumerate(members, 1):
            # The example in the installed settings, with this machine's name and address and without TLS.
            member.check(r"sed -i -E '/^#ETCD_(NAME|INITIAL_CLUSTER|\w+_URLS)=/ { s/^#//; s/https:/http:/g; "
                         r"/CLUSTER=/! s/(=n|10\.0\.0\.)1/\1%d/g }' /etc/default/keelfs" % number)
            member.begin("systemctl start keelfs")
        for member in members:
            member.end()
        members[0].check("echo 60s >/cluster/timeout")
        for member in members:
            expect_equal(member.check("cat /cluster/timeout"), "60s\n", "the file on " + member.name)


@test(limit=900, needs=(*BUILDERS, "patchelf"))
def the_packages_share_a_service_under_systemd_and_return_after_a_reboot(base):
    rig.need_root("making machines")
    system = stand_in.StandInSystem()
    program, server = built_packages()
    packages = with_libraries(base, program), server
    with Fleet(system, "n1", "n2", "web", report=stand_in.REPORT) as fleet:
        n1, n2, web = fleet
        for m in fleet:
            stand_in.runs(m, "local")
            m.install_packages(packages)
            m.program = "keelfs"  # not the system's /keelfs, which has no package
        n1.say("! systemctl is-active keelfs")
        fleet.form_cluster(members=2)
        web.join(n1.invitation(" --mount-only"))
        for m in fleet:
            m.say(stand_in.SHARE)
        stand_in.edit(n2, "before")
        stand_in.all_run(fleet, "before")
        for m in fleet:
            m.say("keelfs share app --publish")  # it waits for the end of the trial
        for m, unit in (n2, "keelfs"), (web, "keelfs-mount"):
            m.reboot()
            m.await_boot()
            m.say("readlink /proc/%s/exe" % m.main_pid(unit), "/usr/bin/keelfs")
            expect_equal(stand_in.loads(m), ["before"], "what the service on %s has loaded since the boot" % m.name)
        stand_in.edit(web, "after")
        stand_in.all_run(fleet, "after")
        for m in fleet:
            stand_in.is_well(m)


if __name__ == "__main__":
    with BUILD:
        tap.main(__doc__, lambda options: rig.NoNode())
