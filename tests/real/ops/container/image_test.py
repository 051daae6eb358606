#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real image" tier=ci seconds=600 disk
"""The container image of the program under test: umoci verifies and unpacks it, and enter.py runs it
with the rights that docs/guides/CONTAINERS.md names, and without each of them."""

import contextlib
import json
import os
import re
import signal
import subprocess
import sys
import tarfile

from harness import ROOT, calls, commands, joined, rig, tap
from harness.inotify import Watcher
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test

# What Podman gives a container; Docker gives a few more.
USUAL = "CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT".split()
NUMBERS = dict(CHOWN=0, DAC_OVERRIDE=1, FOWNER=3, FSETID=4, KILL=5, SETGID=6, SETUID=7, SETPCAP=8, NET_BIND_SERVICE=10,
               LINUX_IMMUTABLE=9, SYS_CHROOT=18, SYS_PTRACE=19, SYS_ADMIN=21, SETFCAP=31)


def run(*command):
    done = subprocess.run(command, capture_output=True, text=True)
    expect(done.returncode == 0, "%s: %s" % (command, done.stderr))
    return done.stdout


class Image(rig.NoNode):
    """Builds and unpacks the image once, and gives each test a shared mount for the container's /cluster."""

    def __init__(self):
        super().__init__()
        try:
            rig.need_root("a container")
            rig.need_program("umoci", "chattr", "unshare", "dpkg-query")
        except tap.Skip as reason:
            tap.skip_all(str(reason))
        self.folder = rig.directory()
        run(sys.executable, ROOT + "/packaging/image.py", rig.keelfs(), "--output", self.folder + "/image.tar")
        with tarfile.open(self.folder + "/image.tar") as archive:
            archive.extractall(self.folder + "/layout")
        name = run("umoci", "list", "--layout", self.folder + "/layout").strip()
        run("umoci", "unpack", "--image", "%s/layout:%s" % (self.folder, name), self.folder + "/bundle")

    def arguments(self):
        return (self.base, self.folder + "/bundle")


class Container(rig.Daemon):
    """The image's own command, with a read-only root, on the test's network."""

    def __init__(self, base, bundle, capabilities=(), user=0, fuse=False, mount=False, host_pids=False,
                 is_shared=True, options="", mounts=(), arguments=None, variables=True):
        super().__init__(base)
        process = json.loads(calls.read(bundle + "/config.json"))["process"]
        self.endpoint = "127.0.0.1:%d" % free_ports(1)[0]
        self.root = base + "/shared/tree"
        if not rig.mounts_at(self.root):
            os.makedirs(self.root, exist_ok=True)
        if not os.path.exists(base + "/volume"):
            run("cp", "-a", bundle + "/rootfs/var/lib/keelfs", base + "/volume")  # as a new named volume is made
        if arguments is not None:
            process["args"][1:] = arguments
        if variables:
            process["env"] += ["ETCD_%s_CLIENT_URLS=http://%s" % (kind, self.endpoint) for kind in ("LISTEN", "ADVERTISE")]
        process["env"] += ["KEELFS_MOUNT=" + ":".join(["/cluster/tree", *mounts]), "KEELFS_MOUNT_OPTIONS=" + options] * mount
        binds = [(base + "/volume", "/var/lib/keelfs"), (base + "/shared", "/cluster")]
        binds += [(device, device) for device in ["/dev/null", "/dev/urandom"] + ["/dev/fuse"] * fuse]
        if rig.REPORTS:
            os.makedirs(bundle + "/rootfs" + rig.REPORTS, exist_ok=True)
            binds.append((rig.REPORTS, rig.REPORTS))
            process["env"] += map("=".join, rig.SANITIZERS.items())
        self.spec = {"root": bundle + "/rootfs", "process": process, "binds": binds, "user": user,
                     "shared": [base + "/shared"] * is_shared, "capabilities": [NUMBERS[c] for c in capabilities]}
        self.wrap = ["unshare", "--mount", "--propagation=unchanged", "--kill-child"] + ["--pid"] * (not host_pids)

    def command(self):
        return [*self.wrap, sys.executable, "-B", ROOT + "/tests/real/ops/container/enter.py", json.dumps(self.spec)]

    def _server_under_wrapper(self):
        children = calls.read_or_none("/proc/%d/task/%d/children" % (self.process.pid, self.process.pid))
        return int(children) if children else None

    def client(self, *words):
        return commands.output(self, *words)

    def __enter__(self):
        return self


@contextlib.contextmanager
def shared(base):
    os.mkdir(base + "/shared")
    run("mount", "--bind", "--make-shared", base + "/shared", base + "/shared")
    try:
        yield
    finally:
        run("umount", "--recursive", "--lazy", base + "/shared")
        subprocess.run(["chattr", "-f", "-i", base + "/shared/tree"])


