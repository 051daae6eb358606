"""Machines with `keelfs agent`, each a directory and a process, and the deployer.

A release is a directory with the file `version`. The agents' commands log what they see there. A command
fails if the release has the file fail-COMMAND or fail-COMMAND-MACHINE, and hangs while the machine's
own directory has the file hold-COMMAND."""

import contextlib
import json
import os
import pathlib
import select
import socket
import subprocess
import threading

from harness import cluster, rig, tap
from harness.tap import expect, expect_equal

HOOK = """#!/bin/sh
here=$(dirname "$0")
echo "$1 $(cat "$here/conf/version")" >>"$here/events"
while [ -e "$here/hold-$1" ]; do echo $$ >"$here/held"; sleep 0.05; done
if [ -e "$here/conf/fail-$1" ] || [ -e "$here/conf/fail-$1-$(basename "$here")" ]; then
    echo "the $1 says no" >&2
    exit 1
fi
"""
PATIENT = ("--offline-after", "%ds" % (30 * tap.SLOW), "--timeout", "%ds" % (60 * tap.SLOW),
           "--command-timeout", "%ds" % (30 * tap.SLOW))


class Agent:
    def __init__(self, base, name, endpoints, commands=("check", "reload"), **settings):
        self.name, self.endpoints, self.home = name, endpoints, pathlib.Path(base, name)
        self.directory, self.config = self.home / "conf", self.home / "agent.yaml"
        self.directory.mkdir(parents=True)
        (self.directory / "version").write_text("original\n")
        (self.home / "hook").write_text(HOOK)
        self.settings = {"directory": str(self.directory), "state": str(self.home / "state"), "machine": name,
                         "timeout": "%ds" % (60 * tap.SLOW),
                         **{word: "sh %s/hook %s" % (self.home, word) for word in commands}}
        if "health" in commands:
            self.settings["grace"] = "0s"
        self.configure(**settings)
        self.process = None
        self.binary = None  # instead of rig.keelfs()

    def configure(self, **settings):
        self.settings.update(settings)
        self.config.write_text("".join("%s: %s\n" % (key, json.dumps(value)) for key, value in self.settings.items()))
        self.config.chmod(0o644)

    def command(self, *flags):
        return [self.binary or rig.keelfs(), "agent", "run", "app", "--config", str(self.config), "--endpoints", self.endpoints,
                *flags]

    def start(self):
        with open(self.home / "log", "ab") as log:
            self.process = rig.Process(self.command(), stdout=log, stderr=log, preexec_fn=rig.die_with_parent)

    def once(self, *flags, wrap=()):
        return subprocess.run([*wrap, *self.command("--once", *flags)], stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True)

    def stop(self):
        self.process.terminate()
        expect_equal(tap.ended(self.process, 30), 0, "the exit status of %s\n%s" % (self.name, self.log()))

    def kill(self):
        self.process.kill()
        self.process.wait()

    def log(self):
        return (self.home / "log").read_text() if (self.home / "log").exists() else ""

    def version(self):
        return (self.directory / "version").read_text().strip()

    def runs(self, version, limit=30):
        tap.wait_until(lambda: self.version() == version, limit, "%s running %s" % (self.name, version), pause=0.02)

    def events(self, command):
        """The version that each run of the command saw."""
        path = self.home / "events"
        lines = path.read_text().splitlines() if path.exists() else []
        return [line.split(" ", 1)[1] for line in lines if line.startswith(command + " ")]

    def hold(self, command):
        (self.home / ("hold-" + command)).touch()

    def held(self):
        """Waits until a command hangs, and returns its process ID."""
        path = self.home / "held"
        return int(tap.wait_until(lambda: path.exists() and path.read_text().strip(), 30, "a hanging command"))

    def release(self, command):
        (self.home / ("hold-" + command)).unlink()


class Deployer:
    """A `keelfs deploy` that is still running."""

    def __init__(self, command, log):
        self.log = log
        with open(log, "wb") as out:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=out, stderr=out, text=True,
                                            preexec_fn=rig.die_with_parent)

    def output(self):
        return self.log.read_text()

    def says(self, text):
        def has_said():
            has_ended = self.process.poll() is not None
            is_there = text in self.output()
            expect(is_there or not has_ended, "the deployer did not say '%s':\n%s" % (text, self.output()))
            return is_there
        tap.wait_until(has_said, 60, "the deployer saying '%s'" % text, pause=0.02)

    def answer(self, line):
        self.process.stdin.write(line + "\n")
        self.process.stdin.flush()

    def ends(self, status, *texts):
        expect_equal(tap.ended(self.process, 120), status, "the deployer's exit status\n" + self.output())
        for text in texts:
            self.says(text)
        return self.output()


