#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real csi" tier=ci seconds=1100
"""`keelfs csi` through its socket, with `keelfs keep` and `keelfs secret`. Field numbers and status codes are those
of the CSI specification. tests/real/kubernetes has the tests with a real kubelet."""

import concurrent.futures
import contextlib
import errno
import fcntl
import glob
import os
import signal
import stat
import subprocess
import sys
import time

from harness import calls, inotify, joined, rig, tap
from harness.csi import node, read
from harness.h2 import bytes_field as field
from harness.tap import expect, expect_equal, test


def error_of(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]
    return None


def children(process):
    return [int(pid) for pid in read("/proc/%d/task/%d/children" % (process.pid, process.pid)).split()]


def stop(process, how=signal.SIGTERM):
    process.send_signal(how)
    expect_equal(tap.ended(process, 30), -how if how == signal.SIGKILL else 0, "exit status")


def expect_refusal(result, code, *texts):
    expect_equal(result[0], code, "the code of '%s'" % (result[1],))
    expect(all(text in result[1] for text in texts), result[1])


def expect_event(n, watcher, path, value):
    """Changes /app/f elsewhere. The watcher and a reader of `path` must see that."""
    watcher.seen = []
    n.put("/app/f", value)
    expect(watcher.until(lambda e: e.name == "f" and "CLOSE_WRITE" in e.kind, 30), "no event for " + value)
    expect_equal(read(path + "/f"), value)


@test(60)
def the_driver_registers_and_its_calls_are_idempotent(base):
    with node(base) as n:
        expect_equal(stat.S_IMODE(os.stat(n.socket).st_mode), 0o600)
        expect_equal(stat.S_IMODE(os.stat(base + "/keeper/keeper.sock").st_mode), 0o600)
        for method, request, response in (
                ("pluginregistration.Registration/GetInfo", b"",
                 field(1, b"CSIPlugin") + field(2, b"csi.keelfs") + field(4, b"1.0.0")),
                ("pluginregistration.Registration/NotifyRegistrationStatus", b"\x08\x01", b""),
                ("csi.v1.Identity/GetPluginCapabilities", b"", b""), ("csi.v1.Identity/Probe", b"", b""),
                ("csi.v1.Node/NodeGetInfo", b"", field(1, b"n1")),
                ("csi.v1.Node/NodeGetCapabilities", b"", field(1, field(1, b"\x08\x06")))):
            expect_equal(n.call("/" + method, request), ("OK", response), method)
        expect(n.call("/csi.v1.Identity/GetPluginInfo")[1].startswith(field(1, b"csi.keelfs") + b"\x12"), "no version")
        expect_refusal(n.call("/csi.v1.Node/NodeStageVolume"), "UNIMPLEMENTED")
        for method in "NodePublishVolume", "NodeUnpublishVolume":
            for request in b"", b"\xff", field(1, b"id"), field(1, b"id") + field(2, b"here") + field(4, b"here"):
                expect_refusal(n.call("/csi.v1.Node/" + method, request), "INVALID_ARGUMENT")

        secret = n.secret("shop/app", "--prefix", "/app/")
        n.put("/app/f", "one")
        with_group = field(2, field(3, b"2000")) + field(3, b"\x08\x01")
        for _ in range(2):
            a = n.mount("a", secret, prefix="/app/", capability=with_group)
        expect_equal(len(rig.mounts_at(a)), 1, "mounts")
        subprocess.run(["sh", "-ec", "echo two >f; echo new >g"], cwd=a, user=1000, group=1000, extra_groups=[2000],
                       check=True)
        expect_equal(n.member.read("cluster/app/f"), "two\n")
        # The kubelet creates a missing subPath as root, with the mode of the volume.
        os.mkdir(a + "/sub")
        os.chmod(a + "/sub", stat.S_IMODE(os.stat(a).st_mode))
        subprocess.run(["mkdir", a + "/sub/d"], user=1000, group=1000, extra_groups=[2000], check=True)
        expect_equal([os.stat(a + name).st_gid for name in ("/g", "/sub", "/sub/d")], [2000] * 3, "groups")
        expect_refusal(n.publish("a", secret, prefix="/app/", readonly=True), "ALREADY_EXISTS")
        expect_refusal(n.publish("b", secret, prefix="/app/", volume="a"), "FAILED_PRECONDITION")
        expect_refusal(n.publish("b", secret, prefix="/app/", capability=field(1, b"")), "FAILED_PRECONDITION")
        b = n.mount("b", secret, prefix="/app/", readonly=True)
        expect_equal((read(b + "/g"), error_of(calls.put, b + "/g", b"x")), ("new\n", "EROFS"))
        for name in "a", "a", "b", "never":
            n.unpublish(name)
        expect_equal((os.listdir(base + "/state"), children(n.driver)), ([".lock"], []), "what is left")


