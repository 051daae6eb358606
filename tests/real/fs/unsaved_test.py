#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real unsaved" tier=ci seconds=400
"""The data of a save that is given up stays on the machine's disk (docs/reference/SAVES.md)."""

import contextlib
import glob
import json
import os
import re
import signal
import subprocess

from harness import calls, rig, tap
from harness.cable import Cable
from harness.joined import machines
from harness.member import Member, standalone
from harness.remote import Remote
from harness.tap import expect, expect_equal, test


def writer(path, redirection, text):
    """A shell that has written the text, and closes the file when its input ends."""
    process = subprocess.Popen(["sh", "-c", 'exec 3%s"$0"; printf "$1" >&3; echo; read _; :' % redirection, path, text],
                               stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    process.stdout.readline()
    return process


def copy_in(directory, ending):
    (path,) = tap.wait_until(lambda: glob.glob("%s/*%s" % (directory, ending)), 40, "a copy that ends in " + ending)
    expect_equal([os.stat(p).st_mode & 0o777 for p in (path, directory)], [0o600, 0o700], "the modes")
    return path


@test(limit=90)
def a_remote_mount_keeps_what_an_outage_has_dropped(base):
    server = standalone(base)
    cable = Cable(server.port)
    mount = Remote(base, cable.endpoint, mount_options="publish_idle=0,timeout=%ds" % (2 * tap.SLOW))
    with contextlib.closing(server), contextlib.closing(mount):
        server.start()
        mount.start()
        for name in ("report", "log"):
            calls.put("%s/%s" % (mount.root, name), b"old\n")
        jobs = [writer(mount.root + "/report", ">", "result\\n"), writer(mount.root + "/log", ">>", "line\\n")]
        cable.cut()
        for job in jobs:
            job.stdin.close()
        expect_equal([job.wait() for job in jobs], [0, 0])
        directory = base + "/state/keelfs/unsaved"
        for ending, data in (("-file-*%2Freport", b"result\n"), ("-append-*%2Flog", b"line\n")):
            path = copy_in(directory, ending)
            expect_equal(calls.read(path), data)
            tap.wait_until(lambda: path in mount.output(), 20, "the log's line")


@test(limit=120)
def status_names_a_save_that_a_stop_has_dropped_until_it_is_deleted(_):
    def unsaved(m):
        return "".join(p["text"] for p in json.loads(m.attempt("status", "-w", "json").stdout)["problems"]
                       if p["code"] == "unsaved_data")

    n1, n2, web = machines("n1", "n2", "web")
    n2.join(n1, n1.init()[0])
    web.join(n1, n1.token("--mount-only"), "--mount-only")
    places = ((n1, "/var/lib/keelfs/unsaved"), (web, "/var/lib/keelfs-mount/unsaved"))
    n1.run("member", "promote", "n2", "--wait") if "learner" in n1.run("status") else None
    jobs = [writer("%s/of-%s" % (m.mount, m.name), ">", "result") for m, _ in places]
    n2.stop()
    for job in jobs:
        job.stdin.close()
    expect_equal([job.wait() for job in jobs], [0, 0])
    for m in (web, n1):
        m.stop()
    n2.launch()
    n1.start()
    web.start()
    for m, directory in places:
        path = copy_in(m.root + directory, "of-" + m.name)
        expect_equal(calls.read(path), b"result")
        expect("/of-" + m.name in unsaved(m), "status on %s does not name the file" % m.name)
        os.rename(path, m.root + "/copy")
        expect_equal(unsaved(m), "")
        os.rename(m.root + "/copy", path)
    for m in (web, n1):
        m.stop()
        said = m.run("leave", "--force")
        named = re.findall(r"failed saves remains in (.*?);", said)
        expect_equal([calls.read(copy_in(directory, "of-" + m.name)) for directory in named], [b"result"], said)


@test(limit=60)
def the_part_of_a_killed_writer_is_kept_for_a_week(base):
    with Member(base, mounts=("m",), mount_options=rig.PATIENT) as node:
        calls.put(node.mounts[0] + "/conf", b"old\n")
        job = writer(node.mounts[0] + "/conf", ">", "half of a li")
        job.send_signal(signal.SIGKILL)
        job.communicate()
        path = copy_in(node.data + "/unsaved/partial", "conf")
        expect_equal([calls.read(path), calls.read(node.mounts[0] + "/conf")], [b"half of a li", b"old\n"])
        expect_equal(os.listdir(node.data + "/unsaved"), ["partial"])
        node.stop()
        os.utime(path, (0, os.stat(path).st_mtime - 8 * 86400))
        node.start()
        tap.wait_until(lambda: not os.path.exists(path), 20, "the removal of the old copy")
        expect("does not use" not in node.output(), node.output())


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
