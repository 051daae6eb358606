#!/usr/bin/env python3
"""docs/OPERATIONS.md, BACKUP.md and TLS.md, command by command, on machines of their own.

"n1$ COMMAND" on a page runs on the machine n1, "all$ COMMAND" on n1, n2 and n3 at once.  A
comment "<!-- n1$ COMMAND -->" is an accident, or what would be long to read.  What the first
`cat` of a file in /etc shows is put there before.  A machine is namespaces on a bridge, with
a copy of this machine's files, and ends with all its processes; a small `systemctl` starts and
stops its member as the unit does.

What a command prints must be what is written below it, but for numbers and ids; "…" stands
for anything.  With GUIDE=write the page gets what was printed.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys

import harness  # noqa: F401
import ports
import rig
import tap
from tap import expect, test

DOCS = os.path.join(os.path.dirname(os.path.abspath(__file__)), os.pardir, os.pardir, os.pardir, "docs")
MACHINES = 4
ID = re.compile(r"\b[0-9a-f]{13,16}\b")
END = "--- end of what it prints ---"

SYSTEMCTL = r"""#!/bin/bash
# systemctl start|stop|restart|kill keelfs: as the unit does
log=/var/log/keelfs.log pid=/run/keelfs.pid
stop() {
    kill -"$1" "$(cat $pid)" && while kill -0 "$(cat $pid)"; do sleep 0.1; done
} 2>/dev/null
case $1 in
stop) stop TERM ;;
kill) stop KILL ;;
start | restart)
    [[ $1 == start ]] || stop TERM
    : >$log
    mkdir -p /cluster 2>/dev/null
    (set -a; ETCD_DATA_DIR=/var/lib/keelfs KEELFS_MOUNT=/cluster; . /etc/default/keelfs
        exec setsid keelfs server </dev/null >$log 2>&1) &
    echo $! >$pid
    for _ in $(seq $START_POLLS); do
        kill -0 "$(cat $pid)" 2>/dev/null && ! grep -q 'ready to serve' $log || break
        sleep 0.1
    done
    ;;
esac
"""

JOURNALCTL = r"""#!/bin/sh
# journalctl -u keelfs -o cat [-n N | -g PATTERN]
case $5 in
-n) tail -n "$6" ;;
-g) grep -e "$6" ;;
esac </var/log/keelfs.log
"""

MACHINE = r"""
mount --make-rprivate /
mount -t overlay machine -o lowerdir=/,upperdir="$1/files",workdir="$1/work" "$1/root"
mount --rbind /dev "$1/root/dev"
mount --rbind /sys "$1/root/sys"
mount -t proc proc "$1/root/proc"
mount -t tmpfs run "$1/root/run"
hostname "$2"
ip link set lo up
exec chroot "$1/root" /bin/bash --noprofile --norc
"""


def ip(*words):
    subprocess.run(["ip", *words], check=True, capture_output=True)


class Machine:
    def __init__(self, base, number):
        self.name, here = "n%d" % number, os.path.join(base, "n%d" % number)
        for folder in ("root", "work", "files/usr/local/bin", "files/root"):
            os.makedirs(os.path.join(here, folder))
        shutil.copy(rig.keelfs(), os.path.join(here, "files/usr/local/bin/keelfs"))
        with open(os.path.join(here, "files/usr/local/bin/systemctl"), "w") as f:
            f.write(SYSTEMCTL)
        os.chmod(f.name, 0o755)
        with open(os.path.join(here, "files/usr/local/bin/journalctl"), "w") as f:
            f.write(JOURNALCTL)
        os.chmod(f.name, 0o755)
        self.shell = subprocess.Popen(
            ["unshare", "--net", "--mount", "--uts", "--pid", "--fork", "--kill-child",
             "bash", "-c", MACHINE, "machine", here, self.name],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
            env={"PATH": "/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin", "HOME": "/root", "ETCDCTL_API": "3",
                 "START_POLLS": "%d" % (300 * tap.SLOW)},
            preexec_fn=rig.die_with_parent)
        self.run("cd")
        ip("link", "add", "to%d" % number, "type", "veth", "peer", "name", "eth", "netns", str(self.shell.pid))
        ip("link", "set", "to%d" % number, "master", "hub", "up")
        self.run("ip address add 10.0.0.%d/24 dev eth; ip link set eth up" % number)

    def put(self, command, lines):
        """A file that is shown and is not there yet: with this machine's name and address."""
        shown = re.fullmatch(r"cat (/etc/\S+)", command)
        if shown:
            own = [line if "INITIAL_CLUSTER=" in line else
                   re.sub(r"(\bn|\b10\.0\.0\.)1\b", r"\g<1>" + self.name[1:], line) for line in lines]
            self.run("[[ -e {0} ]] || {{ mkdir -p $(dirname {0}); printf '%s\\n' {1} >{0}; }}".format(
                shown.group(1), " ".join(map(shlex.quote, own))))

    def begin(self, command):
        self.shell.stdin.write("%s\necho '\n%s'\n" % (command, END))
        self.shell.stdin.flush()

    def end(self):
        """Lines that it printed."""
        lines = []
        for line in self.shell.stdout:
            if line == END + "\n":
                return lines[:-1] if lines[-1:] == [""] else lines
            lines.append(re.sub(r"^/bin/bash: line \d+: ", "bash: ", line.rstrip("\n")))
        raise tap.Failure("%s has ended: %s" % (self.name, lines))

    def run(self, command):
        self.begin(command)
        return self.end()

    def close(self):
        self.run("systemctl stop keelfs")
        self.shell.stdin.close()
        self.shell.wait()


