#!/usr/bin/env -S PYTHONPATH=tests python3
"""Lists the names of a program's stable interfaces (docs/reference/STABILITY.md), one on each line.

As root, after a release: tests/real/ops/compat/interfaces.py PROGRAM >tests/compat/interfaces.txt

The names come from the program's help and from running it. Where it cannot list them, as with routes and attributes,
the sources and the manual supply candidates, and those that the program accepts are listed."""

import contextlib
import fcntl
import http.client
import itertools
import json
import os
import re
import shlex
import subprocess
import sys
import time
from pathlib import Path

from harness import ROOT, joined, rig, tap, witness
from harness.tap import expect

sys.path.append(ROOT + "/packaging")
import man  # noqa: E402
import metrics  # noqa: E402
import mount_options  # noqa: E402
import reference  # noqa: E402

PATIENCE_S = 60 * tap.SLOW


def first_cells(markdown):
    """Returns the code in the first column of all tables."""
    return [code for cell in re.findall(r"^\| (`.*?`) \|", markdown, re.M) for code in re.findall("`(.*?)`", cell)]


def flags_in(markdown):
    return [flag for code in first_cells(markdown) for flag in re.findall(r"(?:^|, )(--?[\w-]+)", code)]


def variable_of(prefix, flag):
    return prefix + flag[2:].upper().replace("-", "_")


def help_names(program):
    commands, server = reference.page(program).split("\n## Server flags\n")
    common, *sections = commands.split("\n### ")
    yield from ("flag " + flag for flag in flags_in(common))
    yield from ("variable " + variable_of("ETCDCTL_", flag) for flag in flags_in(common) if flag.startswith("--"))
    for section in [*sections, "server\n" + server]:
        name = section.splitlines()[0]
        yield "command " + name
        yield from (f"flag {name} {flag}" for flag in flags_in(section))
        for formats in re.findall(r"^Output formats: simple, (.*)\.$", section, re.M):
            yield from (f"format {name} {one}" for one in formats.split(", "))
    for row in mount_options.updated(mount_options.HEAD, program).splitlines()[2:]:
        first, *others = first_cells(row)
        name, equals, value = first.replace("[", "").partition("=")
        yield "mount-option " + name + equals
        yield from (f"mount-option {name}={one}" for one in [value, *others] if one.islower())


def metric_names(program):
    text = metrics.scrape(program.path)
    yield from ("metric " + name for name in first_cells(metrics.metrics(text)))
    for name, labels in re.findall(r"^(\w+)\{(.*)\} ", text, re.M):
        if name != "keelfs_status_problems":  # it has samples only while there is a problem
            yield from (f"label {name} {label}" for label in re.findall(r'(\w+)="[^"]*"', labels))
    yield from (f"route /{service}/{method}" for method, service in re.findall(r'method="(\w+)",grpc_service="(.*?)"', text))


def sources(*folders):
    return "".join(path.read_text() for folder in folders for path in Path(ROOT, folder).rglob("*.[ch]"))


def embedded_names(program):
    """Yields names that only a failure or systemd would bring out. They count if the program contains them."""
    contents = Path(program.path).read_bytes()
    # A problem's code precedes its text, in a call or in a table.
    before = r'(?:note|warning|critical|_problem|finding_set)\([^";]*|\[\w+\] = \{|\n +\{(?="deploy_)'
    codes = re.findall(rf'(?:{before})"([a-z_]+)",\s*"', sources("admin/status", "cmd/status"))
    codes += re.findall(r'#define \w+ +"(share_[a-z_]+|busy_file)"', sources("cmd/share"))  # status passes these on
    variables = re.findall(r'(?:_setting\("|"(?=ETCD_ROOT_|KEELFS_CORE_))([A-Z_]+)"', sources("cmd", "lib"))
    for kind, found in ("problem", codes), ("variable", set(variables) - {"SERVICE_RESULT"}):  # that one is systemd's
        yield from (f"{kind} {name}" for name in found if name.encode() + b"\0" in contents)


def fields(value, path=""):
    """Yields the path of every field, as jq writes it."""
    if isinstance(value, dict):
        for name, inner in value.items():
            yield f"{path}.{name}"
            yield from fields(inner, f"{path}.{name}")
    elif isinstance(value, list):
        for inner in value:
            yield from fields(inner, path + "[]")


def status_of(port, path):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_S)) as connection:
        with contextlib.suppress(ConnectionRefusedError):
            connection.request("GET", path)
            return connection.getresponse().status


def make_patient(*machines):
    for machine in machines:
        machine.environment.update(ETCDCTL_COMMAND_TIMEOUT="%ds" % PATIENCE_S, ETCDCTL_DIAL_TIMEOUT="%ds" % PATIENCE_S)


