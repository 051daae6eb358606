"""Prepares a machine's disk before its first boot, and the host's program for its Debian."""

import os
import pathlib
import re
import shutil
import stat
import subprocess

from harness import tap

# These would act on the host's kernel, or start work at arbitrary times.
MASKED = """systemd-sysctl.service systemd-binfmt.service systemd-modules-load.service systemd-pstore.service
    systemd-random-seed.service systemd-remount-fs.service kmod-static-nodes.service modprobe@.service
    proc-sys-fs-binfmt_misc.automount sys-kernel-config.mount sys-kernel-debug.mount sys-kernel-tracing.mount
    dev-hugepages.mount sys-fs-fuse-connections.mount systemd-repart.service systemd-logind.service getty.target
    timers.target e2scrub_reap.service""".split()
TUN = "d /dev/net\nc /dev/net/tun 0666 - - - 10:200\n"
LIBRARIES = "/opt/host"
PREPARE = """cd "$0"
mount -t proc proc proc
mount -t tmpfs tmpfs dev
cp -a /dev/null dev
ln -s /proc/self/fd dev/fd
exec setpriv --bounding-set=-all,+chown,+dac_override,+fowner,+fsetid,+setgid,+setuid,+sys_chroot \
    chroot . env -i PATH=/usr/sbin:/usr/bin bash -ec ". /entry; prepare; edit $1"
"""


def run(*command):
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    tap.expect(done.returncode == 0, "%s failed: %s" % (command[0], done.stdout[-500:]))


def pack_program(program, to):
    """Makes a layer with /keelfs and the host's libraries, because Debian 12's may be too old for it. Returns `to`."""
    folder = pathlib.Path(to + LIBRARIES)
    folder.mkdir(parents=True)
    shutil.copy(program, to + "/keelfs")
    listing = subprocess.run(["ldd", program], capture_output=True, text=True).stdout
    for library in re.findall(r"(/\S+) \(0x", listing):
        shutil.copy(library, folder)
    for loader in folder.glob("ld-*"):  # a static program has none
        run("patchelf", "--set-interpreter", "%s/%s" % (LIBRARIES, loader.name), to + "/keelfs")
        run("patchelf", "--force-rpath", "--set-rpath", LIBRARIES, to + "/keelfs")
    return to


def put_program(m, layer, path):
    """Copies the program of pack_program() to a running machine, with the libraries that it lacks."""
    m.put(path, pathlib.Path(layer, "keelfs").read_bytes())
    m.must("chmod +x " + path)
    for library in pathlib.Path(layer + LIBRARIES).iterdir():
        if not m.path(LIBRARIES + "/" + library.name).exists():
            m.put(LIBRARIES + "/" + library.name, library.read_bytes())


def accounts(root, table):
    """Returns the rows of /etc/passwd or /etc/group."""
    return [line.split(":") for line in pathlib.Path(root, "etc", table).read_text().splitlines()]


def renumber(root, base, layer, offset):
    """Moves the accounts of the service's packages up, and gives their numbers to others that were installed first."""
    def added(table):
        names = {row[0] for row in accounts(base, table)}
        return {int(row[2]): int(row[2]) + offset for row in accounts(root, table) if row[0] not in names}

    def moved(numbers, old):
        return numbers.get(int(old), int(old))

    uids, gids = added("passwd"), added("group")
    no_login = ["", "/nonexistent", "/usr/sbin/nologin"]
    users = [[name, x, moved(uids, uid), moved(gids, gid), *rest] for name, x, uid, gid, *rest in accounts(root, "passwd")]
    users += [["other%d" % uid, "x", uid, 65534, *no_login] for uid in uids]
    users += [["member%d" % gid, "x", 2000 + gid, gid, *no_login] for gid in gids]
    groups = [[name, x, moved(gids, gid), members] for name, x, gid, members in accounts(root, "group")]
    groups += [["other%d" % gid, "x", gid, ""] for gid in gids]
    for table, rows in ("passwd", users), ("group", groups):
        (root / "etc" / table).write_text("".join(":".join(map(str, row)) + "\n" for row in rows))
    for original in layer.rglob("*"):
        old, path = original.lstat(), root / original.relative_to(layer)
        if old.st_uid in uids or old.st_gid in gids:
            os.lchown(path, moved(uids, old.st_uid), moved(gids, old.st_gid))
            if not stat.S_ISLNK(old.st_mode):
                path.chmod(stat.S_IMODE(old.st_mode))  # chown clears the set-ID bits


def make(place, service, layer, base, id_offset, number):
    """Returns a disk for machines.Machine, on which the service is configured with `number`."""
    root, upper, work = (pathlib.Path(place, part) for part in ("root", "upper", "work"))
    for folder in root, upper, work:
        folder.mkdir(parents=True)
    run("mount", "-t", "overlay", "overlay", "-o", "lowerdir=%s:%s,upperdir=%s,workdir=%s" % (layer, base, upper, work), root)
    try:
        (root / "entry").write_text(service.script)
        (root / "etc/tmpfiles.d/tun.conf").write_text(TUN)
        for unit in MASKED:
            (root / "etc/systemd/system" / unit).symlink_to("/dev/null")
        (root / "usr/sbin/policy-rc.d").unlink()
        if id_offset:
            renumber(root, base, layer, id_offset)
        run("unshare", "--net", "--mount", "--pid", "--uts", "--fork", "sh", "-ec", PREPARE, root, str(number))
    finally:
        run("umount", root)
    return upper