@test(limit=60)
def without_a_mount_it_needs_no_rights(base, bundle):
    with shared(base):
        for words, wanted in ((("put", "/k", "v"), "OK\n"), (("get", "/k"), "/k\nv\n")):
            with Container(base, bundle, user=65534) as c:
                c.start()
                expect_equal(c.client(*words), wanted)
                expect_equal(c.stop(), 0, "exit status after SIGTERM")


@test(limit=60)
def a_mount_needs_the_device_and_sys_admin(base, bundle):
    with shared(base):
        for rights, message in ((dict(capabilities=USUAL + ["SYS_ADMIN"]), "--device /dev/fuse"),
                                (dict(capabilities=USUAL, fuse=True), "cannot mount")):
            with Container(base, bundle, mount=True, **rights) as c:
                c.spawn()
                expect_equal(c.reap(), 1, "exit status")
                expect(message in c.output(), c.output())


@test(limit=60)
def the_host_sees_the_mount_only_through_a_shared_volume(base, bundle):
    rights = dict(capabilities=USUAL + ["SYS_ADMIN"], fuse=True, mount=True)
    with shared(base):
        with Container(base, bundle, is_shared=False, **rights) as c:
            c.start()
            c.client("put", "/k", "v")
            expect_equal(os.listdir(c.root), [], "the host's directory")
            c.stop()
        with Container(base, bundle, **rights) as c:
            c.start()
            expect_equal(calls.read(c.root + "/k"), b"v")
            calls.put(c.root + "/f", b"from the host")
            tap.wait_until(lambda: c.client("get", "/f") == "/f\nfrom the host\n", 20, "the host's write")
            watcher = Watcher()
            watcher.add(c.root)
            c.client("put", "/new", "v")
            expect(watcher.until(lambda event: event.name == "new", 20), "no inotify event on the host")
            expect_equal(c.stop(), 0, "exit status after SIGTERM")
            expect(not rig.mounts_at(c.root), "the mount has stayed on the host")


@test(limit=120, soak="starts two containers")
def the_kernel_cache_and_noopen_need_no_more_rights(base, bundle):
    usual = USUAL + ["SYS_ADMIN"]
    with shared(base):
        os.mkdir(base + "/shared/ro")
        for rights in (dict(capabilities=usual), dict(capabilities=usual + ["SYS_PTRACE"], host_pids=True)):
            with Container(base, bundle, fuse=True, mount=True, **rights,
                           mounts=["/cluster/ro"], options="noopen=/cluster/ro") as c:
                c.start()
                ro, name = base + "/shared/ro", "/" + c.endpoint
                for value in (b"old", b"newer"):
                    c.client("put", name + "/f", value.decode())
                    expect_equal(os.stat(c.root + name + "/f").st_size, len(value))
                    tap.wait_until(lambda: calls.read_or_none(ro + name + "/f") == value, 20, "the value with noopen")
                    tap.wait_until(lambda: os.stat(c.root + name + "/f") and re.search(
                        rb'cached_names{mount="/cluster/tree"} 2', calls.read(c.root + "/.keelfs/metrics")), 20, "leases")
                os.rename(c.root + name, c.root + name + ".new")
                calls.put(c.root + name + ".new/f", b"moved")
                tap.wait_until(lambda: not os.path.exists(ro + name) and calls.read_or_none(ro + name + ".new/f") == b"moved",
                               20, "the rename with noopen")
                expect("noopen is ignored" not in c.output(), c.output())
                for root in (ro, c.root):
                    run("umount", root)
                tap.wait_until(lambda: c.output().count("was unmounted") == 2, 20, "the end of both sessions")


@test(limit=60, soak="starts three containers")
def root_on_the_host_needs_the_pid_namespace_or_trust_root(base, bundle):
    usual = USUAL + ["SYS_ADMIN"]
    with shared(base):
        for rights, wanted in ((dict(capabilities=usual), "EPERM"),
                               (dict(capabilities=usual, options="trust_root"), "ok"),
                               (dict(capabilities=usual + ["SYS_PTRACE"], host_pids=True), "ok")):
            with Container(base, bundle, fuse=True, mount=True, **rights) as c:
                c.start()
                path = "%s/%s" % (c.root, c.endpoint)
                calls.put(path, b"v")
                expect_equal(calls.errno_of(os.chown, path, 1000, 1000), wanted, "chown with %s" % rights)
                c.stop()


@test(limit=60, soak="starts two containers")
def the_next_container_replaces_a_dead_mount(base, bundle):
    with shared(base):
        for is_first in (True, False):
            with Container(base, bundle, capabilities=USUAL + ["SYS_ADMIN"], fuse=True, mount=True) as c:
                c.start()
                if is_first:
                    c.client("put", "/k", "v")
                expect_equal((calls.read(c.root + "/k"), len(rig.mounts_at(c.root))), (b"v", 1))
                c.kill()