@test(60)
def a_volume_has_only_the_rights_of_its_secret(base):
    with node(base) as n:
        secret, other = n.secret("shop/app", "--prefix", "/app/", "--read-only"), n.secret("bank/app", "--prefix", "/bank/")
        for attributes, text in (({}, "no prefix"), ({"prefix": "/app"}, "ends with a slash"),
                                 ({"prefix": "/app/", "uid": "nobody-at-all"}, "uid"),
                                 ({"prefix": "/app/", "cache_dir": base + "/cache"}, "'cache_dir' is not supported"),
                                 ({"prefix": "/app/", "endpoints": n.member.url}, "'endpoints' is not supported"),
                                 ({"prefix": "/app/,cache_dir=%s/cache" % base}, "comma"),
                                 ({"prefix": "/app/\0options=x"}, "control character")):
            expect_refusal(n.publish("a", secret, **attributes), "INVALID_ARGUMENT", text)
        expect_refusal(n.publish("a", {}, prefix="/app/"), "INVALID_ARGUMENT", "nodePublishSecretRef", "keelfs secret")
        mismatched = {**secret, "client.key": other["client.key"]}
        expect_refusal(n.publish("a", mismatched, prefix="/app/"), "INVALID_ARGUMENT", "do not match")
        for prefix in "/bank/", "/":
            expect_refusal(n.publish("a", secret, prefix=prefix), "PERMISSION_DENIED", "'%s'" % prefix, "keelfs secret")
        expect_equal((os.listdir(base + "/state"), os.path.exists(base + "/a")), ([".lock"], False), "what is left")

        n.put("/app/f", "one")
        # A shell ignores the result of close, so open must fail. A later Secret does not change the running volume.
        b = n.mount("b", secret, prefix="/app/")
        expect_equal(error_of(os.open, b + "/f", os.O_WRONLY), "EROFS")
        edited = {**secret, "read-only": "false"}
        n.mount("b", edited, prefix="/app/")
        n.unpublish("b")
        a = n.mount("a", edited, prefix="/app/")
        expect_equal(error_of(calls.put, a + "/f", b"x"), "EACCES")
        expect_refusal(n.publish("a", mismatched, prefix="/app/"), "UNAVAILABLE", "do not match")
        expect_equal(read(a + "/f"), "one")
        # The same process must connect with the new Secret once the old one is revoked.
        mounts = children(n.driver)
        n.mount("a", n.secret("shop/new", "--prefix", "/app/"), prefix="/app/")
        n.member.run("user", "delete", "k8s.shop.app")
        tap.wait_until(lambda: error_of(calls.put, a + "/f", b"two") is None, 30, "a write with the new Secret")
        expect_equal(children(n.driver), mounts, "processes")
        n.unpublish("a")
        expect_refusal(n.publish("a", secret, prefix="/app/"), "PERMISSION_DENIED")
        for name in "app", "shop/a.b", "shop/A", "shop/" + "a" * 60:
            n.member.run("secret", name, "--prefix", "/app/", status=128)
        n.member.run("secret", "shop/app", status=128)


@test(60)
def a_cluster_without_tls_needs_no_secret(base):
    with node(base, driver=False) as n:
        n.endpoints = "http://127.0.0.1:%d" % joined.three_ports()
        n.start("server", "--data-dir", base + "/data", "--listen-client-urls", n.endpoints, "--advertise-client-urls",
                n.endpoints, until="ready to serve")
        n.start_driver()
        calls.put(n.mount("a", {}, prefix="/app/") + "/f", b"one")
        expect_equal(n.member.run("--endpoints", n.endpoints, "get", "/app/f"), "/app/f\none\n")
        n.unpublish("a")
        n.endpoints += "," + n.member.url
        n.start_driver(until="is invalid")
        expect_equal(tap.ended(n.driver), 128, "the exit status with both kinds of endpoints")