# --- the page ---

class Step:
    def __init__(self, where, command, line, hidden):
        self.where, self.command, self.line, self.last, self.hidden = where, command, line, line, hidden
        self.printed = []


def steps_of(text):
    found, inside = [], False
    for number, line in enumerate(text.split("\n")):
        shown = re.match(r"(    |<!-- )(n\d|all)\$ (.*?)(?: -->)?$", line)
        if shown:
            inside = shown.group(1).isspace()
            found.append(Step(shown.group(2), shown.group(3), number, not inside))
        elif inside and line.startswith("    "):
            found[-1].printed.append(line[4:])
            found[-1].last = number
        elif line.strip():
            inside = False
    return found


def masked(line):
    """Without times, numbers, ids and the widths of columns."""
    line = re.sub(r"\b(n|10\.0\.0\.)(\d)\b", lambda m: m.group(1) + "_abcdefghi"[int(m.group(2))], line)
    line = re.sub(r"\b[-\d]+T[:.\d]+Z|\b[0-9a-f]{7,16}\b|\d+(\.\d+)?(µs|ms|s|M)?\b", "#", line)
    return re.sub(r"[-\s]+", " ", line).strip()


def is_so(written, printed):
    """Whether the lines fit, "…" standing for anything; members come in the order of their ids."""
    printed = [masked(line) for line in printed if line]
    written = [masked(line) for line in written]
    if "…" not in "".join(written):
        return sorted(sorted(re.split('[,"]', line)) for line in written) == \
            sorted(sorted(re.split('[,"]', line)) for line in printed)
    pattern = "".join("(.*\n)*" if line == "…" else ".*".join(map(re.escape, line.split("…"))) + "\n"
                      for line in written)
    return re.fullmatch(pattern, "".join(line + "\n" for line in printed)) is not None


def learn(ids, written, printed):
    """Ids on the page -> those of now."""
    now = {masked(line): ID.findall(line) for line in printed}
    for line in written:
        ids.update(zip(ID.findall(line), now.get(masked(line), ())))


def changed(ids, line):
    return ID.sub(lambda m: ids.get(m.group(), m.group()), line)


def follow(base, page):
    """Does what the page says."""
    rig.need_root("making machines")
    with open(os.path.join(DOCS, page)) as f:
        text = f.read()
    ports.own_network()
    ip("link", "add", "hub", "type", "bridge")
    ip("link", "set", "hub", "up")
    machines = {"n%d" % number: Machine(base, number) for number in range(1, MACHINES + 1)}
    steps, ids, wrong = steps_of(text), {}, []
    try:
        for step in steps:
            command = changed(ids, step.command)
            chosen = [machines[n] for n in (("n1", "n2", "n3") if step.where == "all" else (step.where,))]
            for machine in chosen:
                machine.put(command, step.printed)
                machine.begin(command)
            printed = [machine.end() for machine in chosen][0]
            if os.environ.get("GUIDE"):
                sys.stderr.write("%s$ %s\n%s\n" % (step.where, command, "\n".join(printed)))
            if step.hidden:
                continue
            learn(ids, step.printed, printed)
            if not is_so(step.printed, printed):
                wrong.append("%s$ %s\n  is written to print\n%s\n  and prints\n%s" % (
                    step.where, command, "\n".join(step.printed), "\n".join(printed)))
                back = {now: written for written, now in ids.items()}
                step.printed = [changed(back, line) for line in printed]
    finally:
        for machine in machines.values():
            machine.close()
    if os.environ.get("GUIDE") == "write":
        lines = text.split("\n")
        for step in reversed(steps):
            lines[step.line + 1:step.last + 1] = [("    " + line).rstrip() for line in step.printed]
        with open(os.path.join(DOCS, page), "w") as f:
            f.write("\n".join(lines))
    expect(not wrong, "\n".join(wrong))


@test(limit=900, needs=("ip", "unshare", "curl", "mkfs.ext4"), soak="takes minutes")
def the_tasks_of_an_operator_are_what_happens(base):
    follow(base, "OPERATIONS.md")


@test(limit=300, needs=("ip", "unshare", "curl"))
def the_backup_and_restore_recipes_work(base):
    follow(base, "BACKUP.md")


@test(limit=300, needs=("ip", "unshare", "openssl"))
def the_way_to_tls_is_what_happens(base):
    follow(base, "TLS.md")


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