def run_in(base, bundle, *arguments, **more):
    with Container(base, bundle, arguments=list(arguments), variables=False, **more) as c:
        return run(*c.command())


@test(limit=60)
def etcds_commands_run_on_a_volume_of_a_group(base, bundle):
    index = json.loads(calls.read(bundle + "/../layout/index.json"))
    expect(index["manifests"][0]["annotations"]["io.containerd.image.name"].startswith("localhost/keelfs:"), index)
    os.mkdir(base + "/volume")
    os.chown(base + "/volume", 0, 65534)
    os.chmod(base + "/volume", 0o2775)
    etcd = dict(user=65534, arguments=["/usr/local/bin/etcd", "--data-dir", "/var/lib/keelfs"])
    with shared(base):
        with Container(base, bundle, **etcd) as c:
            c.start()
            expect_equal(run_in(base, bundle, "etcdctl", "--endpoints", c.endpoint, "put", "k", "v"), "OK\n")
            expect_equal(run(bundle + "/rootfs/usr/local/bin/etcdctl", "--endpoints", c.endpoint, "get", "k"), "k\nv\n")
            c.stop()
        os.chown(base + "/volume/store", 1000, 65534)  # another user of the group could have made it
        with Container(base, bundle, **etcd) as c:
            c.spawn()
            expect(c.reap() == 1 and "writable by other users" in c.output(), c.output())


@test(limit=60)
def the_default_command_starts_the_member_of_init(base, bundle):
    port = joined.three_ports()
    with shared(base):
        run_in(base, bundle, "init", "--name", "n1", "--address", "127.0.0.1", "--port", str(port), "--mount", "", user=65534)
        with Container(base, bundle, user=65534, variables=False) as c:
            c.start()
            tap.wait_until(lambda: not [f for f in os.listdir(base + "/volume/etc/pki") if f.startswith("token.")], 30, "setup")
            expect("true" in run_in(base, bundle, "auth", "status", user=65534), "authentication")
            expect("https://127.0.0.1:%d" % port in c.output(), c.output())


@test(limit=60)
def a_mount_outlives_neither_its_container_nor_a_reload(base, bundle):
    rights = dict(capabilities=USUAL + ["SYS_ADMIN", "LINUX_IMMUTABLE"], fuse=True)
    with shared(base):
        with Container(base, bundle, mount=True, host_pids=True, **rights) as c:
            c.start()
            c.client("put", "/k", "v")
            os.kill(c._server_under_wrapper(), signal.SIGUSR2)
            tap.wait_until(lambda: "cannot reload" in c.output(), 20, "the refusal")
            expect_equal(calls.read(c.root + "/k"), b"v")
            c.stop()
        expect_equal(calls.errno_of(calls.put, c.root + "/k", b"lost"), "EPERM", "a write while the container is stopped")
        with Container(base, bundle) as member:
            member.start()
            for host_pids in (False, True):
                with Container(base, bundle, arguments=["mount", member.endpoint, "/cluster/tree"], host_pids=host_pids,
                               **rights) as c:
                    c.spawn()
                    tap.wait_until(lambda: "mounted at" in c.output(), 20, "the mount, in the foreground")
                    expect_equal(calls.read(c.root + "/k"), b"v")
                    expect_equal((c.stop(), rig.mounts_at(c.root)), (0, []), "exit status, and mounts")


@test(limit=60)
def below_an_init_process_a_reload_is_refused_and_a_mount_stays(base, bundle):
    init = ["unshare", "--pid", "--kill-child", "--mount-proc", "--propagation=unchanged", "sh", "-c", '"$@"; exit', "init"]
    url = "http://127.0.0.1:%d" % free_ports(1)[0]
    with shared(base), contextlib.ExitStack() as stack:
        os.mkdir(base + "/shared/tree")
        for name, words, line in (("server", ["--data-dir", base + "/data", "--listen-client-urls", url,
                                              "--advertise-client-urls", url], b"ready to serve"),
                                  ("mount", [url, base + "/shared/tree"], b"mounted at")):
            log = stack.enter_context(open("%s/%s.log" % (base, name), "wb"))
            process = stack.enter_context(subprocess.Popen([*init, rig.keelfs(), name, *words], stdout=log, stderr=log))
            stack.callback(process.kill)
            tap.wait_until(lambda: line in calls.read(log.name), 30, name)
            pid = process.pid
            for _ in range(2):
                pid = int(calls.read("/proc/%d/task/%d/children" % (pid, pid)).split()[0])
            os.kill(pid, signal.SIGUSR2)
            tap.wait_until(lambda: re.search(b"cannot reload|not support reloading", calls.read(log.name)), 20, "the refusal")
        expect_equal(calls.read(base + "/shared/tree/.keelfs/health"), b"ok\n")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: Image())
