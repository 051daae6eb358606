#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real operations" tier=ci seconds=2750 disk
"""The transcripts of the manual, command by command, on machines of their own.

"n1$ COMMAND" on a page runs on the machine n1, "all$ COMMAND" on n1, n2 and n3 at once.  A
comment "<!-- test: NAME -->" runs the commands under that name in hidden_steps.txt.  A file
in /etc is created with the contents that its first `cat` shows.  A machine is a set of
namespaces on a bridge, with a copy of this machine's files; a small `systemctl` starts and
stops its service as the unit does.

What a command prints must be what is written below it, but for numbers and ids; "…" stands
for anything.  With GUIDE=write the page gets what was printed.
"""

import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys

from harness import ports, rig, tap
from harness.tap import expect, test

DOCS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../../../docs")
HIDDEN_STEPS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "hidden_steps.txt")
MACHINES = 4
TOKEN = re.compile(r"keelfs1-\S+")
ID = re.compile(r"\b[0-9a-f]{13,16}\b|^\d+(?=  \d{4}-)|(?<= )\d+(?= --yes)")  # of a member or lease, or a change's number
END = "--- end of what it prints ---"

SYSTEMCTL = r"""#!/bin/bash
# systemctl [OPTION...] start|stop|restart|kill|disable [OPTION...] UNIT: as the unit does
[[ $* != *"enable --now keelfs" ]] || set -- start keelfs
words=() blocks=yes
for word; do
    [[ $word == -* ]] || words+=("$word")
    [[ $word != --no-block ]] || blocks=no
done
set -- "${words[@]}"
log=/var/log/keelfs.log pid=/run/keelfs.pid
[[ $1$2 != reload*nginx ]] || exec nginx -s reload
if [[ $2 == keelfs-agent@* ]]; then
    name=${2#*@} pid=/run/$2.pid
    [[ $1 == restart ]] && { setsid keelfs agent run ${name%.*} </dev/null >/var/log/$2.log 2>&1 & echo $! >$pid; }
    [[ $1 == disable ]] || exit 0
fi
stop() {
    kill -"$1" "$(cat $pid)" && while kill -0 "$(cat $pid)"; do sleep 0.1; done
} 2>/dev/null
case $1 in
stop | disable) stop TERM ;;
kill) stop KILL ;;
start | restart)
    [[ $1 == start ]] || stop TERM
    mkdir -p /cluster 2>/dev/null
    if ! kill -0 "$(cat $pid)" 2>/dev/null; then
        : >$log
        (set -a; ETCD_DATA_DIR=/var/lib/keelfs KEELFS_MOUNT=/cluster
            for file in /etc/keelfs/{member,mount}.env /etc/default/keelfs; do [[ ! -e $file ]] || . $file; done
            [[ $2 != keelfs-mount* ]] ||
                exec setsid keelfs mount -f --pki-dir $KEELFS_PKI_DIR -o $KEELFS_MOUNT_OPTIONS $KEELFS_MOUNT
            exec setsid keelfs server) </dev/null >$log 2>&1 &
        echo $! >$pid
    fi 2>/dev/null
    [[ $blocks == yes ]] || exit 0
    for _ in $(seq $START_POLLS); do
        kill -0 "$(cat $pid)" 2>/dev/null && ! grep -q 'ready to serve' $log || break
        [[ $2 != keelfs-mount* || ! -d /cluster/.keelfs ]] || break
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
mount -t overlay machine -o lowerdir=/,upperdir="$1/files",workdir="$1/work",redirect_dir=on "$1/root"
mount --rbind /dev "$1/root/dev"
mount --rbind /sys "$1/root/sys"
mount -t proc proc "$1/root/proc"
mount -t tmpfs run "$1/root/run"
mkdir -p "$1/root/run/systemd/system"
[[ -z $3 ]] || mount --bind --mkdir "$3" "$1/root$3"
hostname "$2"
ip link set lo up
exec chroot "$1/root" /bin/bash --noprofile --norc
"""


