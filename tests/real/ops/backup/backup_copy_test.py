#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "backup_copy" tier=systemd seconds=600
"""The recipe in "Copies" of docs/operations/BACKUP.md, with rclone under a real systemd. The output is a transcript.

It takes the same variables as package_test.py."""

import contextlib
import pathlib
import re
import shutil
import subprocess

from harness import machines, rig, tap
from harness.tap import expect, test
import package_test
from leader_test import KEELFS, NEEDS, install
from package_test import TOP, wires
from systemd_test import eventually, say

tap.TESTS.clear()  # those of the imported files

SERVER = wires.Wires.address(4) + ":8080"
SETTINGS = "[server]\ntype = webdav\nurl = http://%s\n[vault]\ntype = crypt\nremote = server:\npassword = %s\n"


def form(ms, command):
    output = say(ms[0], KEELFS + command)
    for m, words in zip(ms[1:], re.findall(r"keelfs( join .*)", output)):
        say(m, KEELFS + words)
    return output


@test(limit=900, needs=(*NEEDS, "rclone"), soak="it boots six machines")
def an_erased_cluster_is_rebuilt_from_its_encrypted_copies(base):
    def boot_all(site, place):
        for n in (1, 2, 3):
            m = site.enter_context(contextlib.closing(machines.Machine(place, package_test.LOWER, "n%d" % n, net.wrap(n))))
            install(m)
            m.put("/root/.config/rclone/rclone.conf", SETTINGS % (SERVER, password))
            yield m

    rig.need_root("machines")
    enable, fetch = re.findall(r"```\n([^`]*rclone copy[^`]*)```", pathlib.Path(TOP, "docs/operations/BACKUP.md").read_text())
    password = subprocess.check_output(["rclone", "obscure", "a passphrase"], text=True)
    copies = pathlib.Path(base, "copies")
    copies.mkdir()
    with contextlib.ExitStack() as stack:
        net = stack.enter_context(contextlib.closing(wires.Wires(4)))
        stack.callback(subprocess.Popen([*net.wrap(4), "rclone", "-q", "serve", "webdav", "--addr", SERVER, copies]).kill)
        with contextlib.ExitStack() as site:
            ms = list(boot_all(site, base + "/old"))
            key = re.search(r"keelfs-recovery-\S+", form(ms, " init"))[0]
            say(ms[0], "cd /root && %s cert issue app app --prefix /app/ && %s put /app/f confidential" % (KEELFS, KEELFS))
            credential = {name: ms[0].run("cat /root/app/" + name) for name in ms[0].run("ls /root/app").split()}
            for m in ms:  # a member without backups saves one when it starts
                eventually(m, "ls /var/backups/keelfs/*.snapshot")
                say(m, "rm /var/backups/keelfs/*.snapshot && systemctl restart keelfs")
                eventually(m, "ls /var/backups/keelfs/*.snapshot")
                say(m, "set -e\n" + enable)
                eventually(m, "journalctl -u keelfs-backup-copy | grep 'copied /'")
                eventually(m, "systemctl list-timers keelfs-backup-copy.timer | grep ' 9min'")
            eventually(ms[0], KEELFS + " status | grep 'Last copy'", 90)
            say(ms[0], KEELFS + " status")
        shutil.rmtree(base + "/old")
        expect([b"confidential" in path.read_bytes() for path in copies.iterdir()] == [False] * 3, "three encrypted copies")

        ms = list(boot_all(stack, base + "/new"))
        ms[0].put("/root/recovery.key", key)
        say(ms[0], "set -e; cd /root\n" + fetch)
        form(ms, " restore /root/backup.snapshot --recovery-key-file /root/recovery.key")
        for name, text in credential.items():
            ms[2].put("/root/app/" + name, text)
        say(ms[2], "cd /root/app && %s get /app/f --endpoints $(cat endpoints) --cacert ca.crt --cert client.crt "
                   "--key client.key" % KEELFS, "confidential")
        eventually(ms[1], KEELFS + " status")


if __name__ == "__main__":
    package_test.main(__doc__)
