"""Simulated machines made of namespaces. Each has systemd, its own Debian (an overlay on shared folders) and an
address on the test network, and can reach nothing else."""

import fcntl
import os
import secrets
import shutil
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


def cgroups():
    """Returns the mount point of cgroup v2."""
    with open("/proc/mounts") as f:
        for line in f:
            _, place, kind, *_ = line.split()
            if kind == "cgroup2":
                return place
    raise tap.Skip("there is no cgroup2 here")


def debian(root, release, packages):
    """Returns `root`, after installing a minimal Debian there unless an earlier or concurrent test has done so."""
    with open(root + ".lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.exists(root):
            rig.need_program("debootstrap")
            shutil.rmtree(root + ".new", ignore_errors=True)
            subprocess.run(["debootstrap", "--variant=minbase", "--include=" + packages, release, root + ".new"],
                           check=True, stdout=subprocess.DEVNULL)
            os.rename(root + ".new", root)
    return root


def copy_disk(machine, to):
    """Copies the files of a machine that is shut down."""
    subprocess.run(["cp", "-a", os.path.join(machine.place, "upper"), to], check=True)
    return to


class Machine:
    """`lower` lists folders with a Debian, separated by ':'. `wrap` makes a command run in the test network.
    `disk` is a result of copy_disk(). With `hosts=None`, the machine keeps its /etc/hosts."""

    def __init__(self, base, lower, name, wrap, disk=None, hosts=HOSTS):
        self.name, self.lower, self.wrap = name, lower, wrap
        self.place = os.path.join(base, name)
        for part in ("upper", "work", "root"):
            os.makedirs(os.path.join(self.place, part))
        if disk is not None:
            os.rename(disk, os.path.join(self.place, "upper"))
        self.group = os.path.join(cgroups(), "keelfs-%s-%s" % (secrets.token_hex(4), name))
        self.boot()
        if hosts is not None:
            self.put("/etc/hosts", hosts)

    def boot(self):
        """Returns before the enabled services have started."""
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
        os.kill(int(self.first), signal.SIGRTMIN + 4)
        tap.expect(tap.ended(self.process, 30) is not None, "%s did not shut down" % self.name)
        self.close()

    def _first(self):
        """Returns the host's PID of the machine's process 1, once that is systemd."""
        tap.expect(self.process.poll() is None, "%s did not start: %s" % (self.name, self.console()))
        with open("/proc/%d/task/%d/children" % (self.process.pid, self.process.pid)) as f:
            children = f.read().split()
        if not children:
            return None
        with open("/proc/%s/comm" % children[0]) as f:
            return children[0] if f.read().strip() == "systemd" else None

    def console(self):
        with open(os.path.join(self.place, "console"), errors="replace") as f:
            return f.read()[-2000:]

    def run(self, script, any_status=False, say=False):
        """Runs a shell script on the machine, and returns its output."""
        done = subprocess.run(
            ["nsenter", "--target", self.first, "--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup", "--root",
             "--wd", "env", "-i", "HOME=/root", "LC_ALL=C.UTF-8", "DEBIAN_FRONTEND=noninteractive",
             "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "bash", "-c", script],
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
        if say:
            tap.note("%s$ %s\n%s" % (self.name, script, done.stdout))
        tap.expect(any_status or done.returncode == 0,
                   "%s: '%s' ended with %d: %s" % (self.name, script, done.returncode, done.stdout))
        return done.stdout

    def put(self, path, text):
        """Writes a file on the machine."""
        inside = "/proc/%s/root%s" % (self.first, path)
        os.makedirs(os.path.dirname(inside), exist_ok=True)
        with open(inside, "wb") as f:
            f.write(text if isinstance(text, bytes) else text.encode())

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
