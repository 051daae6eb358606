#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real lone_program" tier=ci seconds=180 sanitize
"""A program without a package installs itself, and starts on a small machine. dist_test.py does so under systemd."""

import json
import os
import pathlib
import re
import shutil
import subprocess
import sys

from harness import ROOT, rig, tap
from harness.fake_systemctl import machine_with_systemd
from harness.joined import machines
from harness.tap import expect, expect_equal, test


def files_below(root):
    return {path: (path.lstat().st_ino, path.lstat().st_mtime_ns) for path in root.rglob("*keelfs*") if not path.is_dir()}


@test()
def init_installs_the_units_that_meson_installs(_):
    m, root = machine_with_systemd()
    expect("Installed" in m.set_up("init", "--address", "127.0.0.1", "--mount=", "--no-start"), "init installs nothing")
    expect_equal(m.read("calls"), "daemon-reload\n")
    build = pathlib.Path(rig.keelfs()).parent.parent
    compared = 0
    for source, place in json.loads((build / "meson-info/intro-installed.json").read_text()).items():
        if "/systemd/" in place or "/lib/keelfs/" in place:
            installed = root / place.replace("/usr/local/lib/systemd", "/etc/systemd")[1:]
            without_manual = re.sub(r"^Documentation=.*\n", "", pathlib.Path(source).read_text(), flags=re.M)
            expect(installed.read_text().endswith(without_manual), "%s differs" % installed)
            compared += 1
    expect(compared >= 10, "meson installs only %d units and helpers" % compared)
    expect((root / "usr/local/bin/keelfs").read_bytes() == pathlib.Path(rig.keelfs()).read_bytes(), "the program differs")
    expect(os.access(root / "usr/local/lib/keelfs/backup-copy", os.X_OK), "the helper is not executable")
    expect_equal(os.readlink(root / "sbin/mount.fuse.keelfs"), "/usr/local/bin/keelfs")
    expect("u keelfs" in m.read("etc/sysusers.d/keelfs.conf"), "the user is not declared")


@test()
def an_upgrade_converts_the_shares_of_an_old_release_once(_):
    m, root = machine_with_systemd()
    units, share = root / "etc/systemd/system", "keelfs-share@app.service"
    for directory in (units / "app.service.wants", root / "usr/local/lib/keelfs"):
        directory.mkdir(parents=True)
    (units / "multi-user.target.wants").mkdir(exist_ok=True)
    (units / "app.service.wants" / share).symlink_to("/etc/systemd/system/keelfs-share@.service")
    for helper in ("share", "leader"):
        m.write("usr/local/lib/keelfs/" + helper, "#!/bin/sh\n")
    output = m.attempt("install").stderr
    expect("never copies its local files again" in output and "now starts at every boot" in output, output)
    for directory in ("keelfs-seeded", "multi-user.target.wants"):
        expect((units / directory / share).is_symlink(), "there is no link in " + directory)
    expect_equal(os.listdir(root / "usr/local/lib/keelfs"), ["backup-copy"], "the helpers")
    expect(share not in m.attempt("install").stderr, "the second run converts the share again")


@test()
def an_upgrade_replaces_only_what_keelfs_wrote(_):
    m, root = machine_with_systemd()
    (root / "opt/bin").mkdir(parents=True)
    m.write("opt/bin/keelfs", "an earlier release")
    m.run("install")
    expect(not (root / "usr/local").exists(), "there is a second copy of the program")
    expect((root / "opt/bin/keelfs").stat().st_size > 1 << 20, "the program is not replaced")
    unit = m.read("etc/systemd/system/keelfs.service")
    expect("ExecStart=/opt/bin/keelfs server" in unit, unit)
    units = [path.name.removesuffix(".in") for path in pathlib.Path(ROOT).glob("packaging/keelfs*")
             if path.suffix in (".in", ".timer")]
    expect_equal([name for name in units if not (root / "etc/systemd/system" / name).exists()], [], "the missing units")
    before = files_below(root)
    expect("up to date" in m.run("install"), "the second run reports a change")
    expect_equal(files_below(root), before, "the files after a second run")

    m.write("etc/systemd/system/keelfs.service", unit.replace("ExecStart=", "Outdated="))
    m.write("etc/systemd/system/keelfs-mount.service", "[Service]\n")
    m.write("etc/default/keelfs", "KEELFS_MOUNT=\n")
    masked = root / "etc/systemd/system/keelfs-agent@.service"
    masked.unlink()
    masked.symlink_to("/dev/null")
    m.run("install")
    expect_equal(m.read("etc/systemd/system/keelfs.service"), unit)
    expect_equal(m.read("etc/systemd/system/keelfs-mount.service"), "[Service]\n", "the administrator's unit")
    expect_equal(m.read("etc/default/keelfs"), "KEELFS_MOUNT=\n", "the administrator's settings")
    expect(masked.is_symlink(), "a masked unit is unmasked")