@test(120)
def a_volume_survives_its_mount_its_driver_and_its_keeper(base):
    with node(base) as n:
        a = n.mount("a", n.secret("shop/app", "--prefix", "/app/"), prefix="/app/")
        watcher = inotify.Watcher()
        watcher.add(a, mask=inotify.MASKS["CLOSE_WRITE"])
        expect_event(n, watcher, a, "first")
        os.kill(children(n.driver)[0], signal.SIGKILL)
        n.driver.logs("recovered the mount")
        expect_event(n, watcher, a, "after the mount's crash")

        stop(n.keeper, signal.SIGKILL)
        n.start_keeper()
        n.await_keeper()
        stop(n.driver, signal.SIGKILL)
        n.start_driver()
        expect_event(n, watcher, a, "after the keeper's and the driver's crash")

        # An upgrade starts both successors, and then stops both processes, in any order.
        for order in (0, 1), (1, 0):
            old = n.driver, n.keeper
            n.start_keeper(until="waiting for the process")
            n.start_driver(until="waiting for the process")
            with open(a + "/open", "w") as f:
                fcntl.flock(f, fcntl.LOCK_EX)
                f.write("before, ")
                f.flush()
                for i in order:
                    old[i].terminate()
                expect_equal([tap.ended(p, 30) for p in old], [0, 0], "exit statuses")
                f.write("after")
            expect_equal(n.member.read("cluster/app/open"), "before, after")
            expect_event(n, watcher, a, "after the upgrade %d" % order[0])

        # A keeper that has the only copy waits for the next driver.
        n.await_keeper()
        stop(n.driver)
        n.keeper.terminate()
        n.keeper.logs("stopping once")
        n.start_driver()
        expect_equal(tap.ended(n.keeper, 30), 0, "the keeper's exit status")
        expect_event(n, watcher, a, "without a keeper")
        n.unpublish("a")


@test(120, needs=["lsattr"])
def calls_fail_without_a_driver_and_a_volume_can_always_be_removed(base):
    with node(base) as n:
        stop(n.keeper)
        n.start_keeper("--timeout", "1s")
        secret = n.secret("shop/app", "--prefix", "/app/")
        n.put("/app/f", "one")
        a, b = (n.mount(name, secret, prefix="/app/") for name in "ab")
        calls.put(base + "/subpath", b"")
        subprocess.run(["mount", "--bind", a + "/f", base + "/subpath"], check=True)
        stop(n.driver, signal.SIGKILL)
        for path in a, b:
            expect(error_of(read, path + "/missing") in ("ENOTCONN", "ECONNABORTED"), "the call did not fail")
        n.keeper.logs("now fail", 2)
        n.start_driver()
        expect_equal(read(n.mount("a", secret, prefix="/app/") + "/f"), "one", "the new mount")
        expect_equal(rig.mounts_at(base + "/subpath"), [], "dead bind mounts")
        busy = os.open(a + "/f", os.O_RDONLY)
        n.member.process.send_signal(signal.SIGSTOP)
        n.unpublish("a")
        expect_equal(error_of(os.read, busy, 1), "ENOTCONN")
        stop(n.driver, signal.SIGKILL)
        n.flags = ["--timeout", "2s"]
        n.start_driver()
        expect_refusal(n.publish("c", secret, prefix="/app/"), "UNAVAILABLE")
        expect(not os.path.exists(base + "/c"), "the target is left")
        # Nothing may land on the node's disk in place of the dead mount.
        n.driver.logs("restarting the mount", 3)
        tap.wait_until(lambda: error_of(os.listdir, b) == "ENOTCONN", 30, "the placeholder")
        if subprocess.run(["lsattr", "-d", base], capture_output=True).returncode == 0:
            rig.unmount(b)
            expect(error_of(calls.put, b + "/f", b"x") in ("EPERM", "ENOTCONN"), "a write beneath the mount")
        n.unpublish("b")


def restart_driver(n, how=signal.SIGTERM):
    n.await_keeper()
    stop(n.driver, how)
    n.start_driver()


@test(120)
def a_refused_volume_stays_mounted_and_recovers(base):
    with node(base) as n:
        a = n.mount("a", n.secret("shop/app", "--prefix", "/app/"), prefix="/app/")
        container = "/proc/self/fd/%d" % os.open(a, os.O_PATH)
        wrong = n.secret("shop/app", "--prefix", "/typo/")
        for name in "app", "new":  # a wrong prefix, and then a revoked Secret
            restart_driver(n)
            n.driver.logs("mounted at")
            expect_refusal(n.publish("a", wrong, prefix="/app/"), "UNAVAILABLE", "was refused", "keelfs secret")
            expect(error_of(calls.put, container + "/f", b"x"), "the write succeeded")
            tap.wait_until(lambda: error_of(read, container + "/f") == "EACCES", 30, "a refused read")
            n.mount("a", n.secret("shop/" + name, "--prefix", "/app/"), prefix="/app/")
            tap.wait_until(lambda: error_of(calls.put, container + "/f", name.encode()) is None, 30, "a write")
            expect_equal(n.member.read("cluster/app/f"), name)
            n.member.run("user", "delete", "k8s.shop." + name)
        n.unpublish("a")


