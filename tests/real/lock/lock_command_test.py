#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real lock_command" tier=ci seconds=600
"""`keelfs lock NAME COMMAND` never lets its command run without the lock."""

import contextlib
import os
import shutil
import signal
import subprocess

from harness import calls, commands, metrics, remote, rig, tap
from harness.cable import Cable
from harness.locks import Job, ip_link, own_interface
from harness.member import Member, standalone
from harness.tap import expect, expect_equal, test

STRANGER = 54321


class LockedCommand:
    """A member, and a command under `keelfs lock` that reaches it through a cable."""

    def __init__(self, base):
        self.server = standalone(base)
        self.cable = Cable(self.server.port)
        self.job, self.log, self.holder = Job(base + "/job"), base + "/said", None
        self.server.start()

    def hold(self, *flags, program=()):
        with open(self.log, "w") as log:
            self.holder = subprocess.Popen([rig.keelfs(), *program, "--endpoints", self.cable.endpoint, "lock", *flags, "l",
                                            "--", *self.job.words], stdin=subprocess.DEVNULL, stderr=log)
        self.job.works()

    def run(self, *words):
        return commands.output(self.server, *words)

    def says(self, text):
        tap.wait_until(lambda: text.encode() in calls.read(self.log), 60, repr(text))

    def close(self):
        self.job.end()
        if self.holder is not None:
            self.holder.kill()
        self.server.close()


def site_of(base):
    return contextlib.closing(LockedCommand(base))


@test(limit=120)
def a_command_is_paused_before_its_successor_runs_and_then_killed(base):
    with site_of(base) as site:
        site.hold("--ttl=5")
        site.cable.cut()
        site.run("lock", "l", "true")
        site.job.is_paused_by_now()
        steps = site.job.steps()
        site.cable.mend()
        expect_equal([site.holder.wait(), site.job.state(), site.job.steps(), site.job.is_done()], [1, "ended", steps, False])
        site.says("the lock was lost")


@test(limit=120)
def a_command_is_paused_even_if_keelfs_lock_is_stopped(base):
    with site_of(base) as site:
        site.hold("--ttl=5")
        site.holder.send_signal(signal.SIGSTOP)
        site.run("lock", "l", "true")
        expect_equal(site.job.state(), "paused")
        site.holder.kill()
        site.job.becomes("ended")
        expect(not site.job.is_done(), "the script went on")


@test(limit=120)
def a_command_survives_an_outage_of_the_cluster(base):
    with site_of(base) as site:
        site.hold("--ttl=8")
        site.server.stop()
        site.job.becomes("paused")
        site.server.start()
        site.job.works()
        site.job.end()
        expect_equal([site.holder.wait(), site.job.is_done()], [0, True])


@test(limit=120)
def a_signal_kills_a_paused_command(base):
    with site_of(base) as site:
        site.hold("--ttl=3", "--command-timeout=1s")
        site.cable.cut()
        site.job.becomes("paused")
        site.holder.terminate()
        expect_equal([site.holder.wait(), site.job.state(), site.job.is_done()], [1, "ended", False])


@test(limit=120)
def a_lock_that_is_taken_away_is_an_error(base):
    with site_of(base) as site:
        site.hold("--ttl=1h")
        site.run("del", "--prefix", "l/")
        expect_equal([site.holder.wait(), site.job.state()], [1, "ended"])
        flags = ("--endpoints", site.server.endpoint)
        done = remote.run(*flags, "lock", "--ttl=1h", "l", "--", rig.keelfs(), *flags, "del", "--prefix", "l/")
        expect_equal(done.returncode, 1, "the status if the command ends with the lock")


@test(limit=120)
def a_daemon_outlasts_the_command_and_the_lock(base):
    with site_of(base) as site:
        site.run("lock", "--ttl=1h", "l", "--", "sh", "-c", 'setsid "$@" >/dev/null 2>&1 &', "sh", *site.job.words)
        expect_equal(site.run("get", "--prefix", "l/"), "", "the lock's keys")
        site.job.works()


