"""Simulated machines made of namespaces. Each has systemd, its own Debian (an overlay on shared folders) and an
address on the test network, and can reach nothing else."""

import json
import os
import pathlib
import re
import secrets
import shlex
import signal
import subprocess
import time

from harness import rig, tap

# The host is protected: /proc/sys and /sys are read-only, and root has limited capabilities.
BOOT = r"""
at=$1/root
mount -t overlay overlay -o "lowerdir=$2,upperdir=$1/upper,workdir=$1/work,redirect_dir=on" "$at"
mount -t proc proc "$at/proc"
mount --bind "$at/proc/sys" "$at/proc/sys"
mount -o remount,bind,ro "$at/proc/sys"
mount -t sysfs -o ro sysfs "$at/sys"
mount -t cgroup2 cgroup2 "$at/sys/fs/cgroup"
mount -t tmpfs -o mode=755 tmpfs "$at/run"
mount -t tmpfs -o mode=755 tmpfs "$at/dev"
for name in null zero full random urandom tty fuse; do
    touch "$at/dev/$name"
    mount --bind "/dev/$name" "$at/dev/$name"
done
mkdir "$at/dev/pts" "$at/dev/shm"
mount -t devpts -o newinstance,ptmxmode=666 devpts "$at/dev/pts"
ln -s pts/ptmx "$at/dev/ptmx"
ln -s /proc/self/fd "$at/dev/fd"
cd "$at"
pivot_root . mnt
umount -l /mnt
mount --make-rshared /
echo "$3" >/etc/hostname
exec env -i container=keelfs PATH=/usr/sbin:/usr/bin:/sbin:/bin \
    setpriv --bounding-set=-sys_boot,-sys_module,-sys_rawio,-sys_time /lib/systemd/systemd --unit=multi-user.target
"""

# As Debian's installer writes it.
HOSTS = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n"
COMMAND_SECONDS = 90


def cgroups():
    """Returns the mount point of cgroup v2."""
    with open("/proc/mounts") as f:
        for line in f:
            _, place, kind, *_ = line.split()
            if kind == "cgroup2":
                return place
    raise tap.Skip("there is no cgroup2 here")


