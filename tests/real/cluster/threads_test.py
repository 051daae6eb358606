#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real threads" tier=threads seconds=300 load
"""Keeps all threads of a member busy at once, for `./dev sanitize --threads`."""

import base64
import concurrent.futures
import contextlib
import errno
import glob
import http.client
import json
import os
import random
import signal
import subprocess
import threading

from harness import calls, joined, rig, tap
from harness.tap import expect, expect_equal, test

SETTINGS = {"KEELFS_BACKUP_INTERVAL": "3s", "ETCD_SNAPSHOT_CATCHUP_ENTRIES": "10", "ETCD_LOG_LEVEL": "debug",
            "ETCD_ELECTION_TIMEOUT": "5000", "ETCDCTL_COMMAND_TIMEOUT": "120s", "ETCDCTL_DIAL_TIMEOUT": "60s"}
OPTIONS = "--mount-options=timeout=120s"


def use_files(machine, number):
    path = "%s/%s-%d" % (machine.mount, machine.name, number % 8)
    value = random.Random(number).randbytes(300000 if number % 16 == 0 else 2000)
    calls.put(path + ".new", value)
    os.rename(path + ".new", path)
    expect(calls.read(path) == value, path + " has another value")
    for name in ("n1-1", "web-1", ".keelfs/metrics"):
        with contextlib.suppress(FileNotFoundError), open(machine.mount + "/" + name, "rb") as file:
            file.read()
            file.seek(0, os.SEEK_END)


def use_api(member, number):
    def post(path, token, **fields):
        connection.request("POST", "/v3/" + path, json.dumps(fields), {"Authorization": token} if token else {})
        response = connection.getresponse()
        text = response.read().decode()
        if response.status == 503 or "revision" in json.loads(text).get("error", ""):  # after a join, the users have changed
            raise TimeoutError(errno.ETIMEDOUT, text)
        expect_equal(response.status, 200, text)
        return json.loads(text)
    with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", member.port,
                                                        context=joined.context(member, member))) as connection:
        token = post("auth/authenticate", None, name="app", password="secret")["token"]
        for call in ("kv/put", "kv/range") * 5:
            post(call, token, key=base64.b64encode(b"/api-%d" % (number % 50)).decode())


@contextlib.contextmanager
def load(step, machine):
    """Repeats the step, beside a watcher of the machine's mount."""
    stop = threading.Event()

    def repeat():
        number = 0
        while not stop.wait(0.03):
            try:
                step(machine, number)
                number += 1
            except OSError as error:  # a slow member can pass for an unreachable one
                expect(error.errno in (errno.EROFS, errno.ETIMEDOUT), str(error))
        return number
    with concurrent.futures.ThreadPoolExecutor() as pool, \
            subprocess.Popen(["inotifywait", "-qm", machine.mount], stdout=subprocess.DEVNULL) as watcher:
        steps = pool.submit(repeat)
        try:
            yield
        finally:
            stop.set()
            watcher.terminate()
        expect(steps.result() > 0, "no load on " + machine.name)


def maintain(member, base):
    for words in ("endpoint hashkv", "defrag", "snapshot save --force %s/saved" % base, "erase-history --yes"):
        member.run(*words.split())
    member.attempt("status")
    log = member.environment["KEELFS_ACCESS_LOG"]
    os.rename(log, log + ".1")
    tap.wait_until(lambda: os.path.exists(log), 60, "the next access log")
    expect(os.path.getsize(log + ".1") > 0, "the access log is empty")
    tap.wait_until(lambda: glob.glob(member.root + "/var/backups/keelfs/*.snapshot"), 60, "a backup")


@test(limit=300, needs=("inotifywait",))
def members_are_maintained_under_load(base):
    n1, n2, web = everyone = joined.machines("n1", "n2", "web")
    for member in (n1, n2):
        member.environment.update(SETTINGS, KEELFS_ACCESS_LOG=member.root + "/access")
    n1.init(OPTIONS)
    n1.run("user", "add", "app:secret")
    n1.run("user", "grant-role", "app", "root")
    web.join(n1, n1.token("--mount-only"), "--mount-only", OPTIONS + ",cache_dir=%s/cache" % web.root)
    with load(use_files, n1):
        with load(use_api, n1), load(use_files, web):
            maintain(n1, base)
            n2.join(n1, n1.token(), OPTIONS)
            expect("installation is complete" in n2.log(), "n2 has received no snapshot")
            with load(use_files, n2):
                maintain(n2, base)
        n1.run("ca", "rotate")
    for machine in reversed(everyone):
        machine.stop(signal.SIGTERM)
        expect_equal(machine.process.returncode, 0, "the exit status of %s\n%s" % (machine.name, machine.log()[-1500:]))


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
