#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "provision" tier=systemd seconds=600
"""The Ansible play and the cloud-init file of examples/provision, from the packages under a real systemd.

It takes the variable of harness/packages.py. cloud-init itself is not run, because it would look
for a metadata service: the test writes the files and runs the script."""

import os
import pathlib
import re
import shutil
import subprocess

from harness import ROOT, packages, tap
from harness.fleet import Fleet
from harness.packages import current_packages
from harness.tap import expect, expect_equal, test

EXAMPLES = pathlib.Path(ROOT, "examples", "provision")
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
    web1.say("echo app >/cluster/a")
    n3.say("grep app /cluster/app/a && mkdir /cluster/new && echo new >/cluster/new/a")
    expect_equal(play(here), {"n1": 0, "n2": 0, "n3": 0, "web1": 0}, "changes of the second run")
    (here / "inventory.ini").write_text((here / "inventory.ini").read_text().replace("/app/", "/new/"))
    expect_equal(play(here), {"n1": 0, "n2": 0, "n3": 0, "web1": 1}, "changes after an edit of the inventory")
    web1.eventually("grep new /cluster/a")


def boot_from_user_data(n1, auto):
    import yaml  # Ansible needs it too

    text = (EXAMPLES / "cloud-init.yaml").read_text()
    token = n1.run(re.search(r"keelfs token create .*", text)[0] + " --remove-after 20s 2>/dev/null").strip()
    for file in yaml.safe_load(text.replace("TOKEN", token).replace("10.0.0.", "10.77.0."))["write_files"]:
        auto.put(file["path"], file["content"])
        auto.run("chmod %s %s" % (file["permissions"], file["path"]))
    script = "/var/lib/cloud/scripts/per-boot/keelfs"
    auto.say(script, "Joined")
    auto.say(script, "already joined")
    n1.say("keelfs cert issue ci /root/ci --deploy nginx && cp -a /etc/nginx /root/nginx && touch /root/nginx/marker")
    deploy = ('cd /root && keelfs deploy nginx nginx --wait 1s --endpoints "$(cat ci/endpoints)" --cacert ci/ca.crt '
              '--cert ci/client.crt --key ci/client.key')
    n1.eventually("keelfs deploy nginx --status | grep auto")
    n1.say(deploy, "to 1 machine")
    auto.close()
    n1.eventually("! keelfs machine list | grep auto && ! keelfs deploy nginx --status | grep auto && keelfs status")
    auto.boot()
    auto.say(script, "Joined")
    n1.eventually("keelfs deploy nginx --status | grep auto")
    n1.say("touch /root/nginx/second && " + deploy, "to 1 machine")
    auto.say("ls /etc/nginx/marker /etc/nginx/second")


@test(limit=900, needs=("ip", "nsenter", "unshare", "ansible-playbook"))
def the_play_and_the_user_data_set_machines_up(base):
    ms = Fleet(packages.system(base), "n1", "n2", "n3", "web1", "auto")
    for m in ms:
        m.install_packages(current_packages()[:1] if m.name == "auto" else current_packages())
    run_the_play(pathlib.Path(base, "controller"), *ms[:4])
    boot_from_user_data(ms[0], ms[4])


if __name__ == "__main__":
    packages.main(__doc__)
