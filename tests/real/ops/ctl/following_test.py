#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real following" tier=ci seconds=700
"""Long-running commands follow their cluster's members, and say when they have lost contact."""

import json
import os
import re
import shutil
import subprocess
import time

from harness import ROOT, joined, rig, tap
from harness.joined import machines
from harness.tap import expect, expect_equal, test
from harness.ui_command import KEY, Command

TABLE = os.path.join(ROOT, "cmd/dispatch/table.c")


def long_running_commands():
    """Reads the command table. Three commands have the agent's connection, but end at once.
    `leader` needs systemd, and has the connection of `register`. `closed` ends at once too, and only a stopping mount
    can start `lock-keeper`."""
    with open(TABLE) as f:
        rows = re.findall(r'\{\.name = "([^"]+)",(.*?)\},\n', f.read(), re.S)
    return {name for name, row in rows if re.search("is_long_running|CTL_CLIENT|CTL_MOUNT", row)} - {
        "agent add", "agent remove", "leader", "enable", "closed", "lock-keeper"}


class Running:
    def __init__(self, machine, name, *words):
        self.machine, self.file = machine, name + ".log"
        # A dozen commands start at once, and some give up after their first attempt to connect.
        environment = {**machine.environment, "ETCDCTL_DIAL_TIMEOUT": "10s"}
        with open(os.path.join(machine.root, self.file), "w") as log:
            self.process = subprocess.Popen([machine.binary, *words], env=environment, stdout=log, stderr=log,
                                            stdin=subprocess.DEVNULL, preexec_fn=rig.die_with_parent)

    def output(self):
        return self.machine.read(self.file)

    def wait_until(self, condition):
        def holds():
            expect(self.process.poll() is None, "the command ended")
            try:
                return condition()
            except OSError:
                return False
        try:
            tap.wait_until(holds, 30, "the expected effect", pause=0.2)
        except tap.Failure as failure:
            raise tap.Failure("%s: %s\n%s" % (self.file, failure, self.output()[-1500:]))

    def says(self, text):
        self.wait_until(lambda: text in self.output())


def put(member, value):
    tap.wait_until(lambda: member.attempt("put", "/d/k", value).returncode == 0, 30, "a write", pause=0.2)


def issue(member, client):
    """Returns the flags of a credential that may do everything."""
    member.run("user", "add", "ci", "--no-password")
    member.run("user", "grant-role", "ci", "root")
    member.run("cert", "issue", "ci", client.root + "/ci")
    return joined.credentials(client.root + "/ci", "client")


def run_all_through_a_replacement(has_credential):
    n1, n2, web, standby = machines("n1", "n2", "web", "standby")
    token = n1.init()[0]
    standby.init()
    if has_credential:
        tls = issue(n1, web)
        flags = [*tls, "--endpoints", n1.url]
    else:
        web.join(n1, n1.token("--mount-only"), "--mount-only")
        tls = flags = []
    for directory in ("source", "app", "remote"):
        os.mkdir(os.path.join(web.root, directory))
    web.write("source/f", "0")
    web.run("agent", "add", "app", "--directory", web.root + "/app", "--install", "files", *flags)
    lease = n1.run("lease", "grant", "15").split()[1]
    destination = [word.replace("--", "--dest-", 1) if word[0] == "-" else word for word in standby.credentials()]
    member = value = None

    def is_renewed(name):
        """Whether the lease of this lock or election has gained time at the current member."""
        keys = json.loads(member.run("get", "--prefix", name, "-w", "json")).get("kvs")
        if not keys:
            return False
        left = json.loads(member.run("lease", "timetolive", "%x" % keys[0]["lease"], "-w", "json"))["ttl"]
        least[name] = min(left, least.get(name, left))
        return member is n1 or left > least[name]

    commands = {
        "mount": (["-f", n1.url, web.root + "/remote"], lambda: web.read("remote/d/k") == value),
        "watch": (["/d/k", "--rev=1"], lambda: value in running["watch"].output()),
        "make-mirror": (["--standby", "--prefix=/d/", standby.url, *destination],
                        lambda: standby.read("cluster/d/k") == value),
        "render": (["/d/", "--to", web.root + "/list", "--each={value}"], lambda: value in web.read("list")),
        "register": (["/service", "up"], lambda: member.read("cluster/service") == "up"),
        "deploy": (["app", web.root + "/source", "--follow", "--wait=1s"], lambda: web.read("app/f") == value),
        "agent run": (["app"], lambda: web.read("app/f") == value),
        "top": (["--count=9999", "-wjson"], lambda: '"%s","state":"leader"' % member.name in running["top"].output()),
        "lease keep-alive": ([lease], lambda: running["lease keep-alive"].output().count("keepalived") > renewals),
        "lock": (["/lock", "--ttl=15"], lambda: is_renewed("/lock")),
        "elect": (["/election", "me"], lambda: is_renewed("/election"))}
    expect_equal({*commands, "ui"}, long_running_commands(), "the commands that this test runs")
    running = {name: Running(web, name, *name.split(), *words, *(tls if name == "mount" else flags))
               for name, (words, _) in commands.items()}
    ui = Command(*flags, environment=web.environment)
    signed_in = ui.sign_in()
    for member, value in ((n1, "before"), (n2, "after")):
        if member is n2:
            n2.join(n1, token)
            time.sleep(5 * tap.SLOW)  # the commands ask for the members every 3 s, which nothing shows
            if not has_credential:
                tap.wait_until(lambda: n2.url in web.read(web.pki + "/endpoints"), 40, "a renewal")
            n1.run("leave")
        put(member, value)
        member.run("del", "/service")
        web.write("source/f", value)
        least, renewals = {}, running["lease keep-alive"].output().count("keepalived") if member is n2 else 0
        for name, (_, works) in commands.items():
            running[name].wait_until(works)
        expect_equal(ui.post("/v3/kv/range", signed_in, KEY)[0], 200, "the status of a read through 'keelfs ui'")
    n2.stop()
    for name in set(commands) - {"mount", "agent run"}:  # these two log each endpoint's failure
        tap.wait_until(lambda: "lost contact" in running[name].output(), 30, "a warning from " + name)
    ui.close()
    for one in running.values():
        one.process.kill()
    rig.unmount(web.root + "/remote")