def cache_of(n):
    """Returns the directory that the keeper holds, or None."""
    fds = "/proc/%d/fd/" % n.keeper.pid
    return next((fds + fd for fd in os.listdir(fds) if os.path.isdir(fds + fd)), None)


@test(120)
def a_volume_is_read_and_removed_in_an_outage(base):
    with node(base) as n:
        secret = n.secret("shop/app", "--prefix", "/app/")
        n.put("/app/d/f", "one")
        a, b = n.mount("a", secret, prefix="/app/", consistency="available"), n.mount("b", secret, prefix="/app/")
        subpaths = [os.open(b + name, os.O_PATH) for name in ("/d", "/d/f")]
        n.member.stop()
        restart_driver(n)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            # k8s.io/mount-utils takes this error for a broken mount, which the kubelet may unmount.
            expect_equal(list(pool.map(lambda fd: error_of(os.stat, fd), subpaths)), ["EHOSTDOWN"] * 2)
        n.unpublish("b")
        expect_equal(read(n.mount("a", secret, prefix="/app/", consistency="available") + "/d/f"), "one")
        expect_equal(subprocess.check_output(["stat", "-f", "-c%T", cache_of(n) + "/cache.mdb"]), b"tmpfs\n")
        n.member.start()
        n.member.run("user", "delete", "k8s.shop.app")
        tap.wait_until(lambda: os.listdir(cache_of(n)) == [], 30, "the erasure of the cache")
        expect(error_of(read, a + "/d/f"), "the read succeeded")
        n.unpublish("a")
        expect_equal(cache_of(n), None)


@test(180, soak="waits for the save's retries")
def a_failed_save_is_kept_on_the_node(base):
    with node(base) as n:
        path = n.mount("a", n.secret("shop/app", "--prefix", "/app/"), prefix="/app/") + "/f"
        n.put("/app/f", "old")
        fd = os.open(path, os.O_WRONLY | os.O_TRUNC)
        n.member.run("user", "delete", "k8s.shop.app")
        os.write(fd, b"new")
        expect(error_of(os.close, fd), "the save succeeded")
        n.driver.logs("kept the unsaved contents")
        n.unpublish("a")
        expect_equal([read(name) for name in glob.glob(base + "/node/mount/unsaved/*-file-*")], ["new"])


@contextlib.contextmanager
def running(*command, **more):
    """Starts a command that prints a line when it is ready, and ends with its input."""
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, **more) as process:
        expect(process.stdout.readline(), "%s failed" % (command,))
        yield process


@test(60)
def a_mounted_directory_outlives_its_last_key(base):
    with node(base) as n:
        names = ["x/sub path", "x/inner", "y/inner"]
        for name in names:
            n.put("/app/%s/f" % name, "one")
        a = n.mount("a", n.secret("shop/app", "--prefix", "/app/"), prefix="/app/")
        os.mkdir(base + "/view")
        with running("unshare", "--mount", "sh", "-ec", "mount --bind 'a/x/sub path' view; mount -t tmpfs none a/x/inner;"
                     "touch a/x/inner/own; ls a/y/inner; cat", cwd=base) as container:
            n.member.run("del", "--prefix", "/app/")
            tap.wait_until(lambda: not os.path.exists(a + "/y/inner"), 30, "the end of the unused directory")
            n.put("/app/x/sub path/g", "two")
            inside = "/proc/%d/cwd/" % container.pid
            expect_equal((read(inside + "view/g"), os.listdir(inside + "a/x/inner")), ("two", ["own"]))


