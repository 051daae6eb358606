"""Lists and changes a cluster's members with stock etcdctl."""

import json
import os
import subprocess

from harness import tap
from harness.tap import expect

TIMEOUT = "--command-timeout=%ds" % (15 * tap.SLOW)


def etcdctl(members, *words, ok=True):
    ends = ",".join(m.url for m in members)
    done = subprocess.run(["etcdctl", "--endpoints", ends, TIMEOUT, *words], capture_output=True,
                          text=True, env={**os.environ, "ETCDCTL_API": "3"})
    if ok:
        expect(done.returncode == 0, "etcdctl %s: %s%s" % (" ".join(words), done.stdout, done.stderr))
    return done.stdout if ok else done.stdout + done.stderr


def listed(members):
    """Maps each member's name, or its peer URL if it has not started, to its line of `member list`."""
    found = json.loads(etcdctl(members, "member", "list", "-w", "json"))["members"]
    return {m.get("name") or m["peerURLs"][0]: m for m in found}


def id_of(members, name):
    return "%x" % listed(members)[name]["ID"]