@test(limit=180)
def every_long_running_command_outlives_all_members(_):
    run_all_through_a_replacement(has_credential=True)


@test(limit=240, soak="waits for a mount's renewal")
def so_it_does_on_a_machine_that_has_joined(_):
    run_all_through_a_replacement(has_credential=False)


@test(limit=120)
def commands_start_while_the_local_member_is_down(_):
    n1, n2, n3 = machines("n1", "n2", "n3")
    for machine, token in zip((n2, n3), n1.init()):
        machine.join(n1, token)
    n3.stop()
    put(n1, "first")
    Running(n3, "watch", "watch", "/d/k", "--rev=1").says("first")
    n3.run("render", "/d/", "--to", n3.root + "/list", "--each={value}", "--once")
    n3.run("lock", "/lock", "true")
    # A command that concerns one member must not act on another.
    n3.run("defrag", "--dial-timeout=50ms", status=1)


@test(limit=120)
def a_learned_address_must_belong_to_the_same_cluster(_):
    n1, copy, web = machines("n1", "copy", "web")
    n1.init()
    flags = issue(n1, web)
    put(n1, "original")
    n1.run("snapshot", "save", n1.root + "/backup")
    shutil.copytree(n1.pki, copy.pki)
    copy.set_up("restore", n1.root + "/backup", "--address=127.0.0.1", "--ignore-old-members")
    copy.start()
    put(copy, "foreign")
    web.write("ci/endpoints", copy.url + "," + n1.url)
    watch = Running(web, "watch", "watch", "/d/k", "--rev=1", "--endpoints", n1.url, *flags)
    watch.says("original")
    n1.stop()
    watch.says("belongs to another cluster")
    n1.start()
    put(n1, "again")
    watch.says("again")
    expect("foreign" not in watch.output() and "Reconnected to " + n1.url in watch.output(), watch.output())


@test(limit=90)
def a_member_spreads_out_the_polls_of_a_fleet(_):
    try:
        import grpc
    except ImportError:
        raise tap.Skip("python3-grpcio is not installed")
    n1, = machines("n1")
    n1.init()
    files = (n1.read(n1.pki + name).encode() for name in ("/ca.crt", "/machine.key", "/machine.crt"))
    with grpc.secure_channel("127.0.0.1:%d" % n1.port, grpc.ssl_channel_credentials(*files),
                             [("grpc.enable_http_proxy", 0)]) as channel:
        ask, tag = channel.unary_unary("/etcdserverpb.Cluster/MemberList"), b"\xb0\x4a"  # field 1190
        plain, began = ask(b""), time.monotonic()
        for call in [ask.future(tag + b"\1") for _ in range(400)]:
            call.result()
        last = ask(tag + b"\1")
    expect(last.startswith(plain + tag), "only a poll gets the field")
    wait_ms = sum((byte & 127) << 7 * i for i, byte in enumerate(last[len(plain + tag):]))
    expect(8000 - (time.monotonic() - began) * 1000 <= wait_ms <= 8020, "the turn after 400 others: %d ms" % wait_ms)


if __name__ == "__main__":
    raise SystemExit(1 if tap.run(tap.parse(__doc__), rig.NoNode()) else 0)
