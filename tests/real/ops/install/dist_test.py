#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real dist" tier=soak seconds=7200 online release=archives
"""The archives of ./dev dist, on machines that have nothing else of keelfs.

KEELFS_DIST names a folder with the archives; without it, they are built. KEELFS_DEBIANS names roots that were made as
debian() does, separated by spaces; without it, one of Debian 11 and one of Debian 13 are made in the build directory."""

import functools
import os
import pathlib
import platform
import re
import shutil
import subprocess
import sys

from harness import ROOT, ports, rig, tap
from harness.fleet import Fleet
from harness.shells import ManualWires, Shell, shells_on
from harness.systems import Debian, minimal_debian
from harness.tap import expect, expect_equal, test
from harness.transcripts import TOKEN, run_page

NATIVE = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine())
SOAK = "it compiles the program twice"
PROGRAMS = "systemd-sysv,dbus,nginx-light,redis-server,curl,procps,libnss-systemd,libnss-myhostname"

BUSYBOX_MACHINE = r"""
mount --make-rprivate /
mount --bind "$1" "$1"
mount -t proc proc "$1/proc"
for name in null urandom fuse; do
    touch "$1/dev/$name"
    mount --bind "/dev/$name" "$1/dev/$name"
done
hostname "$2"
exec chroot "$1" /bin/busybox sh -c '/bin/busybox --install -s /bin && exec sh'
"""


def build_directory():
    return pathlib.Path(rig.keelfs()).parent.parent


@functools.cache
def archives():
    if "KEELFS_DIST" in os.environ:
        return pathlib.Path(os.environ["KEELFS_DIST"]).resolve()
    for program in "apt-get", "qemu-aarch64":
        rig.need_program(program)
    top = pathlib.Path(ROOT)
    subprocess.run([sys.executable, top / "packaging/dist.py", top / "build-dist"], check=True, stdout=sys.stderr)
    return top / "build-dist"


def unpacked(base, architecture):
    archive, = archives().glob("keelfs-*-linux-%s.tar.gz" % architecture)
    subprocess.run(["tar", "-xf", archive, "-C", base], check=True)
    return pathlib.Path(base, archive.name.removesuffix(".tar.gz"))


def debian(release):
    return minimal_debian(str(build_directory() / ("plain-" + release)), release, PROGRAMS)


@test(limit=3600, needs=("readelf", "sha256sum"), soak=SOAK)
def each_archive_has_a_static_program_with_its_manual_and_notices(base):
    checked = subprocess.check_output(["sha256sum", "--check", "SHA256SUMS"], cwd=archives(), text=True)
    expect_equal(checked.count(": OK"), 2, "archives with a correct checksum")
    for architecture, cpu in ("amd64", "X86-64"), ("arm64", "AArch64"):
        tree = unpacked(base, architecture)
        elf = subprocess.check_output(["readelf", "-hld", tree / "keelfs"], text=True)
        expect(cpu in elf and "INTERP" not in elf and "NEEDED" not in elf, elf)
        expect("init" in (tree / "man/man1/keelfs.1").read_text(), "the manual page lacks a command")
        expect("data\\-dir" in (tree / "man/man8/keelfs-server.8").read_text(), "the manual page lacks a flag")
        for library in ("glibc", "fuse3", "openssl", "lmdb", "libuv1", "nghttp2", "json-c", "libyaml", "protobuf-c",
                        "libarchive", "libxcrypt", "zlib", "codemirror-js", "node-js-yaml", "node-diff"):
            expect("copyright" in (tree / "notices" / (library + ".copyright")).read_text().lower(), library)
        expect((tree / "notices/Apache-2.0").exists() and (tree / "notices/LGPL-2.1").exists(), "a license is missing")


@test(limit=3600, needs=("qemu-aarch64", "etcdctl"), soak=SOAK)
def the_arm64_program_opens_the_data_of_all_releases(base):
    launcher = pathlib.Path(base, "keelfs")
    launcher.write_text('#!/bin/sh\nexec qemu-aarch64 "%s" "$@"\n' % (unpacked(base, "arm64") / "keelfs"))
    launcher.chmod(0o755)
    ports.own_network()
    names = ["what one node stored opens", "what three members stored opens",
             "a snapshot of an earlier release is restored",
             "attributes large values and users of an earlier release open"]
    program, = pathlib.Path(ROOT, "tests/real").rglob("stored_data_test.py")
    done = subprocess.run([sys.executable, program, *names], stdout=subprocess.PIPE, text=True,
                          env=dict(os.environ, KEELFS=str(launcher), KEELFS_SLOW=str(3 * tap.SLOW)))
    expect_equal(len(re.findall(r"^ok [^#]*$", done.stdout, re.M)), len(names), "passed tests of\n" + done.stdout)


