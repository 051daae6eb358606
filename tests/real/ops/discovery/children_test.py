#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real children" tier=ci seconds=900
"""The signals and the end of the commands that `lock`, `lock --fence` and `register` run."""

import contextlib
import json
import os
import shutil
import signal
import subprocess

from harness import rig, tap
from harness.calls import put, read, read_or_none
from harness.discovery import is_alive, pid_in, site_of
from harness.joined import machines
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test

FENCE = ("lock", "--fence", "--ttl=1h", "/l", "--")
REGISTER = ("register", "--ttl=1h", "--drain=0s", "/r", "v", "--")

# Logs its signals to $0, and ends when a line arrives on the FIFO $0.end.
SERVER = """for s in HUP INT TERM USR1; do trap "echo $s >>$0" $s; done; trap : WINCH
mkfifo $0.end; exec 3<>$0.end; echo $$ >$0.pid; until read _ <&3; do :; done; echo saved >>$0"""


def family(pid):
    children = read_or_none("/proc/{0}/task/{0}/children".format(pid)) or b""
    return [pid, *(p for child in children.split() for p in family(int(child)))]


class SignalLogger:
    def __init__(self, site, *words, stdin=subprocess.DEVNULL, wrap=("setsid",)):
        self.log = "%s/%d.signals" % (site.base, len(site.started))
        self.process = subprocess.Popen([*wrap, "env", "--default-signal", rig.keelfs(), "--endpoints", site.endpoints,
                                         *words, "dash", "-c", SERVER, self.log], stdin=stdin)
        site.started.append(self.process)
        self.pid, self.lines = pid_in(self.log + ".pid"), b""

    def logs(self, line):
        def has_logged():
            """If a signal arrives just before `read` blocks, dash runs its trap only after the next signal."""
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGWINCH)
            return len(read_or_none(self.log) or b"") >= len(self.lines)

        self.lines += line + b"\n"
        tap.wait_until(has_logged, 40, str(self.lines))
        expect_equal(read(self.log), self.lines)

    def gets_no_more(self):
        """Signals that keelfs has received earlier are passed on by the time at which this one is."""
        self.process.send_signal(signal.SIGUSR1)
        self.logs(b"USR1")

    def end(self):
        put(self.log + ".end", b"\n")
        self.logs(b"saved")
        return self.process.wait()


@test(limit=60)
def a_wrapped_daemon_can_notify_its_service_manager(base):
    with site_of(base) as site:
        for words in (("lock", "/l", "--"), FENCE, REGISTER):
            done = site.run(*words, "printenv", "NOTIFY_SOCKET", wrap=("env", "NOTIFY_SOCKET=%s/notify" % base))
            expect_equal(os.fsdecode(done.stdout).strip(), base + "/notify", str(words))


@test(limit=60)
def a_command_inherits_ignored_signals_except_sigpipe(base):
    with site_of(base) as site:
        for words in (("lock", "/l", "--"), FENCE, REGISTER):
            done = site.run(*words, "grep", "^Sig[BI]", "/proc/self/status",
                            wrap=("env", "--default-signal", "--ignore-signal=HUP,PIPE"))
            expect_equal([int(mask, 16) & 0x7fffffff for mask in done.stdout.split()[1::2]], [0, 1], str(words))


@test(limit=120)
def each_signal_reaches_the_command_once(base):
    def to_all(pid, number):
        for each in reversed(family(pid)):
            with contextlib.suppress(ProcessLookupError):
                os.kill(each, number)

    def by_name(pid, number):
        for each in family(pid)[:2]:
            os.kill(each, number)
    with site_of(base) as site:
        for words in (FENCE, REGISTER):
            for send in (os.kill, os.killpg, to_all, by_name):
                server = SignalLogger(site, *words)
                for number in (signal.SIGHUP, signal.SIGTERM):
                    send(server.process.pid, number)
                    server.logs(number.name[3:].encode())
                    server.gets_no_more()
                expect_equal(server.end(), 0)


