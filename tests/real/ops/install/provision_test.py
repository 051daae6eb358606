#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "provision" tier=systemd seconds=600
"""The Ansible play and the cloud-init file of examples/provision, from the packages under a real systemd.

It takes the same variables as package_test.py. cloud-init itself is not run, because it would look
for a metadata service: the test writes the files and runs the script."""

import os
import pathlib
import re
import shutil
import subprocess

import package_test
from harness import machines, tap
from harness.tap import expect, expect_equal, test
from package_test import install, wires
from systemd_test import boot, eventually, say

tap.TESTS.clear()  # those of the imported programs

EXAMPLES = pathlib.Path(package_test.TOP, "examples", "provision")
# Takes the place of ssh: the last two arguments are the host and the command.
SSH = """#!/bin/bash
exec nsenter --target "$(cat "$(dirname "$0")/${*: -2:1}.pid")" --mount --uts --ipc --net --pid --cgroup --root --wd \\
    env -i HOME=/root LC_ALL=C.UTF-8 PATH=/usr/sbin:/usr/bin:/sbin:/bin sh -c "${*: -1}"
"""


def play(here):
    """Returns the number of changes on each host."""
    done = subprocess.run(
        ["ansible-playbook", "--become", "-i", here / "inventory.ini", EXAMPLES / "ansible.yaml"],
        env=dict(os.environ, LC_ALL="C.UTF-8", HOME=str(here), ANSIBLE_SSH_EXECUTABLE=str(here / "ssh"),
                 ANSIBLE_PIPELINING="1", ANSIBLE_REMOTE_USER="root", ANSIBLE_PYTHON_INTERPRETER="/usr/bin/python3"),
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    tap.note(done.stdout)
    expect(done.returncode == 0 and "keelfs1-" not in done.stdout, "the play failed, or printed a token")
    return {host: int(count) for host, count in re.findall(r"^(\w+) +: ok=\d+ +changed=(\d+)", done.stdout, re.M)}


def run_the_play(here, n1, n2, n3, web1):
    here.mkdir()
    shutil.copy(EXAMPLES / "inventory.ini", here)
    (here / "ssh").write_text(SSH)
    (here / "ssh").chmod(0o755)
    for m in (n1, n2, n3, web1):
        (here / (m.name + ".pid")).write_text(m.first)
    expect(all(play(here).values()), "the first run skipped a host")
    expect_equal((here / "keelfs-recovery-key").stat().st_mode & 0o777, 0o600)
    say(web1, "echo app >/cluster/a")
    say(n3, "grep app /cluster/app/a && mkdir /cluster/new && echo new >/cluster/new/a")
    expect_equal(play(here), {"n1": 0, "n2": 0, "n3": 0, "web1": 0}, "changes of the second run")
    (here / "inventory.ini").write_text((here / "inventory.ini").read_text().replace("/app/", "/new/"))
    expect_equal(play(here), {"n1": 0, "n2": 0, "n3": 0, "web1": 1}, "changes after an edit of the inventory")
    eventually(web1, "grep new /cluster/a")


def boot_from_user_data(n1, auto):
    import yaml  # Ansible needs it too

    text = (EXAMPLES / "cloud-init.yaml").read_text()
    token = n1.run(re.search(r"keelfs token create .*", text)[0] + " --remove-after 20s 2>/dev/null").strip()
    for file in yaml.safe_load(text.replace("TOKEN", token).replace("10.0.0.", "10.77.0."))["write_files"]:
        auto.put(file["path"], file["content"])
        auto.run("chmod %s %s" % (file["permissions"], file["path"]))
    script = "/var/lib/cloud/scripts/per-boot/keelfs"
    say(auto, script, "Joined")
    say(auto, script, "already joined")
    say(n1, "keelfs cert issue ci /root/ci --deploy nginx && cp -a /etc/nginx /root/nginx && touch /root/nginx/marker")
    deploy = ('cd /root && keelfs deploy nginx nginx --wait 1s --endpoints "$(cat ci/endpoints)" --cacert ci/ca.crt '
              '--cert ci/client.crt --key ci/client.key')
    eventually(n1, "keelfs deploy nginx --status | grep auto")
    say(n1, deploy, "to 1 machine")
    auto.close()
    eventually(n1, "! keelfs machine list | grep auto && ! keelfs deploy nginx --status | grep auto && keelfs status")
    boot(auto)
    say(auto, script, "Joined")
    eventually(n1, "keelfs deploy nginx --status | grep auto")
    say(n1, "touch /root/nginx/second && " + deploy, "to 1 machine")
    say(auto, "ls /etc/nginx/marker /etc/nginx/second")


@test(limit=900, needs=("ip", "nsenter", "unshare", "ansible-playbook"))
def the_play_and_the_user_data_set_machines_up(base):
    net = wires.Wires(5)
    tap.AT_END.insert(0, net.close)
    ms = []
    tap.AT_END.insert(0, lambda: [m.close() for m in ms])
    for number, name in enumerate(("n1", "n2", "n3", "web1", "auto"), 1):
        ms.append(machines.Machine(base, package_test.LOWER, name, net.wrap(number)))
        install(ms[-1], "keelfs_*", *(["keelfs-server_*"] if number <= 3 else []))
    run_the_play(pathlib.Path(base, "controller"), *ms[:4])
    boot_from_user_data(ms[0], ms[4])


if __name__ == "__main__":
    package_test.main(__doc__)
