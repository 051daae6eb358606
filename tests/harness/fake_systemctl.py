"""A machine of joined.py on which keelfs believes that systemd runs."""

import os
import pathlib

from harness.joined import machines

# Knows the units that are installed, and records its other calls.
SYSTEMCTL = """#!/bin/sh
[ "$2" != cat ] || exec test -e "$KEELFS_ROOT/etc/systemd/system/$4"
echo "$2" >>"$KEELFS_ROOT/calls"
"""


def machine_with_systemd():
    m, = machines("n1")
    for folder in "run/systemd/system", "sbin", "etc":
        os.makedirs(os.path.join(m.root, folder))
    m.write("systemctl", SYSTEMCTL)
    os.chmod(m.root + "/systemctl", 0o755)
    m.environment["PATH"] = m.root + ":" + os.environ["PATH"]
    return m, pathlib.Path(m.root)