@test(limit=60)
def a_command_keeps_its_terminal(base):
    keyboard, terminal = os.openpty()
    with site_of(base) as site:
        os.write(keyboard, b"line\n")
        server = SignalLogger(site, *FENCE, "sh", "-c", 'read _ && exec "$@"', "sh", stdin=terminal, wrap=("setsid", "--ctty"))
        for _ in range(2):
            os.write(keyboard, b"\x03")
            server.logs(b"INT")
            server.gets_no_more()
        expect_equal(server.end(), 0)
    os.close(keyboard)
    os.close(terminal)


@test(limit=120)
def a_server_behind_a_script_gets_sigterm_and_time_to_finish(base):
    with site_of(base) as site:
        for words, script in ((REGISTER, '"$@"; :'), (FENCE, 'setsid "$@"; :'), (FENCE, 'trap : TERM; "$@"; :')):
            server = SignalLogger(site, *words, "sh", "-c", script, "sh")
            server.process.terminate()
            server.logs(b"TERM")
            if words is FENCE:
                site.run("lock", "--fence", "--timeout=200ms", "/l", "true", status=124)
            expect_equal(server.process.poll(), None)
            server.end()
        expect_equal(site.run("get", "--prefix", "/").stdout, "")


@test(limit=60)
def a_killed_lock_gives_its_command_sigterm(base):
    with site_of(base) as site:
        server = SignalLogger(site, *FENCE)
        os.killpg(server.process.pid, signal.SIGKILL)
        server.logs(b"TERM")
        os.kill(server.pid, signal.SIGKILL)


@test(limit=120)
def the_lock_outlasts_a_process_that_it_cannot_kill_and_names_it(base):
    rig.need_root("to run a process as another user")
    with site_of(base) as site:
        process = subprocess.Popen(
            ["setpriv", "--bounding-set=-kill", rig.keelfs(), "--endpoints", site.endpoints, "--command-timeout=1h",
             "lock", "--fence", "--ttl=8", "/l", "--", "sh", "-c",
             "echo $(setpriv --reuid=4002 sh -c 'sleep 99 >&- 2>&- & echo $!') >$0", base + "/job"],
            stderr=subprocess.PIPE, text=True)
        site.started.append(process)
        job = pid_in(base + "/job")
        site.run("lock", "--timeout=300ms", "/l", "true", status=124)
        site.server.kill()
        expect_equal([process.wait(), is_alive(job)], [1, True])
        os.kill(job, signal.SIGKILL)
        said = process.communicate()[1]
        expect("may run beside process %d (sleep)" % job in said, said)


@test(limit=60)
def a_key_without_a_lease_is_no_candidate(base):
    with site_of(base) as site:
        for key in ("/l/", "/l/notes"):
            site.run("put", key, "")
        site.run(*FENCE, "true")
        site.run("lock", "/l", "true")
        site.start("elect", "/l", "first").says("first")
        site.run("put", "/l/later", "")
        site.run("elect", "--timeout=100ms", "/l", "second", status=124)


@test(limit=60)
def an_interrupted_waiter_does_not_report_success_for_its_command(base):
    with site_of(base) as site:
        def candidates():
            return len(site.run("get", "/l/", "--prefix", "--keys-only").stdout.split())

        site.start("lock", "--ttl=600", "/l").says("/l/")
        waiter = site.start("lock", "--ttl=600", "/l", "true")
        tap.wait_until(lambda: candidates() == 2, 40, "the waiter's key")
        waiter.terminate()
        expect_equal(waiter.wait(), 1, "the status, which etcdctl gives too")


@test(limit=120)
def status_names_the_machine_that_leads(_):
    n1, = machines("n1")
    n1.init()
    n1.run("put", "/leaders/db/", "a marker")
    n1.run("lock", "--fence", "--ttl=1h", "/leaders/db", "--", "sh", "-c",
           'until "$0" status | grep -x "Leaders: *db on n1"; do sleep 0.2; done', rig.keelfs())
    tap.wait_until(lambda: '"leaders":[]' in n1.attempt("status", "-w", "json").stdout, 40, "the end of the leader")