class Machine:
    """A Fleet makes these. `lower` lists folders with a Debian, separated by ':'. `wrap` makes a command run in the
    machine's network. `disk` is a folder with further files, such as a result of copy_disk()."""

    program = "keelfs"  # the command that sets the machine up
    prelude = ""  # shell text that comes before each script
    usual_warnings = frozenset()  # the codes that warnings() leaves out

    def __init__(self, base, name, address, wrap, lower, disk=None, hosts=HOSTS):
        self.name, self.address, self.wrap, self.lower = name, address, wrap, lower
        self.place = os.path.join(base, name)
        for part in ("upper", "work", "root"):
            os.makedirs(os.path.join(self.place, part))
        if disk is not None:
            os.rename(disk, os.path.join(self.place, "upper"))
        pathlib.Path(self.place, "upper/etc").mkdir(exist_ok=True)
        pathlib.Path(self.place, "upper/etc/hosts").write_text(hosts)
        self.group = os.path.join(cgroups(), "keelfs-%s-%s" % (secrets.token_hex(4), name))
        self.boot()

    # --- power ---

    def boot(self):
        """Returns before the enabled services have started."""
        tap.note("(%s boots)" % self.name)
        os.makedirs(self.group)
        enter = 'echo $$ >"$0/cgroup.procs" && exec "$@"'
        with open(os.path.join(self.place, "console"), "w") as console:
            self.process = subprocess.Popen(
                [*self.wrap, "bash", "-c", enter, self.group, "unshare", "--mount", "--pid", "--uts", "--ipc", "--cgroup",
                 "--propagation", "private", "--fork", "--kill-child", "bash", "-ec", BOOT, "boot", self.place,
                 self.lower, self.name], stdin=subprocess.DEVNULL, stdout=console, stderr=console)
        try:
            self.first = tap.wait_until(self._first, 30, "the start of %s" % self.name)
            tap.wait_until(lambda: self.run("systemctl is-active basic.target", any_status=True).strip() == "active",
                           60, "%s to be up" % self.name, pause=0.3)
        except BaseException:
            self.close()
            raise

    def shut_down(self):
        """Stops the services in order, as `poweroff` does. close() cuts the power instead."""
        tap.note("(%s shuts down)" % self.name)
        os.kill(int(self.first), signal.SIGRTMIN + 4)
        tap.expect(tap.ended(self.process, 30) is not None, "%s did not shut down" % self.name)
        self.close()

    def reboot(self):
        self.shut_down()
        self.boot()

    def power_cycle(self):
        """Cuts the power, unless the machine has shut itself down, and boots."""
        self.close()
        self.boot()

    def close(self):
        self.process.kill()
        self.process.wait()
        end = tap.clock() + 10 * tap.SLOW
        for folder, *_ in os.walk(self.group, topdown=False):
            while tap.clock() < end:
                try:
                    os.rmdir(folder)
                    break
                except OSError:  # its last processes are still exiting
                    time.sleep(0.05)

    def is_on(self):
        return self.process.poll() is None

    def await_boot(self):
        """Waits until all enabled units have started, and expects that none has failed."""
        tap.expect_equal(self.eventually("systemctl is-system-running | grep -E 'running|degraded'"), "running\n", self.name)

    def _first(self):
        """Returns the host's PID of the machine's process 1, once that is systemd."""
        tap.expect(self.is_on(), "%s did not start: %s" % (self.name, self.console()))
        with open("/proc/%d/task/%d/children" % (self.process.pid, self.process.pid)) as f:
            children = f.read().split()
        if not children:
            return None
        with open("/proc/%s/comm" % children[0]) as f:
            return children[0] if f.read().strip() == "systemd" else None

    def console(self):
        with open(os.path.join(self.place, "console"), errors="replace") as f:
            return f.read()[-2000:]

    # --- shell scripts ---

    def enter(self):
        """Returns the words that make the command after them run on the machine."""
        return ["nsenter", "--target", self.first, "--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup", "--root", "--wd"]

    def _execute(self, script, seconds=None):
        limit = ["timeout", "-k", "1", "%d" % (seconds * tap.SLOW)] if seconds else []
        done = subprocess.run(
            [*self.enter(), "env", "-i", "HOME=/root", "LC_ALL=C.UTF-8", "DEBIAN_FRONTEND=noninteractive",
             "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", *limit, "bash", "-c", self.prelude + script],
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
        return done.returncode, done.stdout

    def _note(self, script, output):
        tap.note("%s$ %s\n%s" % (self.name, script, output))

    def _expect_success(self, script, status, output):
        tap.expect(status == 0, "%s: '%s' ended with %d: %s" % (self.name, script, status, output[-2000:]))

    def run(self, script, any_status=False, say=False):
        """Returns the script's output and errors."""
        status, output = self._execute(script)
        if say:
            self._note(script, output)
        if not any_status:
            self._expect_success(script, status, output)
        return output

    def say(self, script, wanted=""):
        """Runs a step of the transcript, which must succeed and print that text."""
        output = self.run(script, say=True)
        tap.expect(wanted in output, "%s: '%s' did not print '%s'" % (self.name, script, wanted))
        return output

    def attempt(self, script, seconds=COMMAND_SECONDS):
        """Ends the script if it hangs. Returns the exit status, and the output without the space around it."""
        status, output = self._execute(script, seconds)
        return status, output.strip()

    def must(self, script):
        """Returns the output of an attempt that must succeed."""
        status, output = self.attempt(script)
        self._expect_success(script, status, output)
        return output

    def refuses(self, script, pattern):
        status, output = self.attempt(script)
        tap.expect(status != 0 and re.search(pattern, output, re.S), "'%s' ended with %d: %s" % (script, status, output))

    def eventually(self, script, limit=60):
        """Repeats a step of the transcript until it succeeds, and returns its last output."""
        output = ""

        def succeeds():
            nonlocal output
            status, output = self._execute(script, max(limit, COMMAND_SECONDS))
            return status == 0

        try:
            tap.wait_until(succeeds, limit, "'%s' on %s" % (script, self.name), pause=0.5)
        finally:
            self._note(script, output)
        return output

    def confirm(self, command):
        """Runs a command on a terminal, and answers its questions with yes."""
        self.say("while sleep 1; do echo y; done | script -qec %s /dev/null" % shlex.quote(command))

    def follow(self, fix, *beginnings):
        """Runs the commands of a problem's fix that begin with these words. Those of keelfs may ask questions."""
        for beginning in beginnings:
            run = self.confirm if beginning.startswith("keelfs") else self.say
            run(re.search(re.escape(beginning) + "[^;]*", fix)[0])

    def main_pid(self, unit="keelfs"):
        return self.must("systemctl show -P MainPID " + unit)

    # --- files ---

    def path(self, inside):
        """Returns the path by which the test reaches a file of the running machine."""
        return pathlib.Path("/proc/%s/root%s" % (self.first, inside))

    def put(self, path, text):
        """Writes a file on the machine."""
        self.path(path).parent.mkdir(parents=True, exist_ok=True)
        self.path(path).write_bytes(text if isinstance(text, bytes) else text.encode())

    def copy_disk(self):
        """Returns a copy of the files of a machine that is shut down."""
        subprocess.run(["cp", "-a", os.path.join(self.place, "upper"), self.place + "-disk"], check=True)
        return self.place + "-disk"

    # --- keelfs ---

    def put_packages(self, paths):
        for path in paths:
            self.put("/tmp/new/" + os.path.basename(path), pathlib.Path(path).read_bytes())

    def install_packages(self, paths):
        """`paths` are those of keelfs and keelfs-server. A machine whose name begins with "web" gets only the first."""
        self.put_packages(paths[:1] if self.name.startswith("web") else paths)
        return self.say("dpkg -i /tmp/new/*.deb && rm -r /tmp/new")

    def install_program(self, program=None):
        """Installs the program without its package. The first installation stops the image's nginx, but an upgrade does not."""
        self.run("test -e /root/keelfs || systemctl -q disable --now nginx")
        self.put("/root/keelfs", pathlib.Path(program or rig.keelfs()).read_bytes())
        return self.say("chmod +x /root/keelfs && /root/keelfs install")

    def invitation(self, flags=""):
        """Returns the join command for a new token."""
        output = self.say("keelfs token create" + flags)
        return re.search(r"keelfs join .*", output)[0].replace("TOKEN", re.search(r"keelfs1-\S+", output)[0])

    def join(self, command):
        """Runs a join command that another machine has printed."""
        return self.say(self.program + command.removeprefix("keelfs"), "enabled and running")

    def status(self):
        """Returns the report of `keelfs status`."""
        status, output = self.attempt("keelfs status -w json 2>/dev/null")
        tap.expect(output.startswith("{"), "keelfs status on %s ended with %d" % (self.name, status))
        return json.loads(output)

    def warnings(self):
        """Returns the text for each code of a problem in `keelfs status` that is more than a note."""
        try:
            problems = self.status()["problems"]
        except tap.Failure as failure:
            return {"no_status": str(failure)}
        return {p["code"]: p["text"] for p in problems if p["severity"] != "note" and p["code"] not in self.usual_warnings}
