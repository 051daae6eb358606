"""Runs a script in a mount, as root or as another user."""

import subprocess

OTHER = {"user": 65534, "group": 65534, "extra_groups": [1500]}
LIST = "find . -mindepth 1 -printf '%P %M %U:%G %l\\n' | sort; grep -r '' . | sort"


def shell(script, where, **who):
    # With PWD, bash does not call getcwd, which may briefly fail in a directory that a client has just created.
    done = subprocess.run(["bash", "-ec", script], cwd=where, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          env={"PATH": "/usr/bin:/bin", "LC_ALL": "C", "PWD": where}, umask=0o022, **who)
    return done.stdout + done.stderr