@test(60)
def a_lost_lock_kills_only_its_holder(base):
    with node(base) as n:
        secret = n.secret("shop/app", "--prefix", "/app/")
        a, b = (n.mount(name, secret, prefix="/app/", lost_locks="kill") for name in "ab")
        with contextlib.ExitStack() as stack:
            holder, ended, *others = (stack.enter_context(running(*command)) for command in (
                ["flock", "-F", a + "/f", "sh", "-c", "echo; read _"], ["flock", "-F", a + "/g", "sh", "-c", "echo; read _"],
                *(["sh", "-c", "exec 3<$0/f 4<$0/g; echo; read _", path] for path in (a, b)),
                # No table shows this descriptor's mount, and its inode number is that of the locked file.
                ["unshare", "--mount", "sh", "-ec", "exec 3<$0/g; umount -l $0; echo; read _", b],
                [sys.executable, "-uSc", "import os; print(os.open('%s/g', os.O_PATH)); os.read(0, 1)" % a]))
            n.await_keeper()
            stop(n.driver, signal.SIGKILL)
            ended.kill()  # its lock has no holder any more
            n.start_driver()
            expect_equal(tap.ended(holder, 30), -signal.SIGKILL, "the holder's exit status")
            expect_equal((read(a + "/f"), [p.poll() for p in others]), ("", [None] * 4), "the other processes")


@test(120)
def a_ca_rotation_waits_until_the_pod_has_its_new_secret(base):
    with node(base, driver=False) as n:
        second = joined.Installation(base, "second")
        second.join(n.member, n.member.token())
        try:
            n.start_driver()
            a = n.mount("a", n.secret("shop/app", "--prefix", "/app/"), prefix="/app/")
            expect("keelfs secret" in n.member.run("ca", "rotate", status=1), "no advice")
            renewed = n.secret("shop/app", "--prefix", "/app/")
            for member in n.member, second:  # only one of them has the connection
                output = member.run("ca", "rotate", "--timeout", "0s", status=1)
                expect("from the old CA: k8s.shop.app\n" in output, output)
            n.mount("a", renewed, prefix="/app/")
            expect("no longer trusted" in second.run("ca", "rotate"), "the rotation did not finish")
            calls.put(a + "/f", b"one")
            n.member.run("ca", "rotate", status=1)
            n.secret("shop/app", "--prefix", "/app/")
            expect("no longer trusted" in n.member.run("ca", "rotate", "--timeout", "0s", "--force"), "it was not forced")
        finally:
            second.stop(signal.SIGKILL)


@test(120, soak="it waits for time limits")
def a_mount_that_hangs_is_replaced_or_removed(base):
    with node(base, "--timeout", "10s") as n:
        a = n.mount("a", n.secret("shop/app", "--prefix", "/app/"), prefix="/app/")
        os.kill(children(n.driver)[0], signal.SIGSTOP)
        n.driver.logs("recovered the mount")
        calls.put(a + "/f", b"one")
        os.kill(children(n.driver)[0], signal.SIGSTOP)
        n.unpublish("a")


@test(120, soak="it waits for a certificate to expire")
def an_expired_secret_is_reported_and_its_renewal_needs_no_restart(base):
    with node(base) as n:
        short = n.secret("shop/app", "--prefix", "/app/", "--lifetime", "10s")
        a = n.mount("a", short, prefix="/app/")
        calls.put(a + "/f", b"one")
        time.sleep(12)
        expect_refusal(n.publish("a", short, prefix="/app/"), "UNAVAILABLE", "expired")
        n.member.stop()
        n.member.start()
        expect(error_of(calls.put, a + "/f", b"two"), "an expired certificate could write")
        n.mount("a", n.secret("shop/app", "--prefix", "/app/"), prefix="/app/")
        tap.wait_until(lambda: error_of(calls.put, a + "/f", b"two") is None, 30, "a write with the new Secret")
        n.unpublish("a")


@test(120)
def keep_holds_the_mount_of_any_command(base):
    with node(base, driver=False) as n:
        a = base + "/a"
        os.mkdir(a)
        words = ["keep", base + "/keeper", "web", "--", "mount", "-f", n.member.url, a, "-o", "prefix=/app/",
                 *n.member.credentials()]
        kept = n.start(*words, until="mounted at")
        watcher = inotify.Watcher()
        watcher.add(a, mask=inotify.MASKS["CLOSE_WRITE"])
        os.kill(children(kept)[0], signal.SIGKILL)
        kept.logs("recovered the mount")
        for how in signal.SIGTERM, signal.SIGKILL:
            n.await_keeper()
            stop(kept, how)
            kept = n.start(*words, until="mounted at")
            expect_event(n, watcher, a, how.name)
        stop(kept, signal.SIGINT)
        expect_equal(rig.mounts_at(a), [], "mounts after SIGINT")
        expect_equal(tap.ended(n.start(*words[:5], "-f"), 30), 2, "the command's exit status")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