@test()
def uninstalling_removes_only_what_keelfs_installed_and_lists_the_data(_):
    m, root = machine_with_systemd()
    units = root / "etc/systemd/system"

    def create(*names):
        for name in names:
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text("# mine\n")
        return {root / name for name in names}
    create("opt/bin/keelfs")
    expect("installed nothing" in m.run("uninstall") and (root / "opt/bin/keelfs").exists(), "a mere copy is removed")
    own = create("etc/systemd/system/keelfs-mount.service", "etc/systemd/system/keelfs.service.d/override.conf",
                 "sbin/mount.keelfs", "opt/share/keelfs/notes", "etc/default/keelfs", "etc/keelfs/left/choices",
                 "srv/data.left-5/store", "srv/backups/1", "var/lib/keelfs-agent/app/a", "var/lib/keelfs-mount/unsaved/a")
    m.write("etc/keelfs/left/choices", "--backup-dir=/srv/backups\0ETCD_DATA_DIR=/srv/data\0")
    m.run("install")
    before = files_below(root)
    for name, remedy in (("system/multi-user.target.wants/keelfs.service", "systemctl disable --now keelfs\n"),
                         ("system/app.service.wants/keelfs-share@app.service", "keelfs share --stop app\n"),
                         ("system/multi-user.target.wants/keelfs-leader@a.b.service", "keelfs disable election a.b\n"),
                         ("../../usr/lib/systemd/system/keelfs-mount.service", "apt purge")):
        obstacle, = create("etc/systemd/" + name)
        expect(remedy in m.run("uninstall", status=1), "the refusal of " + name)
        obstacle.unlink()
        expect_equal(files_below(root), before, "the files after a refusal")
    for kind in "keelfs", "fuse.keelfs":
        m.write("etc/fstab", "/dev/a / ext4 defaults 0 1\nn1:2379 /conf %s _netdev 0 0\n" % kind)
        expect("/etc/fstab mounts /conf:" in m.run("uninstall", status=1), "the refusal of a mount at boot")
    m.write("etc/fstab", "/dev/a /keelfs ext4 defaults 0 1\n#n1:2379 /conf keelfs _netdev 0 0\n")

    create("etc/systemd/system/app.service.wants/keelfs-register@app.service",
           "etc/systemd/system.attached/app.service.d/keelfs-leader.conf")
    listed = re.findall(r"^  %s(/.*)" % re.escape(m.root), m.run("uninstall"), re.M)
    expect_equal(sorted(listed), ["/etc/default/keelfs", "/etc/keelfs", "/srv/backups", "/srv/data.left-5",
                                  "/var/lib/keelfs-agent", "/var/lib/keelfs-mount"])
    left = {path for top in (units.parent, *map(root.joinpath, ("etc/sysusers.d", "opt", "sbin")))
            for path in top.rglob("*") if path.is_symlink() or not path.is_dir()}
    expect_equal((left - own, {path for path in own if not path.exists()}), (set(), set()), "left, and lost")

    create("opt/bin/keelfs")
    m.run("install")
    kept = create("etc/systemd/system/multi-user.target.wants/keelfs-leader@app.service",
                  "etc/systemd/system.attached/app.service.d/keelfs-leader.conf")
    m.run("uninstall", "--for-packages")
    expect(all(path.exists() for path in kept) and not (root / "opt/bin/keelfs").exists(), "the change to the packages")


@test()
def uninstalling_without_systemd_refuses_a_member(_):
    m, root = machine_with_systemd()
    m.set_up("init", "--address", "127.0.0.1", "--mount=", "--no-start")
    (root / "run/systemd/system").rmdir()
    before = files_below(root)
    expect("keelfs leave" in m.run("uninstall", status=1), "the refusal lacks its remedy")
    expect_equal(files_below(root), before, "the files after the refusal")
    m.run("leave", "--force")
    expect("Removed" in m.run("uninstall"), "the remedy does not help")


def unpack_archive(m):
    """Makes the machine run the program from a tree like the release archive's."""
    sys.path.insert(0, str(pathlib.Path(ROOT, "packaging")))
    import dist
    tree = pathlib.Path(m.root, "archive")
    dist.write_manual(tree, rig.keelfs())
    m.binary = shutil.copy(rig.keelfs(), tree / "keelfs")
    subprocess.run(["chmod", "-R", "u=rwX,go=rX", tree], check=True)
    return tree


