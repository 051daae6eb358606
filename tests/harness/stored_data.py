"""The data of earlier releases in tests/compat, and what it must show."""

import glob
import hashlib
import lzma
import os
import stat
import subprocess
import tarfile

from harness import ROOT, calls, etcdctl, rig
from harness.member import Member
from harness.tap import expect_equal

RELEASES = sorted(glob.glob(os.path.join(ROOT, "tests/compat", "[0-9]*")))
NEEDS = ("etcdctl",)


def stored_member(base: str, data: str, number: int, size: int) -> Member:
    """A member of the cluster that tests/compat/make started, with its ports."""
    def url(n: int, port: int) -> str:
        return "http://127.0.0.1:%d" % (port + n)
    member = Member(os.path.join(base, "of-" + data), ["m"], os.path.join(base, data), mount_options="timeout=60s",
                    name="n%d" % number, peer_url=url(number, 36100))
    member.knows(",".join("n%d=%s" % (n, url(n, 36100)) for n in range(1, size + 1)))
    return member.serve_clients(url(number, 36000))


def unpack(archive: str, to: str) -> None:
    with tarfile.open(archive) as t:
        t.extractall(to)


def restored_from(base: str, file: str, binary: str | None = None) -> Member:
    node = stored_member(base, "restored", 1, 1)
    node.binary = binary or rig.keelfs()
    done = subprocess.run([node.binary, "snapshot", "restore", file, "--data-dir", node.data, "--name", "n1",
                           "--initial-cluster", "n1=http://127.0.0.1:36101",
                           "--initial-advertise-peer-urls", "http://127.0.0.1:36101"],
                          capture_output=True, text=True)
    expect_equal(done.returncode, 0, "exit status of snapshot restore (%s)" % done.stderr)
    return node


def rich_record(node: Member) -> list:
    """The lines of rich.shown, as this node shows them."""
    root = node.mounts[0]
    others, directories, files = [], [], []
    for folder, folders, names in os.walk(root):
        for name in folders + names:
            path = os.path.join(folder, name)
            s, shown = os.lstat(path), "./" + os.path.relpath(path, root)
            owner = "%o %d %d" % (stat.S_IMODE(s.st_mode), s.st_uid, s.st_gid)
            kind = stat.filemode(s.st_mode)[0].replace("-", "f")
            if kind == "d":
                directories.append("%s %s" % (shown, owner))
                continue
            others.append("%s %s %d %d %s %s %s" % (
                shown, kind, s.st_ino, s.st_size, "%d.%09d0" % divmod(s.st_mtime_ns, 10**9), owner,
                os.readlink(path) if kind == "l" else ""))
            if kind == "f":
                files.append(shown)

    def digest(name: str) -> str:
        return "%s  %s" % (hashlib.sha256(calls.read(os.path.join(root, name))).hexdigest(), name)
    lines = sorted(others) + sorted(directories) + [digest(name) for name in sorted(files)]
    for name, attribute in (("etc", "user.owner"), ("etc/secret", "user.note")):
        value = os.getxattr(os.path.join(root, name), attribute).decode()
        lines += ["# file: " + name, '%s="%s"' % (attribute, value), ""]
    if os.path.isdir(root + "/team"):
        ttl, quota = os.getxattr(root + "/services", "user.keelfs.default_ttl").decode(), os.statvfs(root + "/team")
        lines += ["# file: services", 'user.keelfs.default_ttl="%s"' % ttl, "", "%d %d" % (quota.f_blocks, quota.f_frsize)]
    lines.append(digest(".keelfs/at/%d/var/log" % int(calls.read(root + "/first-log-revision"))))
    for command in ("user list", "user get web", "role list", "role get app"):
        lines += etcdctl.run(node.endpoint, "--user", "root:example", *command.split()).splitlines()
    return lines + etcdctl.run(node.endpoint, "--user", "web:example", "get", "/etc/secret").splitlines()


def expect_rich(node: Member, release: str) -> None:
    with lzma.open(os.path.join(release, "rich.shown.xz"), "rt") as f:
        recorded = f.read().splitlines()
    found = rich_record(node)
    for number, (got, wanted) in enumerate(zip(found, recorded), 1):
        expect_equal(got, wanted, "line %d of rich.shown" % number)
    expect_equal(len(found), len(recorded), "number of lines")
