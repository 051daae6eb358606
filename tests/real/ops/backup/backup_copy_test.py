#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "backup_copy" tier=systemd seconds=600
"""The recipe in "Copies" of docs/operations/BACKUP.md, with rclone under a real systemd. The output is a transcript.

It takes the variable of harness/packages.py."""

import pathlib
import re
import subprocess

from harness import ROOT, packages
from harness.fleet import Fleet
from harness.packages import NEEDS
from harness.tap import expect, test
from torture.wires import Wires

SERVER = Wires.address(4) + ":8080"
SETTINGS = "[server]\ntype = webdav\nurl = http://%s\n[vault]\ntype = crypt\nremote = server:\npassword = %s\n"


@test(limit=900, needs=(*NEEDS, "rclone"), soak="it boots six machines")
def an_erased_cluster_is_rebuilt_from_its_encrypted_copies(base):
    def install():
        for m in ms:
            m.install_program()
            m.put("/root/.config/rclone/rclone.conf", SETTINGS % (SERVER, password))

    enable, fetch = re.findall(r"```\n([^`]*rclone copy[^`]*)```", pathlib.Path(ROOT, "docs/operations/BACKUP.md").read_text())
    password = subprocess.check_output(["rclone", "obscure", "a passphrase"], text=True)
    copies = pathlib.Path(base, "copies")
    copies.mkdir()
    with Fleet(packages.system(base), "n1", "n2", "n3", spare=1) as ms:
        ms.stack.callback(subprocess.Popen([*ms.net.wrap(4), "rclone", "-q", "serve", "webdav", "--addr", SERVER, copies]).kill)
        install()
        ms.form_cluster()
        ms[0].say("cd /root && keelfs cert issue app app --prefix /app/ && keelfs put /app/f confidential")
        credential = {name: ms[0].run("cat /root/app/" + name) for name in ms[0].run("ls /root/app").split()}
        for m in ms:  # a member without backups saves one when it starts
            m.eventually("ls /var/backups/keelfs/*.snapshot")
            m.say("rm /var/backups/keelfs/*.snapshot && systemctl restart keelfs")
            m.eventually("ls /var/backups/keelfs/*.snapshot")
            m.say("set -e\n" + enable)
            m.eventually("journalctl -u keelfs-backup-copy | grep 'copied /'")
            m.eventually("systemctl list-timers keelfs-backup-copy.timer | grep ' 9min'")
        ms[0].eventually("keelfs status | grep 'Last copy'", 90)
        ms[0].say("keelfs status")
        for m in ms:
            m.close()
        expect([b"confidential" in path.read_bytes() for path in copies.iterdir()] == [False] * 3, "three encrypted copies")

        for m in ms:
            ms.replace(m)
        install()
        ms[0].put("/root/recovery.key", ms.recovery_key)
        ms[0].say("set -e; cd /root\n" + fetch)
        ms.form_cluster(command="restore /root/backup.snapshot --recovery-key-file /root/recovery.key")
        for name, text in credential.items():
            ms[2].put("/root/app/" + name, text)
        ms[2].say("cd /root/app && keelfs get /app/f --endpoints $(cat endpoints) --cacert ca.crt --cert client.crt "
                  "--key client.key", "confidential")
        ms[1].eventually("keelfs status")


if __name__ == "__main__":
    packages.main(__doc__)