class Survey:
    """Uses a cluster of one member, and collects the names that it sees."""

    def __init__(self, program, cleanup):
        self.program, self.cleanup, self.names = program, cleanup, set()
        self.member, self.client, self.plain = joined.machines("n1", "web", "plain")
        self.member.environment["KEELFS_ACCESS_LOG"] = self.member.root + "/access"
        make_patient(self.member, self.client, self.plain)
        self.mount = Path(self.member.mount)

    def add(self, kind, names):
        self.names.update(f"{kind} {name}" for name in names)

    def add_json(self, source, text):
        """Returns the last object."""
        objects = [json.loads(line) for line in text.splitlines()]
        self.add("json " + source, (field for one in objects for field in fields(one)))
        return objects[-1]

    def ask(self, command, arguments="", on=None, **more):
        machine = on or self.member
        done = machine.attempt(*command.split(), "-w", "json", *shlex.split(arguments), cwd=machine.root, **more)
        expect(done.stdout and (done.returncode == 0 or command == "status"), f"{command}: {done.stdout}{done.stderr}")
        return self.add_json(command, done.stdout)

    def spawn(self, command, on=None, **more):
        """Starts a command that runs until the survey ends."""
        machine = on or self.member
        process = self.cleanup.enter_context(subprocess.Popen(
            [machine.binary, *shlex.split(command)], env=machine.environment, cwd=machine.root, text=True,
            stdout=subprocess.PIPE, preexec_fn=rig.die_with_parent, **{"stderr": subprocess.DEVNULL, **more}))
        self.cleanup.callback(process.kill)
        return process

    def follow(self, command, arguments=""):
        self.add_json(command, self.spawn(f"{command} -w json {arguments}").stdout.readline())

    def piped(self, *commands):
        """Records each distinct line, with N for numbers and IDs, and without padding."""
        for command in commands:
            text = re.sub(r"\b([0-9a-f]{10,16}|\d+)\b", "N", self.member.run(*command.split()))
            self.add(f"piped {command}:", (" ".join(line.split()) for line in text.splitlines() if line))

    def setup(self):
        m = self.member
        options = f"consistency=available,timeout={PATIENCE_S:.0f}s"
        made = self.ask("init", f"--name n1 --address 127.0.0.1 --port {m.port} --mount-options {options}")
        m.set_up("init")
        m.start()
        token = self.ask("token create", "--mount-only --prefix /d/ --agent app --read-only --count 5 --ephemeral")
        self.ask("join", f"--mount-only --name web {m.address} {token['token']}", on=self.client)
        self.ask("token list")
        self.ask("token revoke", token["id"])
        self.ask("machine list")
        self.piped("machine list", "member list")
        self.ask("machine set", "web --prefix /e/")
        self.ask("machine remove", "web")
        self.ask("recovery-key check", "-", input=made["recovery_key"])
        self.ask("recovery-key create", "--replace")
        self.ask("cert issue", "app issued --prefix /d/")
        self.add("path cert issue", os.listdir(m.root + "/issued"))

    def installed_files(self):
        self.plain.run("install")
        for machine in (self.member, self.client, self.plain):
            root = Path(machine.root)
            for pattern in ("cluster", "etc/keelfs/*.env", "etc/keelfs/pki/*.crt", "etc/keelfs/pki/*.key", "var/lib/*",
                            "usr/local/bin/*", "usr/local/share/keelfs/*.yaml"):
                self.add("path", ("/%s" % path.relative_to(root) for path in root.glob(pattern)))
        for unit in Path(self.plain.root).glob("etc/systemd/system/keelfs*.*"):
            text = unit.read_text()
            self.add("unit", [unit.name])
            self.add("path", re.findall(r"^EnvironmentFile=-?(/etc/.*)", text, re.M))
            defaults = " ".join(re.findall(r"^Environment=(.*)", text, re.M))
            variables = {*re.findall(r"\b([A-Z_]+)=", defaults), *re.findall(r"\$\{(\w+)\}", text)}
            self.add("variable " + unit.name, variables - {"FDSTORE"})  # that one is systemd's
        self.add("alert", re.findall(r"- alert: (\w+)", self.plain.read("usr/local/share/keelfs/alerts.yaml")))

    def keys_and_history(self):
        lease = "%x" % self.ask("lease grant", "3600")["ID"]
        first = self.ask("put", "/d/k 1")["header"]["revision"]
        self.ask("put", "/d/k 2 --prev-kv")
        self.ask("put", "/d/leased 1 --lease " + lease)
        (self.mount / "d/k").write_text("by another author, and so in another change")
        (self.mount / "d/file").write_bytes(b"\xff")
        (self.mount / "d/file").chmod(0o600)
        (self.mount / "d/file").rename(self.mount / "d/moved")
        self.ask("get", "/d/ --prefix --limit 2")
        self.ask("txn", input="\nput /d/last 1\nget /d/last\n\n\n")
        self.ask("del", "/d/last --prev-kv")
        self.ask("log", "--prefix /d/ --authors -p")
        self.ask("changes", f"{self.mount}/d -p")
        self.ask("diff", f"{first} /d/")
        reverted = self.ask("revert", f"/d/k --to {first}")["revision"]
        self.ask("undo", f"/d/k {reverted} --yes")
        self.follow("watch", f"/d/k --prev-kv --rev {first + 1}")
        self.follow("lock", "/leaders/app --ttl 3600")
        self.follow("elect", "election proposal")
        self.ask("lease timetolive", lease + " --keys")
        self.ask("lease keep-alive", lease + " --once")
        self.ask("lease list")
        self.piped("put /d/piped text", "get /d/piped", "get /d/piped -w fields", "del /d/piped", "lease list")
        self.control_files(first)
        self.attributes(lease)
        self.ask("lease revoke", lease)
        self.add("variable lock", re.findall(r"^(ETCD_LOCK\w+)=", self.member.run("lock", "job", "env"), re.M))
        watch = self.spawn(f"watch /d/k --rev {first} -- sh -c 'echo $(env)'")
        self.add("variable watch", re.findall(r"(ETCD_WATCH\w+)=", next(line for line in watch.stdout if "=" in line)))

    def control_files(self, revision):
        control = self.mount / ".keelfs"
        paths = [*control.iterdir(), *control.glob("leases/*"), *control.glob("leases/*/*")]
        self.add("control", (re.sub("leases/[0-9a-f]+", "leases/ID", str(path.relative_to(control))) for path in paths))
        self.add("control status", re.findall(r"^(\w+):", (control / "status").read_text(), re.M))
        with open(control / f"log@{revision}/d/%all") as log:
            for line in log:
                self.add_json(".keelfs/log", line)
                if "/d/last" in line:
                    break

    def attributes(self, lease):
        page = Path(ROOT, "docs/reference/CONTROL.md").read_text().split("\n## Extended attributes")[1]
        os.setxattr(self.mount / "d/moved", "user.keelfs.attach", lease.encode())
        self.add("xattr", ["user.keelfs.attach"])  # it cannot be read
        os.mkdir(self.mount / "expiring")
        os.setxattr(self.mount / "expiring", "user.keelfs.default_ttl", b"60")
        with open(self.mount / "d/leased") as locked:
            fcntl.flock(locked, fcntl.LOCK_EX)
            for name, target in itertools.product(first_cells(page), (self.mount, self.mount / "expiring", locked.fileno())):
                with contextlib.suppress(OSError):
                    os.getxattr(target, "user.keelfs." + name)
                    self.add("xattr", ["user.keelfs." + name])

    def deployment(self):
        root = Path(self.member.root)
        for name in ("source", "target"):
            (root / name).mkdir()
            (root / name / "conf").write_text(name)
        (root / "agent.yaml").write_text(f"directory: {root}/target\nstate: {root}/state\nmachine: n1\nreload: env >{root}/env\n")
        (root / "agent.yaml").chmod(0o644)
        self.spawn(f"agent run app --config {root}/agent.yaml")
        tap.wait_until(lambda: self.ask("deploy", "app --status")["machines"], 60, "the agent's report", pause=0.1)
        self.ask("deploy", "app source -m first --wait 0s --offline-after %ds" % PATIENCE_S)
        self.ask("deploy", "app --status")
        given = set(re.findall(r"^(KEELFS_\w+)=", (root / "env").read_text(), re.M))
        self.add("variable agent", given - set(self.member.environment))

    def administration(self):
        self.member.run("quota", "set", "/empty/", "1MiB")
        self.piped("quota list", "user get app", "role get root", "auth status")
        self.ask("user add", "other:p")
        self.ask("user passwd", "other --interactive=false", input="new\n")
        for command, arguments in (
                ("user add", "u:p"), ("role add", "r"), ("role grant-permission", "r readwrite /a /b"),
                ("user grant-role", "u r"), ("user get", "u"), ("role get", "r"), ("user revoke-role", "u r"),
                ("role revoke-permission", "r /a /b"), ("role delete", "r"), ("user delete", "u"),
                ("quota set", "/d/ 1MiB"), ("quota list", ""), ("quota remove", "/d/")):
            self.ask(command, arguments)
        for command in ("user list", "role list", "auth status", "endpoint health", "endpoint status", "endpoint hashkv",
                        "alarm list", "alarm disarm", "history-budget", "version"):
            self.ask(command)
        self.follow("ui")
        self.member.run("snapshot", "save", self.member.root + "/saved")
        self.ask("snapshot status", "saved")
        tap.wait_until(self.top_shows_writers, 60, "a writer in the output of top")
        url = "https://127.0.0.1:%d" % self.client.port
        learner = "%x" % self.ask("member add", "n2 --learner --peer-urls " + url)["member"]["ID"]
        self.ask("member update", f"{learner} --peer-urls {url}")
        self.ask("member list")
        self.ask("status")  # the missing learner is a problem
        self.ask("member remove", learner)
        url = "https://127.0.0.2:%d" % self.client.port  # within a second, the same URL would give the removed ID
        learner = "%x" % self.ask("member add", "n2 --learner --peer-urls " + url)["member"]["ID"]
        self.ask("member change", "--remove " + learner)
        self.ask("erase-history", "--yes")

    def top_shows_writers(self):
        top = self.spawn("top --once -w json")
        while top.poll() is None:
            (self.mount / "d/busy").write_text(str(tap.clock()))
            time.sleep(0.05)
        return self.add_json("top", top.stdout.read()).get("writers", True)

    def exit_statuses(self):
        for command in ("get /none", "user get none", "no-such-command", "get", "get /k --no-such-flag", "get /k -w table",
                        "lock --timeout 100ms /leaders/app true", "lock job -- sh -c 'exit 7'", "watch /d/k --rev 1",
                        "server --election-timeout 0", "server --no-such-flag", "mount", "lock job no-such-program"):
            done = self.member.attempt(*shlex.split(command), cwd=self.member.root)
            self.add("exit", [f"{done.returncode} {command}"])

    def plain_server(self):
        """Starts a second cluster without TLS, which warns of each variable that it does not know."""
        m = self.plain
        flags = flags_in(reference.server(self.program))
        variables = {variable_of(prefix, flag) for prefix in ("ETCD_", "KEELFS_") for flag in flags if flag.startswith("--")}
        m.environment.update(dict.fromkeys(variables, ""))
        url = "http://127.0.0.1:%d" % m.port
        with open(m.root + "/log", "w") as log:
            server = self.spawn(f"server --data-dir data --listen-client-urls {url} --advertise-client-urls {url}", m, stderr=log)
        tap.wait_until(lambda: status_of(m.port, "/health") == 200, 60, "the second cluster", pause=0.05)
        rig.await_log(server.pid)
        self.add("variable", variables - set(re.findall(r"(\w+): unknown environment variable", m.log())))
        found = re.findall(r'"(/[a-z][a-z/-]*)"', sources("api/http"))
        paths = {prefix + path for path in found for prefix in ("", "/v3", "/v3beta")}
        self.add("route", (path for path in paths if status_of(m.port, path) != 404))
        return url

    def standby(self, url):
        mirror = self.spawn("make-mirror --standby -w json " + url)
        tap.wait_until(lambda: "has all" in self.plain.attempt("standby", "status", "--endpoints", url).stdout, 60,
                       "the standby's first copy", pause=0.1)
        self.add_json("make-mirror", mirror.stdout.readline())
        mirror.kill()
        self.ask("standby status", "--endpoints " + url, on=self.plain)
        self.ask("standby promote", "--endpoints " + url, on=self.plain)

    def witness_commands(self):
        """Starts a further cluster, because a witness needs two members."""
        pair = witness.Pair(adds=False)
        make_patient(*pair.members)
        made = self.ask("witness init", on=pair.witness)
        self.ask("witness add", f"{made['address']} {made['token']}", on=pair.n1)
        self.ask("status", on=pair.n1)

        def remove():
            """The cluster refuses while one member works alone, as it may on a busy machine."""
            done = pair.n1.attempt("witness", "remove", "-w", "json")
            return done.returncode == 0 and done.stdout
        self.add_json("witness remove", tap.wait_until(remove, 60, "the removal of the witness", pause=0.5))
        for machine in (*pair.members, pair.witness):
            machine.stop()

    def run(self):
        self.setup()
        self.installed_files()
        self.keys_and_history()
        self.deployment()
        self.standby(self.plain_server())
        self.administration()
        self.exit_statuses()
        self.ask("user delete", "app")  # the rotation would wait for its certificate
        self.ask("ca rotate")
        self.member.stop()
        self.add_json("access-log", self.member.read("access"))
        self.ask("recover", "--yes")
        self.ask("restore", f"{self.member.root}/saved --name n1 --address 127.0.0.1 --port {self.client.port}", on=self.plain)
        self.witness_commands()
        return self.names


def names():
    """Returns the names of the program that $KEELFS selects."""
    program = man.Program(rig.keelfs())
    with contextlib.ExitStack() as cleanup:
        return {*help_names(program), *metric_names(program), *embedded_names(program), *Survey(program, cleanup).run()}


if __name__ == "__main__":
    os.environ["KEELFS"] = os.path.abspath(sys.argv[1])
    print("# Do not edit: tests/real/ops/compat/interfaces.py generated it from keelfs " + man.Program(rig.keelfs()).version)
    print("\n".join(sorted(names())))
