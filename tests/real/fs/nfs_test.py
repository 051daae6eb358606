#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real nfs" tier=manual
"""Exports mounts with the kernel's NFS server, and compares them with an export of tmpfs.

It takes over the machine's NFS server, so it runs only in a guest:
    tests/kernel/run 6.12 env KEELFS=build/cmd/keelfs KEELFS_SLOW=5 tests/real/fs/nfs_test.py
"""

import fcntl
import os
import subprocess
import tempfile

from harness import rig, tap
from harness.calls import put, read
from harness.member import Member
from harness.tap import expect, expect_equal, test

TOP = "/run/exports"
VERSIONS = ("3", "4.2")
MOUNTS = {"checked": "allow_other,consistency=serializable", "shared": "allow_other", "default": "timeout=60s"}
USERS = {"root": (0, []), "member": (1000, [77]), "other": (1001, [])}
SERVER = f"""
modprobe -a nfsd nfsv3 nfsv4 loop overlay
mount --bind /dev/null /etc/nfs.conf  # Its manage-gids would discard the groups that the client sends.
mount -t tmpfs none /var/lib/nfs
mkdir -p /var/lib/nfs/{{v4recovery,sm,sm.bak}} /run/rpcbind {TOP}/local
touch /var/lib/nfs/{{etab,rmtab}}
mount -t nfsd nfsd /proc/fs/nfsd
mount -t tmpfs none {TOP}/local
exportfs -i -o ro,fsid=0,no_subtree_check 127.0.0.1:{TOP}
for path in {TOP}/*; do exportfs -i -o rw,fsid=$((++n)),no_root_squash,no_subtree_check 127.0.0.1:$path; done
rpcbind; rpc.statd --no-notify; rpc.mountd; rpc.nfsd -H 127.0.0.1 -G 10 -L 10 4
"""
# Each step runs on the client. $S is the same directory on the server.
STEPS = [
    ("root", "echo one >f; echo two >>f; cat f $S/f; echo 3 >f; cat f $S/f"),
    ("root", "echo server >$S/f; cat f; echo n >n; mv n f; ln -s f s; cat s $S/f"),
    ("root", "seq 200000 >big; cksum <$S/big; truncate -s 6 big; cat big $S/big"),
    ("root", "mkdir -m 777 u; mkdir -m 770 team; mkdir -m 700 p; echo x | tee secret group denied setid p/f"),
    ("root", "chgrp 77 team group denied; chmod 600 secret; chmod 660 group; chmod 604 denied; chmod 6777 setid"),
    ("root", "cat secret group denied p/f; ls p team"),  # This fills the client's cache.
    *[(user, step) for user in ("member", "other") for step in (
        "cat secret group denied p/f; ls p team; echo x >>f; rm -f f; chmod 666 secret",
        "echo more >>group; touch group; ln group u/link$UID",
        "echo t >team/a; mv team/a team/b; mkdir team/d; ls team; rm -r team/b team/d",
        "echo o >u/$UID; chgrp 77 u/$UID; chmod 2750 u/$UID; chown 0 u/$UID; stat -c '%a %u %g' $S/u/$UID",
        "umask 222; f=u/ro$UID; echo ro >$f; cp -p $f $f.2; echo again >>$f; cat $S/$f*; stat -c %a $S/$f*")],
    ("other", "echo y >>setid; stat -c %a $S/setid; cat $S/setid"),
    ("root", "cat $S/group $S/f; rm -r ./*; ls $S"),
]


def shell(script, user="root", **options):
    uid, groups = USERS[user]
    return subprocess.run(["bash", "-c", script], user=uid, group=uid, extra_groups=groups, text=True, umask=0o22,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, **options).stdout


def mount_command(name, version):
    path = f"{TOP}/{name}" if version == "3" else "/" + name
    client = tempfile.mkdtemp(dir="/run")
    return f"mount -t nfs -o soft,retry=0,vers={version} 127.0.0.1:{path} {client}", client


def transcript(name, version):
    directory = f"{TOP}/{name}/{version}"
    os.mkdir(directory)
    command, client = mount_command(name, version)
    expect_equal(shell(command), "", "the output of mount")
    return [shell(f"S={directory}; {step}", user, cwd=f"{client}/{version}") for user, step in STEPS]


def compare_with_local(version):
    local = transcript("local", version)
    expect_equal(local[-1], "x\nmore\nn\n", "the reference, in which only the member has appended")
    rows = zip(STEPS, local, transcript("checked", version))
    wrong = [f"{step}: {actual!r} instead of {wanted!r}" for step, wanted, actual in rows if actual != wanted]
    expect(not wrong, "\n".join(wrong))


@test(limit=120)
def a_mount_without_kernel_checks_refuses_nfs_and_logs_why(nodes):
    for name in ("shared", "default"):
        put(f"{TOP}/{name}/f", b"contents")
        for version in VERSIONS:
            expect_equal(read(f"{TOP}/{name}/f"), b"contents")
            command, client = mount_command(name, version)
            output = shell(f"{command} && cat {client}/f")
            expect("denied" in output, f"NFS {version} on the {name} mount: {output}")
        tap.wait_until(lambda: MOUNTS["checked"] in nodes[name].output(), 10, "the log line")
        expect_equal(nodes[name].output().count("NFS server"), 1, "log lines")


@test(limit=120)
def loop_devices_overlays_and_a_program_named_nfsd_are_served(_):
    expect_equal(shell("""
        truncate -s 64K image; device=$(losetup -f --show image)
        echo loop | dd of=$device conv=fsync status=none; losetup -d $device; head -n 1 image
        mkdir a b /run/overlay; echo overlay >a/f
        mount -t overlay -o lowerdir=a:b none /run/overlay; cat /run/overlay/f; umount /run/overlay
        echo program >g; cp /bin/cat /run/nfsd; /run/nfsd g""", cwd=TOP + "/shared"), "loop\noverlay\nprogram\n")


@test(limit=120)
def nfs_3_behaves_as_with_a_local_filesystem(_):
    compare_with_local("3")


@test(limit=120)
def nfs_4_behaves_as_with_a_local_filesystem(_):
    compare_with_local("4.2")


@test(limit=120)
def nfs_4_respects_locks_on_the_mount_and_nfs_3_has_none(_):
    def lock(version, how):
        command, client = mount_command("checked", version)
        return shell(f"{command} && flock {how} {client}/lock echo locked")

    put(TOP + "/checked/lock", b"")
    with open(TOP + "/checked/lock", "r+") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        expect_equal(lock("4.2", "-n"), "")
    expect_equal(lock("4.2", "-w 60"), "locked\n")
    # The kernel refuses lockd's locks on a FUSE filesystem that implements locks.
    expect("No locks available" in lock("3", "-w 60"), "a lock through NFS 3 fails with ENOLCK")


class Exports(rig.NoNode):
    """One node for each of MOUNTS. The NFS server ends with the guest."""

    def __init__(self, _):
        if "KEELFS_GUEST" not in os.environ or not os.path.exists("/usr/sbin/rpc.nfsd"):
            tap.skip_all("needs nfs-kernel-server, and the nfsd of a guest of tests/kernel/run")
        super().__init__()
        self.nodes = {name: Member(mounts=[f"{TOP}/{name}"], mount_options=how) for name, how in MOUNTS.items()}
        for node in self.nodes.values():
            node.start(60)
        subprocess.run(["bash", "-ec", SERVER], check=True)

    def arguments(self):
        return (self.nodes,)

    def close(self):
        for node in self.nodes.values():
            node.close()


if __name__ == "__main__":
    tap.main(__doc__, Exports)