def ip(*words):
    subprocess.run(["ip", *words], check=True, capture_output=True)


def nginx_root():
    """Returns the directory into which Debian's nginx packages were installed or unpacked."""
    return pathlib.Path(shutil.which("nginx")).resolve().parents[2]


def install_nginx(files):
    shutil.copy(shutil.which("nginx"), files / "usr/local/bin")
    if not os.path.exists("/etc/nginx") and (nginx_root() / "etc/nginx").exists():
        shutil.copytree(nginx_root() / "etc/nginx", files / "etc/nginx")
        # The package's postinst script enables the default site.
        (files / "etc/nginx/sites-enabled/default").symlink_to("/etc/nginx/sites-available/default")
        shutil.copytree(nginx_root() / "usr/share/nginx/html", files / "var/www/html")


class Machine:
    def __init__(self, base, number):
        self.name, here = "n%d" % number, os.path.join(base, "n%d" % number)
        for folder in ("root", "work", "files/usr/local/bin", "files/root"):
            os.makedirs(os.path.join(here, folder))
        shutil.copy(rig.keelfs(), os.path.join(here, "files/usr/local/bin/keelfs"))
        os.symlink("/usr/local/bin/keelfs", os.path.join(here, "files/root/keelfs"))
        if shutil.which("nginx"):
            install_nginx(pathlib.Path(here, "files"))
        with open(os.path.join(here, "files/usr/local/bin/systemctl"), "w") as f:
            f.write(SYSTEMCTL)
        os.chmod(f.name, 0o755)
        with open(os.path.join(here, "files/usr/local/bin/journalctl"), "w") as f:
            f.write(JOURNALCTL)
        os.chmod(f.name, 0o755)
        self.shell = subprocess.Popen(
            ["unshare", "--net", "--mount", "--uts", "--pid", "--fork", "--kill-child",
             "bash", "-c", MACHINE, "machine", here, self.name, rig.REPORTS],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
            env={"PATH": "/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin", "HOME": "/root", "ETCDCTL_API": "3",
                 "START_POLLS": "%d" % (300 * tap.SLOW), **rig.SANITIZERS},
            preexec_fn=rig.die_with_parent)
        self.run("cd")
        ip("link", "add", "to%d" % number, "type", "veth", "peer", "name", "eth", "netns", str(self.shell.pid))
        ip("link", "set", "to%d" % number, "master", "hub", "up")
        self.run("ip address add 10.0.0.%d/24 dev eth; ip link set eth up; ip route add default dev eth" % number)

    def put(self, command, lines):
        """Creates a file that the page shows but that does not exist yet, with this machine's name and address."""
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
        """Returns the lines that the command printed."""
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


def hidden_steps(name):
    with open(HIDDEN_STEPS) as f:
        block = re.search(r"^\[%s\]\n((?:.+\n)+)" % re.escape(name), f.read(), re.M)
    expect(block, "hidden_steps.txt has no [%s]" % name)
    return [line.split("$ ", 1) for line in block.group(1).splitlines()]


def is_unfinished(command):
    return command.endswith("\\") or ("<<'EOF'" in command and not command.endswith("\nEOF"))


def steps_of(text):
    found, inside = [], False
    for number, line in enumerate(text.split("\n")):
        shown = re.match(r"    (n\d|all)\$ (.*)", line)
        hidden = re.fullmatch(r"<!-- test: (.*) -->", line)
        if shown:
            inside = True
            found.append(Step(shown.group(1), shown.group(2), number, False))
        elif hidden:
            inside = False
            found += [Step(where, command, number, True) for where, command in hidden_steps(hidden.group(1))]
        elif inside and is_unfinished(found[-1].command):
            found[-1].command += "\n" + line[4:]
            found[-1].line = found[-1].last = number
        elif inside and line.startswith("    "):
            found[-1].printed.append(line[4:])
            found[-1].last = number
        elif line.strip():
            inside = False
    return found