class Deployment:
    """A cluster, and agents for the service `app`."""

    def __init__(self, base, members=1, arguments=()):
        os.umask(0o022)  # the deployer names files that a group may write to
        self.base, self.agents, self.count = pathlib.Path(base), [], 0
        self.members = cluster.introduce([cluster.newcomer(base, "n%d" % n, arguments=arguments) for n in range(1, members + 1)])
        self.endpoints = ",".join(m.url for m in self.members)
        self.mount = pathlib.Path(self.members[0].root)
        self.binary = None  # of the deployer, instead of rig.keelfs()

    def __enter__(self):
        cluster.start_together(self.members)
        return self

    def __exit__(self, kind, *_):
        died = [a.name for a in self.agents if a.process and a.process.poll() not in (None, 0, -9)]
        for agent in self.agents:
            if agent.process:
                agent.kill()
            if kind is not None or died:
                tap.note("%s's log:\n%s" % (agent.name, agent.log()[-2000:]))
        for m in self.members:
            m.close()
        expect(not died, "these agents died: %s" % died)

    def agent(self, name, endpoints=None, **settings):
        self.agents.append(Agent(self.base, name, endpoints or self.endpoints, **settings))
        return self.agents[-1]

    def start(self, *names, **settings):
        agents = [self.agent(name, **settings) for name in names]
        for agent in agents:
            agent.start()
        for agent in agents:
            self.reports(agent, "state: idle")
        return agents

    def keelfs(self, *words, **more):
        done = subprocess.run([rig.keelfs(), "--endpoints", self.endpoints, *PATIENT[-2:], *words],
                              capture_output=True, **more)
        expect_equal(done.returncode, 0, "the exit status of %s: %s" % (words, done.stderr))
        return done.stdout.decode()

    def get(self, key):
        return self.keelfs("get", "/deploy/app/" + key, "--print-value-only").strip()

    def put(self, key, value):
        self.keelfs("put", "/deploy/app/" + key, input=value if isinstance(value, bytes) else value.encode())

    def releases(self):
        return [key.rsplit("/", 1)[1]
                for key in self.keelfs("get", "--prefix", "--keys-only", "/deploy/app/releases/").split()]

    def reports(self, agent, *texts, limit=30):
        def has_reported():
            report = self.get("machines/" + agent.name)
            return all(text in report for text in texts)
        tap.wait_until(has_reported, limit, "%s reporting %s" % (agent.name, texts), pause=0.05)

    def source(self, version, *files):
        path = self.base / ("source-" + version)
        path.mkdir(exist_ok=True)
        (path / "version").write_text(version + "\n")
        for name in files:
            (path / name).touch()
        return path

    def launch(self, *words, endpoints=None):
        self.count += 1
        flags = PATIENT[-2:] if "--status" in words else PATIENT if "--dry-run" in words else ("--wait", "0", *PATIENT)
        return Deployer([self.binary or rig.keelfs(), "deploy", "app", "--endpoints", endpoints or self.endpoints,
                         *flags, *map(str, words)], self.base / ("deployer-%d" % self.count))

    def deploy(self, version, *flags):
        """Returns the release's ID."""
        self.launch(self.source(version), *flags).ends(0)
        return self.get("stable")

    def paused(self, source, *flags):
        """Returns a deployer that waits for an answer, while the first machine runs the release."""
        deployer = self.launch(source, "--confirm", *flags)
        deployer.says("[y/N]")
        return deployer

    def versions(self):
        return [agent.version() for agent in self.agents]


class Wire:
    """A TCP relay to a member. It can refuse new connections, and drop the existing ones.
    It stalls once it has carried `limit` bytes."""

    def __init__(self, member, limit=float("inf")):
        self.left = limit
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint, self.port = "127.0.0.1:%d" % self.listener.getsockname()[1], member.port
        self.accepts = self.carries = True
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        while True:
            threading.Thread(target=self._relay, args=(self.listener.accept()[0],), daemon=True).start()

    def _relay(self, near):
        with near, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.port)) as far:
            is_open = self.accepts
            while is_open:
                for end in select.select([near, far] if self.left > 0 else [], [], [], 0.05)[0]:
                    data = end.recv(1 << 16)
                    if not data or not self.carries:
                        return
                    (far if end is near else near).sendall(data)
                    self.left -= len(data)
                is_open = self.carries

    def connect(self, state):
        self.accepts = self.carries = state


def write(top, files):
    for name, text in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_text(text)
    return top


def tree(top):
    return {str(p.relative_to(top)): p.read_text() if p.is_file() else None for p in top.rglob("*")
            if ".keelfs" not in p.parts}


def saved(agent):
    return sorted((p.name, p.read_text()) for p in (agent.home / "state/saved").rglob("*") if p.is_file())