@test(limit=120)
def status_lists_standbys_in_order_and_a_wait_for_a_timer(_):
    n1, = machines("n1")
    n1.init()
    leases = [n1.run("lease", "grant", "1h").split()[1] for _ in range(2)]
    for n in range(11):
        n1.run("put", "--lease", leases[n > 0], "/leaders/db/%d" % (99 - n), "m%d" % n)
    n1.run("put", "--lease", leases[0], "/leaders/db.waiting@m0", "unknown")
    for first, waits_for in enumerate(("timer", None)):
        wanted = [{"name": "db", "machine": "m%d" % first, "standby_count": 10 - first, "waits_for": waits_for,
                   "standbys": ["m%d" % (first + n) for n in range(1, 9)]}]
        tap.wait_until(lambda: json.loads(n1.attempt("status", "-w", "json").stdout)["leaders"] == wanted, 40, str(wanted))
        n1.run("lease", "revoke", leases[first])


@test(limit=120)
def status_warns_while_an_elected_service_has_failures(_):
    n1, = machines("n1")
    n1.init()
    lease = n1.run("lease", "grant", "1h").split()[1]
    for key in ("db.failed@n1", "db.failed@n2", "a/b.failed@n3", ".failed@"):
        n1.run("put", "--lease", lease, "/leaders/" + key, "exit\nstatus 7")
    tap.wait_until(lambda: "db has failed on n1 (exit?status 7), n2 (exit?status 7)" in n1.attempt("status", "-w", "json").stdout,
                   40, "the warning")
    done = n1.attempt("status", "-w", "json")
    expect(done.returncode == 1 and "a/b has failed on n3" in done.stdout and '"leaders":[]' in done.stdout, done.stdout)
    n1.run("lease", "revoke", lease)
    tap.wait_until(lambda: "elected_service_failed" not in n1.attempt("status", "-w", "json").stdout, 40,
                   "the end of the warning")


@test(limit=120, soak="a late check would count as a failed one")
def a_registration_can_require_several_checks(base):
    with site_of(base) as site:
        put(base + "/check", b"""cd ${0%/*}; echo "[$("$1" --endpoints "$2" get /r --print-value-only)]" >>seen
            exit $(echo 0100110111111 | cut -c$(wc -l <seen))""")
        site.start("register", "/r", "v", "--ttl=6", "--fall=3", "--rise=2", "--health",
                   "sh %s/check %s %s" % (base, rig.keelfs(), site.endpoints))
        tap.wait_until(lambda: len((read_or_none(base + "/seen") or b"").split()) >= 11, 40, "eleven checks")
        expect_equal(read(base + "/seen").split()[:11], [b"[]"] * 4 + [b"[v]"] * 6 + [b"[]"])


@test(limit=120)
def a_kept_member_reloads_through_the_link_that_started_it(base):
    link, log = base + "/keelfs", base + "/log"
    os.symlink(rig.keelfs(), link)
    os.mkdir(base + "/keep")
    url = "http://127.0.0.1:%d" % free_ports(1)[0]
    with contextlib.ExitStack() as stack, open(log, "a") as output:
        def keep(*words):
            process = stack.enter_context(subprocess.Popen(["./keelfs", "keep", base + "/keep", *words], cwd=base,
                                                           stdout=output, stderr=output))
            stack.callback(process.terminate)
            return process
        keep()
        tap.wait_until(lambda: os.listdir(base + "/keep"), 40, "the keeper")
        member = keep("member", "--", "server", "--data-dir", base + "/data", "--listen-client-urls", url,
                      "--advertise-client-urls", url, "--listen-peer-urls", "http://127.0.0.1:%d" % free_ports(1)[0])
        tap.wait_until(lambda: b"ready to serve" in read(log), 40, "the member")
        os.unlink(link)
        os.symlink(shutil.copy(rig.keelfs(), base + "/upgrade"), link)
        member.send_signal(signal.SIGUSR2)
        tap.wait_until(lambda: read(log).count(b"ready to serve") == 2, 40, "the reload")
        expect(os.path.realpath(base + "/upgrade").encode() in
               b"".join(read_or_none("/proc/%d/maps" % pid) or b"" for pid in family(member.pid)[1:]), "no upgrade runs")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