@test(limit=120)
def a_handover_wakes_only_the_next_in_the_queue(base):
    def reads():
        return metrics.value(site.server.endpoint, "etcd_mvcc_range_total")

    with site_of(base) as site:
        site.hold("--ttl=1h")
        waiters = []
        for number in range(20):
            waiters.append(subprocess.Popen([rig.keelfs(), "--endpoints", site.server.endpoint, "lock", "--ttl=1h", "l", "--",
                                             "sh", "-c", "echo %d >>%s/order; sleep 0.05" % (number, base)]))
            tap.wait_until(lambda: len(site.run("get", "--prefix", "--keys-only", "l/").split()) == number + 2, 60, "the queue")
        waiters[5].terminate()  # its successor must then wait for the one before it
        expect_equal(waiters.pop(5).wait(), 1)
        before = reads()
        site.job.end()
        expect_equal([waiter.wait() for waiter in waiters], [0] * 19)
        expect_equal(list(map(int, calls.read(base + "/order").split())), [n for n in range(20) if n != 5], "the order")
        expect(reads() - before < 5 * 20, "20 handovers took %d reads" % (reads() - before))


@test(limit=120)
def under_the_name_etcdctl_the_command_runs_on(base):
    with site_of(base) as site:
        site.hold("--ttl=3", program=["etcdctl"])
        site.run("lease", "revoke", site.run("lease", "list").split()[-1])
        site.says("session expired")
        site.job.works()
        site.job.end()
        expect_equal(site.holder.wait(), 0)


@test(limit=120, needs=("ip",))
def a_command_runs_on_while_the_network_is_down_on_purpose(base):
    own_interface()
    with site_of(base) as site:
        site.hold("--ttl=5")
        ip_link("set", "near", "down")
        site.cable.cut()
        site.run("lock", "l", "true")
        site.job.works()
        site.job.end()
        tap.wait_until(site.job.is_done, 60, "the job's end")
        site.cable.mend()
        expect_equal(site.holder.wait(), 1, "the status after the loss of the lock")


@test(limit=120, needs=("ip",))
def a_vanished_adapter_pauses_the_command_beside_a_spare_port(base):
    own_interface()
    with site_of(base) as site:
        site.hold("--ttl=5")
        ip_link("delete", "near")
        site.cable.cut()
        site.run("lock", "l", "true")
        expect_equal(site.job.state(), "paused")


@test(limit=120, needs=("ip",))
def a_lost_carrier_pauses_the_command(base):
    own_interface()
    with site_of(base) as site:
        site.hold("--ttl=5")
        site.cable.cut()
        site.run("lock", "l", "true")
        expect_equal(site.job.state(), "paused")


@test(limit=120, needs=("setpriv",))
def a_command_of_another_user_is_refused_and_such_a_descendant_is_named(base):
    rig.need_root("for a set-user-ID program")
    if os.statvfs(base).f_flag & os.ST_NOSUID:
        raise tap.Skip("the temporary directory is mounted with nosuid")
    os.chmod(base, 0o755)
    for name, source, mode in (("keelfs", rig.keelfs(), 0o755), ("become", shutil.which("setpriv"), 0o4750)):
        shutil.copy(source, base + "/" + name)
        os.chown(base + "/" + name, 0, STRANGER)
        os.chmod(base + "/" + name, mode)
    with site_of(base) as site, open(site.log, "w") as log:
        lock = [base + "/keelfs", "--endpoints", site.cable.endpoint, "lock", "--ttl=3", "l", "--"]
        stranger = {"user": STRANGER, "group": STRANGER, "cwd": base, "env": {"PATH": "/nowhere:%s:/usr/bin:/bin" % base}}
        for program in ("become", "./become"):
            done = subprocess.run([*lock, program, "--reuid=0", "echo", "ran"], capture_output=True, text=True, **stranger)
            expect(done.returncode != 0 and "sudo keelfs lock" in done.stderr and done.stdout == "", done)
        expect_equal(subprocess.run([*lock, base + "/become", "true"]).returncode, 0, "the status for root")
        site.holder = subprocess.Popen([*lock, "env", "become", "--reuid=0", *site.job.words], stderr=log, **stranger)
        site.job.works()
        site.cable.cut()
        site.says("another user's processes cannot be paused")
        site.run("lock", "l", "true")
        site.cable.mend()
        expect_equal(site.holder.wait(), 1)


@test(limit=120)
def a_path_on_a_mount_is_refused(base):
    node = Member(base, mounts=("m",)).serve_clients()
    with contextlib.closing(node):
        node.start()
        path, flags = node.mounts[0] + "/job.lock", ("--endpoints", node.endpoint)
        for words in (["lock", path], ["lock", path, "touch", base + "/ran"], ["lock", "--fence", path, "touch", base + "/ran"]):
            done = remote.run(*flags, *words)
            expect(done.returncode != 0 and "use flock" in done.stderr and not os.path.exists(base + "/ran"), done.stderr)
        done = remote.run("etcdctl", *flags, "lock", path, "true")
        expect(done.returncode == 0 and "looks like a path" in done.stderr, done.stderr)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
