"""Shells that stay open on a machine, as a reader of the manual has them, and the network of the manual's examples."""

import contextlib
import os
import pathlib
import re
import shlex
import shutil
import subprocess

from harness import rig, tap
from harness.tap import expect
from torture.wires import Wires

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
exec chroot "$1/root" /bin/bash --noprofile --norc
"""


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


class ManualWires(Wires):
    """The machine nNUMBER has the address 10.0.0.NUMBER, and a default route."""

    def __init__(self, count):
        super().__init__(count)
        for number in range(1, count + 1):
            subprocess.run([*self.wrap(number), "ip", "route", "add", "default", "dev", "eth"], check=True)

    @staticmethod
    def address(number):
        return "10.0.0.%d" % number


class Shell:
    """The shell that `words` starts on the machine of that name."""

    def __init__(self, name, words, **environment):
        self.name = name
        self.shell = subprocess.Popen(
            words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
            env={"PATH": "/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin", "HOME": "/root", **environment},
            preexec_fn=rig.die_with_parent)
        self.run("cd")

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

    def check(self, command, wanted=""):
        """Returns the output of a command that must succeed and print that text."""
        *lines, status = self.run("{ %s; } </dev/null; printf '\\n%%d' $?" % command)
        output = "\n".join(lines)
        tap.note("%s$ %s\n%s" % (self.name, command, output))
        expect(status == "0" and wanted in output, "%s: '%s' ended with %s: %s" % (self.name, command, status, output))
        return output

    def wait(self, command):
        tap.wait_until(lambda: self.run("{ %s; } >/dev/null 2>&1; echo $?" % command) == ["0"], 60, command, pause=0.3)

    def close(self):
        self.shell.kill()
        self.shell.wait()


def shells_on(fleet):
    """Returns a shell on each machine of a Fleet, by its name. They end with the fleet."""
    return {m.name: fleet.stack.enter_context(contextlib.closing(Shell(m.name, [*m.enter(), "bash", "--noprofile", "--norc"])))
            for m in fleet}


class HostCopy(Shell):
    """A shell in namespaces with a copy of the host's files. There is no systemd: a small `systemctl` starts and stops
    the service as its unit does."""

    def __init__(self, base, name, wrap):
        here = os.path.join(base, name)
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
        super().__init__(name, [*wrap, "unshare", "--mount", "--uts", "--pid", "--fork", "--kill-child",
                                "bash", "-c", MACHINE, "machine", here, name, rig.REPORTS],
                         ETCDCTL_API="3", START_POLLS="%d" % (300 * tap.SLOW), **rig.SANITIZERS)

    def close(self):
        self.run("systemctl stop keelfs")
        self.shell.stdin.close()
        self.shell.wait()


@contextlib.contextmanager
def host_copies(base, count):
    """Yields a HostCopy for n1, n2 and so on."""
    rig.need_root("making machines")
    with contextlib.closing(ManualWires(count)) as net, contextlib.ExitStack() as stack:
        yield [stack.enter_context(contextlib.closing(HostCopy(base, "n%d" % n, net.wrap(n)))) for n in range(1, count + 1)]
