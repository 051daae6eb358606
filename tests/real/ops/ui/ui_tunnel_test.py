#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real ui_tunnel" tier=soak seconds=900 online
"""An administrator logs in to a Debian machine with ssh, runs `sudo keelfs ui`, and follows what it prints."""

import contextlib
import dataclasses
import os
import re
import shlex
import socket
import subprocess

from harness import calls, catalogue, rig, scene, tap
from harness.browser import Browser
from harness.scene import scenario
from harness.tap import expect, expect_equal
from harness.terminal import Session

SSHD_AND_SUDO = dataclasses.replace(catalogue.read("openssh"), title="openssh-sudo", packages="openssh-server sudo")


def add_accounts(m, base):
    """Gives alice and bob a login, and only alice sudo. Returns an ssh configuration that knows the machine."""
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", base + "/key"], check=True)
    for name in "alice", "bob":
        m.must("useradd -m " + name)
        m.put("/home/%s/.ssh/authorized_keys" % name, calls.read(base + "/key.pub"))
    m.put("/etc/sudoers.d/alice", "alice ALL=(ALL) NOPASSWD: ALL\n")
    with open(base + "/config", "w") as config:
        config.write(f"Host {m.name}\nHostName {m.address}\nIdentityFile {base}/key\nIdentityAgent none\nBatchMode yes\n"
                     f"UserKnownHostsFile {base}/hosts\nStrictHostKeyChecking accept-new\n")
    return base + "/config"


@contextlib.contextmanager
def tunnel(command, config):
    words = shlex.split(command)
    port = int(words[words.index("-L") + 1].split(":")[1])

    def listens():
        expect(ssh.poll() is None, "'%s' has ended" % command)
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen([words[0], "-F", config, *words[1:]], stdin=subprocess.DEVNULL) as ssh:
        try:
            tap.wait_until(listens, 30, "the tunnel", 0.2)
            yield
        finally:
            ssh.kill()


@scenario(SSHD_AND_SUDO, machines=1)
def the_link_of_sudo_works_through_the_printed_tunnel(s, n1):
    rig.need_program("ssh", "ssh-keygen")
    base = rig.directory()
    config = add_accounts(n1, base)
    n1.must("echo one >/cluster/conf")
    with contextlib.closing(Browser(base)) as b:
        login = Session(["ssh", "-F", config, "-t", "alice@n1", "sudo keelfs ui --ttl 15m"], os.environ)
        link = tap.wait_until(lambda: re.search(r"(http://\S+)\s", login.text()), 30, "the link")[1]
        command = re.search("ssh -N .*", login.text())[0].strip()
        expect(command.endswith(" alice@n1"), command)

        with tunnel(command.replace("alice@", "bob@"), config):
            login.wait_for("Refused a connection from the local user with ID " + n1.must("id -u bob"))

        with tunnel(command, config):
            b.open(link)
            b.sees("conf", "alice@n1", limit=30)
            b.click("conf")
            b.click("Edit")
            b.type("New value", "two")
            b.click("Save")
            b.sees("Saved as revision")
            expect_equal(n1.must("cat /cluster/conf"), "two")
            change = n1.must("keelfs changes -n 1 /cluster")
            expect("alice via n1" in change, change)
        b.sees("does not respond", limit=30)

        with tunnel(command, config):  # as after the laptop has slept
            tap.wait_until(lambda: "does not respond" not in b.text(), 30, "the page's return", 0.3)
            b.click("Changes")
            b.click("Undo change " + change.split()[0])
            b.click("Undo")
            b.sees("(undone by ", limit=30)
            expect_equal(n1.must("cat /cluster/conf"), "one")
            b.click("Sign out")
            expect("The access has ended" in login.end(), login.text())


if __name__ == "__main__":
    scene.main(__doc__)
