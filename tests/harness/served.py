"""Queries a member with etcdctl and `keelfs`. etcdctl's output is the reference."""

import json
import subprocess

from harness import etcdctl, rig, tap
from harness.tap import expect


def ctl(member, *words, check=True, timeout=60 * tap.SLOW):
    """Runs etcdctl and returns its output."""
    limits = {"seconds": timeout, "timeout": timeout + 5 * tap.SLOW}
    if check:
        return etcdctl.run(member.url, *words, **limits)
    done = etcdctl.attempt(member.url, *words, **limits)
    return done.stdout + done.stderr


def keelfs(*words):
    done = subprocess.run([rig.keelfs(), *words], capture_output=True, text=True)
    return done.returncode, done.stdout, done.stderr


def fill(member, count=200, size=2000, prefix="k", step=50):
    value = "v" * size
    for n in range(0, count, step):
        puts = "".join("put %s%05d %s\n" % (prefix, i, value) for i in range(n, min(n + step, count)))
        output = etcdctl.run(member.url, "txn", input="\n%s\n\n" % puts)
        expect("SUCCESS" in output, output)


def status(member):
    return json.loads(ctl(member, "endpoint", "status", "-w", "json"))[0]["Status"]


def hash_of(member, revision=0):
    return json.loads(ctl(member, "endpoint", "hashkv", "--rev", str(revision), "-w", "json"))[0]["HashKV"]["hash"]
