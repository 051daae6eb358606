"""Copies of the machines of joined.py, which must not start as their originals."""

import os
import shutil
import signal

from harness import joined, rig, tap
from harness.tap import expect, expect_equal

COPY = "this machine is a copy of another machine"


def edit_settings(m, old, new):
    for name in os.listdir(m.root + "/etc/keelfs"):
        if name.endswith(".env"):
            m.write("etc/keelfs/" + name, m.read("etc/keelfs/" + name).replace(old, new))


def copy_of(m, name):
    """Copies a machine's disk, while its service is paused."""
    copy = joined.Installation(os.path.dirname(m.root), name)
    running = m.process.poll() is None
    if running:
        m.process.send_signal(signal.SIGSTOP)
    for folder in ("/etc", "/var"):
        if os.path.exists(m.root + folder):
            shutil.copytree(m.root + folder, copy.root + folder)
    if running:
        m.process.send_signal(signal.SIGCONT)
    os.mkdir(copy.mount)
    edit_settings(copy, m.root, copy.root)
    copy.command = m.command.replace(m.root, copy.root).replace(os.path.realpath(m.binary), copy.binary)
    return copy


def expect_no_start(copy):
    copy.launch()
    expect_equal(tap.ended(copy.process, 30), 2, "the exit status of the copy's service\n" + copy.log())
    expect(COPY in copy.log(), copy.log())
    expect_equal(rig.mounts_at(copy.mount), [], "the copy's mounts")