def steps_between(text, first=None, stop=None):
    """Returns the steps from the heading `first` up to, but without, the heading `stop`."""
    headings = {line.lstrip("# "): number for number, line in enumerate(text.split("\n")) if line.startswith("#")}
    lines = range(headings[first] if first else 0, headings[stop] if stop else len(text))
    return [step for step in steps_of(text) if step.line in lines]


def masked(line):
    """Without times, numbers, ids and the widths of columns."""
    line = re.sub(r"\b(n|10\.0\.0\.)(\d)\b", lambda m: m.group(1) + "_abcdefghi"[int(m.group(2))], line)
    line = re.sub(r"\b[-\d]+T[:.\d]+Z|\b[0-9a-f]{7,16}\b|\d+(\.\d+)?(µs|ms|s|M)?\b", "#", line)
    return re.sub(r"[-\s]+", " ", line).strip()


def is_so(written, printed):
    """Returns whether the lines match. "…" matches anything, and members are listed in the order of their IDs."""
    printed = [masked(line) for line in printed if line]
    written = [masked(line) for line in written]
    if "…" not in "".join(written):
        return sorted(sorted(re.split('[,"]', line)) for line in written) == \
            sorted(sorted(re.split('[,"]', line)) for line in printed)
    pattern = "".join("(.*\n)*" if line == "…" else ".*".join(map(re.escape, line.split("…"))) + "\n"
                      for line in written)
    return re.fullmatch(pattern, "".join(line + "\n" for line in printed)) is not None


def learn(ids, written, printed):
    """Maps the IDs on the page to the IDs of this run."""
    now = {masked(line): ID.findall(line) for line in printed}
    for line in written:
        found = [ID.findall(other) for other in printed if "…" in line and is_so([line], [other])]
        ids.update(zip(ID.findall(line), found[0] if found else now.get(masked(line), ())))


def changed(ids, line):
    return ID.sub(lambda m: ids.get(m.group(), m.group()), line)


def run_page(machines, page, ids):
    """Runs the page's commands; returns a report for each that printed something else."""
    page, *headings = (page,) if isinstance(page, str) else page
    with open(os.path.join(DOCS, page)) as f:
        text = f.read()
    steps, tokens, wrong = steps_between(text, *headings), [], []
    expect(steps, "%s shows no command" % page)
    for step in steps:
        command = TOKEN.sub(lambda _: tokens.pop(0), changed(ids, step.command))
        chosen = [machines[n] for n in (("n1", "n2", "n3") if step.where == "all" else (step.where,))]
        for machine in chosen:
            machine.put(command, step.printed)
            machine.begin(command)
        printed = [machine.end() for machine in chosen][0]
        if command.startswith("inotifywait") and command.endswith("&"):
            for machine in chosen:
                machine.run("until grep -qs '^inotify wd' /proc/[0-9]*/fdinfo/*; do sleep 0.05; done")
        if os.environ.get("GUIDE"):
            sys.stderr.write("%s$ %s\n%s\n" % (step.where, command, "\n".join(printed)))
        tokens += dict.fromkeys(TOKEN.findall("\n".join(printed)))
        if step.hidden:
            continue
        learn(ids, step.printed, printed)
        if not is_so(step.printed, printed):
            wrong.append("%s: %s$ %s\n  is written to print\n%s\n  and prints\n%s" % (
                page, step.where, command, "\n".join(step.printed), "\n".join(printed)))
            back = {now: written for written, now in ids.items()}
            step.printed = [changed(back, line) for line in printed]
    if os.environ.get("GUIDE") == "write":
        lines = text.split("\n")
        for step in reversed(steps):
            lines[step.line + 1:step.last + 1] = [("    " + line).rstrip() for line in step.printed]
        with open(os.path.join(DOCS, page), "w") as f:
            f.write("\n".join(lines))
    return wrong


