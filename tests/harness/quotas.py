"""A cluster whose members have a quota, and how much of it they use."""

import os
import random
import subprocess

from harness import calls, cluster, rig, tap
from harness.tap import expect

MB = 1000000
DATA = random.Random(tap.SEED).randbytes(4 * MB)


def with_quotas(base, quotas, arguments=(), mount_options=None):
    """A cluster with a member for each quota."""
    options = {n: ",".join(filter(None, (patient, mount_options))) for n, patient in cluster.patient().items()}
    c = cluster.Cluster(base, len(quotas), options, arguments).serve_clients()
    for m, quota in zip(c.members, quotas):
        m.arguments += ["--quota-backend-bytes", str(quota)]
    return c


def keelfs(m, *words, fails=False):
    done = subprocess.run([rig.keelfs(), *words, *(["--endpoints", m.url, "--command-timeout=120s"] if m else [])],
                          capture_output=True, text=True)
    expect((done.returncode != 0) == fails, "keelfs %s: %s%s" % (" ".join(words), done.stdout, done.stderr))
    return done.stdout + done.stderr


def facts(m):
    return dict(line.split(": ", 1) for line in calls.read(m.root + "/.keelfs/status").decode().splitlines())


def stored(m):
    keelfs(m, "endpoint", "hashkv")  # waits for a flush
    return int(facts(m)["store_used_bytes"])


def restore(c, snapshot, *flags):
    m = c.members[0]
    c.stop()
    os.rename(m.data, m.data + ".before-" + os.path.basename(snapshot))
    keelfs(None, "snapshot", "restore", snapshot, "--data-dir", m.data, *flags)
    c.start()