@test(limit=120)
def init_installs_the_manual_of_the_archive_and_uninstalling_removes_it(_):
    m, root = machine_with_systemd()
    tree = unpack_archive(m)
    m.set_up("init", "--address", "127.0.0.1", "--mount=", "--no-start", umask=0o077)
    share = root / "usr/local/share"
    for name, place in ("docs", "doc/keelfs/docs"), ("examples", "doc/keelfs/examples"), ("man", "man"):
        subprocess.run(["diff", "-r", tree / name, share / place], check=True)
        for path in (tree / name).rglob("*"):
            expect_equal((share / place / path.relative_to(tree / name)).stat().st_mode, path.stat().st_mode, str(path))

    m.binary = root / "usr/local/bin/keelfs"
    expect("up to date" in m.run("install"), "the installed program changes the units")
    units = "".join(unit.read_text() for unit in root.glob("etc/systemd/system/keelfs*.*") if unit.is_file())
    links = re.findall(r"^Documentation=(.*)", units, re.M)
    expect_equal(len(links), units.count("\nDescription="), "units that name a page")
    for link in links:
        page = re.sub(r"man:(.*)\((.)\)", r"usr/local/share/man/man\2/\1.\2", link).removeprefix("file:/")
        expect((root / page).is_file(), link + " is missing")
    for name in set(re.findall(rb"[ /]([A-Z-]{4,}\.md)\b", m.binary.read_bytes())):
        expect(list(share.rglob(name.decode())), "a message names %s, which is missing" % name)
    expect(str(share / "doc/keelfs/docs/getting-started/TUTORIAL.md") in m.run(status=2), "the help lacks the tutorial")

    m.run("uninstall")
    expect_equal([path for path in (root / "usr").rglob("*") if not path.is_dir()], [], "what remains")


@test(limit=120)
def an_upgrade_installs_only_the_pages_of_its_archive(_):
    rig.need_root("files of another user")
    m, root = machine_with_systemd()
    docs, installed = unpack_archive(m) / "docs", root / "usr/local/share/doc/keelfs/docs"
    os.chown(docs, 1234, 1234)
    expect("without its manual" in m.attempt("install").stderr and not installed.exists(), "another user's manual is used")
    os.chown(docs, 0, 0)

    m.write("usr/local/share/doc", "not a directory")
    done = m.attempt("install")
    expect(done.returncode == 0 and "Warning: cannot install the manual" in done.stderr, done.stderr)
    (root / "usr/local/share/doc").unlink()

    installed.mkdir(parents=True)
    for name in "README.md", "FORMER.md":
        (installed / name).write_text("of an earlier release")
    (docs / "private").touch(0o600)
    (docs / "link").symlink_to(root / "systemctl")
    m.run("install")
    expect_equal(sorted(os.listdir(installed)), sorted(os.listdir(pathlib.Path(ROOT, "docs"))))
    expect_equal((installed / "README.md").read_text(), (docs / "README.md").read_text())


@test()
def a_machine_with_a_package_is_left_to_it(_):
    m, root = machine_with_systemd()
    (root / "usr/lib/systemd/system").mkdir(parents=True)
    m.write("usr/lib/systemd/system/keelfs-mount.service", "")
    expect("a package" in m.run("install", status=1), "the refusal does not name the package")
    expect("keelfs-server" in m.set_up("init", "--address", "127.0.0.1", status=1), "the missing package is not named")
    expect(not (root / "etc/systemd").exists(), "units hide those of the package")


@test(limit=60, needs=("prlimit",))
def a_member_fits_into_a_small_address_space(_):
    rig.skip_with_asan("a limit on the address space")
    m, = machines("n1")
    m.set_up("init", "--address", "127.0.0.1")
    m.command = m.command.replace("exec ", "exec prlimit --as=%d " % (8 << 30))
    m.start()
    m.run("put", "/a", "1")
    m.run("defrag")
    for line in pathlib.Path("/proc/%d/maps" % m.process.pid).read_text().splitlines():
        start, end = (int(address, 16) for address in line.split()[0].split("-"))
        expect("---p" not in line or end - start < 32 << 20, "unused address space is reserved: " + line)
    m.stop()
    os.truncate(m.root + "/var/lib/keelfs/store/data.mdb", 9 << 30)
    done = subprocess.run(["sh", "-c", m.command], env=m.environment, capture_output=True, text=True)
    expect(done.returncode != 0 and "out of address space" in done.stderr, done.stderr)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
