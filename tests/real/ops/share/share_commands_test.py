#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real share_commands" tier=ci seconds=120
"""The listing of a machine's shares, and their removal with the package, on a machine that only seems to have systemd."""

import os
import subprocess

from harness import calls, rig, tap
from harness.cluster import Cluster
from harness.tap import expect, expect_equal, test

PRERM = os.path.join(os.path.dirname(__file__), "../../../../packaging/debian/keelfs.prerm")
# The machine shares /etc/web.
SYSTEMCTL = r"""#!/bin/sh
case "$*" in
show*keelfs-share@*)
    printf 'Id=keelfs-share@web.service\nLoadState=loaded\nActiveState=active\n'
    printf 'Environment=DIRECTORY=/etc/web KEELFS_MOUNT=%s\n' "$MOUNT" ;;
esac
"""


def run_on_machine(base, *words, **variables):
    """The command gets a /run of its own, and the stand-in for systemctl. Returns its output and its errors."""
    rig.need_root("a mount namespace")
    for name in "systemctl", "deb-systemd-invoke":
        calls.put(base + "/" + name, SYSTEMCTL.encode())
        os.chmod(base + "/" + name, 0o755)
    script = 'mount -t tmpfs run /run && mkdir -p /run/systemd/system && exec "$@"'
    environment = {"PATH": base + ":" + os.environ["PATH"], "KEELFS_ROOT": base, **rig.SANITIZERS, **variables}
    done = subprocess.run(["unshare", "--mount", "sh", "-c", script, "sh", *words], env=environment, text=True,
                          stdin=subprocess.DEVNULL, capture_output=True, timeout=20 * tap.SLOW)
    expect_equal(done.returncode, 0, done.stderr)
    return done.stdout, done.stderr


def listing(base, member):
    return run_on_machine(base, rig.keelfs(), "share", MOUNT=member.root)


@test(limit=90, needs=("unshare",))
def the_listing_does_not_wait_for_a_quorum(base):
    with Cluster(base, 2, options={1: "timeout=10m"}) as cluster:
        n1, n2 = cluster.members
        for folder in "etc/web", "keelfs-shares/etc":
            os.makedirs(n1.root + "/" + folder)
        calls.put(n1.root + "/keelfs-shares/etc/web.env", b"NAME=web\nDIRECTORY=/etc/web\nSOURCE=/etc/web\n")
        tap.wait_until(lambda: "keelfs share web --directory /etc/web" in listing(base, n1)[1], 30, "the commands")
        n2.kill()
        tap.wait_until(lambda: b"\nquorum: yes\n" not in calls.read(n1.root + "/.keelfs/status"), 30, "the outage")
        table, note = listing(base, n1)
        expect("/etc/web" in table and "does not work" in note, table + note)


@test(limit=30, needs=("unshare",))
def removing_the_package_keeps_only_the_replaced_files(base):
    records = base + "/var/lib/keelfs-share"
    run_on_machine(base, "sh", PRERM, "remove", DPKG_ROOT=base)  # without any share
    for folder in "web/blobs", "web/replaced/1", "mail":
        os.makedirs(records + "/" + folder)
    for file in "web/ledger", "web/blobs/1", "web/replaced/1/conf", "mail/ledger", "mail/reads":
        calls.put(records + "/" + file, b"")
    run_on_machine(base, "sh", PRERM, "remove", DPKG_ROOT=base)
    left = [os.path.relpath(os.path.join(at, name), records)
            for at, folders, files in os.walk(records) for name in folders + files]
    expect_equal(left, ["web", "web/replaced", "web/replaced/1", "web/replaced/1/conf"])


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