def tutorial_on(base, lower, program):
    with Fleet(Debian(base, lower), "n1", "n2", "n3", "n4", network=ManualWires) as fleet:
        shells = shells_on(fleet)
        for m in fleet:
            m.put("/root/keelfs", program)
            m.run("chmod +x /root/keelfs")
        n1, n2, _, n4 = shells.values()
        n1.check("grep PRETTY_NAME /etc/os-release; systemctl --version | head -n 1; grep ^hosts /etc/nsswitch.conf")
        n1.check("! ldconfig -p | grep -E 'libfuse|liblmdb|libuv|libprotobuf|libyaml' && ! command -v fusermount3")
        wrong = run_page(shells, "getting-started/TUTORIAL.md", {})
        expect(not wrong, "\n".join(wrong))

        n1.check("id keelfs && mkdir /cluster/app && echo one >/cluster/app/conf")
        token = n1.check("keelfs token create --mount-only --prefix /app/")
        n4.check("./keelfs join --mount-only 10.0.0.1 " + TOKEN.search(token)[0], "enabled and running")
        n4.check("cat /cluster/conf", "one")
        # An upgrade to a different file keeps the mount, and the files that are open on it.
        n2.check("exec 7</cluster/app/conf; echo >>keelfs; ./keelfs install", "systemctl restart keelfs.service")
        n2.check("systemctl restart keelfs && cmp keelfs /proc/$(systemctl show -P MainPID keelfs)/exe && cat <&7", "one")
        n2.check("old=$(systemctl show -P MainPID keelfs); systemctl reload keelfs")
        n2.wait("[[ $(systemctl show -P MainPID keelfs) != $old ]] && grep one /cluster/app/conf")
        credentials = "cacert={0}/ca.crt,cert={0}/machine.crt,key={0}/machine.key".format("/etc/keelfs/pki")
        n1.check("mkdir /mnt/more && mount -t fuse.keelfs -o " + credentials + " https://10.0.0.1:2379 /mnt/more && "
                 "cat /mnt/more/app/conf && umount /mnt/more", "one")
        # These lookups would load the machine's NSS modules.
        n1.check("keelfs --endpoints unknown.invalid:2379 --dial-timeout 1s --command-timeout 1s get /a; (($? < 128))")
        page = pathlib.Path(ROOT, "docs/getting-started/INSTALL.md").read_text()
        n4.check("keelfs leave && " + " && ".join(re.findall(r"^    (.*)", page.split("# Remove the static program")[1], re.M)))
        expect_equal(n4.check("find /etc/systemd /etc/sysusers.d /usr -name '*keelfs*'"), "", "what remains")


@test(limit=3600, needs=("ip", "nsenter", "unshare"), soak=SOAK)
def the_program_alone_runs_the_tutorial_under_systemd(base):
    program = (unpacked(base, NATIVE) / "keelfs").read_bytes()
    roots = os.environ.get("KEELFS_DEBIANS", "").split() or [debian("bullseye"), debian("trixie")]
    for number, root in enumerate(roots):
        tutorial_on(os.path.join(base, str(number)), root, program)


@test(limit=3600, needs=("ip", "nsenter", "unshare", "busybox"), soak=SOAK)
def the_program_serves_mounts_beside_only_busybox(base):
    if b"ld-linux" in pathlib.Path(shutil.which("busybox")).read_bytes()[:4096]:
        raise tap.Skip("busybox is not static")
    program = unpacked(base, NATIVE) / "keelfs"
    rig.need_root("making machines")
    net, shells = ManualWires(3), []
    try:
        for number in 1, 2, 3:
            root = pathlib.Path(base, "n%d" % number)
            for folder in "bin", "dev", "etc", "proc", "root":
                (root / folder).mkdir(parents=True)
            shutil.copy(shutil.which("busybox"), root / "bin")
            shutil.copy(program, root / "bin")
            shells.append(Shell(root.name, [*net.wrap(number), "unshare", "--mount", "--uts", "--pid", "--fork", "--kill-child",
                                            "sh", "-ec", BUSYBOX_MACHINE, "machine", root, root.name]))
        n1, n2, n3 = shells

        def set_up(m, command):
            output = m.check(command, "does not run systemd")
            m.run(re.search(r"\(set -a.*", output)[0] + " </dev/null >>log 2>&1 & server=$!")
            m.wait("test -d /cluster/.keelfs")
            return TOKEN.findall(output)

        # A member with etcd's defaults, which name localhost.
        n3.run("mkdir /one; keelfs server --data-dir one --mount /one </dev/null >one.log 2>&1 & server=$!")
        n3.wait("grep 'ready to serve' one.log || ! kill -0 $server")
        n3.check("cat one.log; echo 30s >/one/timeout && keelfs get /timeout && kill $server && wait $server", "30s")

        member = set_up(n1, "keelfs init")[0]
        set_up(n2, "keelfs join 10.0.0.1 " + member)
        n1.check("mkdir /cluster/app && echo one >/cluster/app/new && mv /cluster/app/new /cluster/app/conf")
        n2.check("cat /cluster/app/conf", "one")
        n3.check("echo 10.0.0.1 first >/etc/hosts")
        token = TOKEN.search(n1.check("keelfs token create --mount-only --prefix /app/"))[0]
        set_up(n3, "keelfs join --mount-only first " + token)
        n3.check("cat /cluster/conf", "one")
        n3.check("kill $server; wait $server; ! grep keelfs /proc/mounts")

        # Without --cacert, the system's trust store counts, even if it is at RHEL's path.
        get = "keelfs --endpoints https://10.0.0.1:2379 --cert /root/machine.crt --key /root/machine.key get /app/conf"
        n2.check("cp /etc/keelfs/pki/*.crt /etc/keelfs/pki/machine.key . && mkdir -p /root/empty /etc/pki/tls/certs")
        n2.check("! KEELFS_ROOT=empty " + get)
        n2.check("cp ca.crt /etc/pki/tls/certs/ca-bundle.crt && KEELFS_ROOT=empty " + get, "one")
    finally:
        for m in shells:
            m.close()
        net.close()


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