def follow(base, *pages, setup=None):
    """Runs the pages one after the other, on the same machines. (PAGE, FIRST, STOP) selects a part by its headings."""
    rig.need_root("making machines")
    ports.own_network()
    ip("link", "add", "hub", "type", "bridge")
    ip("link", "set", "hub", "up")
    machines = {"n%d" % number: Machine(base, number) for number in range(1, MACHINES + 1)}
    ids, wrong = {}, []
    try:
        for where, command in hidden_steps(setup) if setup else ():
            machines[where].run(command)
        for page in pages:
            wrong += run_page(machines, page, ids)
    finally:
        for machine in machines.values():
            machine.close()
    expect(not wrong, "\n".join(wrong))


@test(limit=400, needs=("ip", "unshare", "curl", "inotifywait", "nginx", "age"), soak="takes a minute")
def the_deployment_guide_and_the_recipes_work(base):
    expect((nginx_root() / "etc/nginx").exists(), "the package nginx-common is missing from %s" % nginx_root())
    follow(base, ("getting-started/TUTORIAL.md", None, "2. Share nginx"), "guides/DEPLOY.md", ("guides/SERVICES.md", "Recipes"))


@test(limit=300, needs=("ip", "unshare", "curl"))
def the_examples_of_the_reference_pages_work(base):
    follow(base, ("operations/MANUAL-SETUP.md", None, "Members"), "guides/ETCD.md",
           ("guides/REMOTE.md", "Mounting by hand"))


@test(limit=300, needs=("ip", "unshare", "curl", "jq", "flock"))
def the_answers_and_the_daily_tasks_work(base):
    follow(base, "getting-started/QUESTIONS.md", "operations/MONITORING.md", "operations/HISTORY.md",
           "operations/SECURITY.md", "operations/OUTAGES.md")


@test(limit=900, needs=("ip", "unshare", "curl", "mkfs.ext4"), soak="takes minutes")
def the_tasks_of_an_operator_are_what_happens(base):
    page = "operations/TROUBLESHOOTING.md"
    follow(base, "operations/UPGRADE.md", (page, "The disk is full"), (page, "The store is full", "The disk is full"),
           (page, None, "The store is full"), setup="small disk on n2")


@test(limit=300, needs=("ip", "unshare"), soak="waits for the members to settle after each change")
def the_members_can_be_changed_by_hand(base):
    follow(base, ("operations/MANUAL-SETUP.md", None, "Restore a snapshot"))


@test(limit=300, needs=("ip", "unshare", "curl"))
def the_backup_and_restore_recipes_work(base):
    follow(base, "operations/BACKUP.md", ("operations/MANUAL-SETUP.md", "Restore a snapshot", "TLS"))


@test(limit=300, needs=("ip", "unshare", "curl"), soak="join_test.py covers the same commands")
def the_secure_cluster_recipes_work(base):
    follow(base, ("operations/CLUSTER.md", None, "Changing addresses"), ("guides/REMOTE.md", None, "Mounting by hand"))


@test(limit=300, needs=("ip", "unshare"), soak="move_test.py covers the same commands")
def the_recipes_for_new_addresses_work(base):
    follow(base, ("operations/CLUSTER.md", "Changing addresses"))


@test(limit=300, needs=("ip", "unshare"))
def the_switch_to_a_standby_works(base):
    follow(base, "operations/STANDBY.md")


@test(limit=300, needs=("ip", "unshare", "openssl"))
def the_way_to_tls_is_what_happens(base):
    follow(base, ("operations/MANUAL-SETUP.md", "TLS"))


@test()
def the_messages_on_the_troubleshooting_page_exist(base):
    sources = []
    for folder in ("admin", "api", "client", "cmd", "fs", "lib", "node", "raft", "store"):
        for path in pathlib.Path(DOCS, os.pardir, folder).rglob("*.[ch]"):
            sources.append(re.sub(r'"\s+"', "", path.read_text()))
    cells = re.findall(r"^\| (`.*?) \|", pathlib.Path(DOCS, "operations/TROUBLESHOOTING.md").read_text(), re.M)
    expect(cells, "the page quotes no message")
    unknown = [message for message in re.findall(r"`(.*?)`", " ".join(cells))
               if not any(message in source for source in sources)]
    expect(not unknown, "no source file has %s" % unknown)


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
