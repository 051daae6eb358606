"""`keelfs csi`, called through its socket. Field numbers are those of the CSI specification."""

import contextlib
import os
import re
import signal
import subprocess
import textwrap

from harness import joined, rig, tap
from harness.h2 import bytes_field as field
from harness.tap import expect, expect_equal

try:
    import grpc
except ImportError:
    tap.skip_all("python3-grpcio is not installed")

WRITER = field(2, b"") + field(3, b"\x08\x01")


def entries(number, values):
    return b"".join(field(number, field(1, k.encode()) + field(2, v.encode())) for k, v in values.items())


def read(path):
    with open(path) as f:
        return f.read()


class Kubelet:
    """Calls a driver as the kubelet does. The driver has a keeper, and a secure cluster of one member."""

    def __init__(self, base):
        rig.need_root("the driver")
        os.chmod(base, 0o755)
        self.base, self.socket, self.processes = base, base + "/csi.sock", []
        self.member = joined.Installation(base, "member")
        self.member.init("--tokens", "0")
        self.endpoints, self.flags = self.member.url, []

    def start(self, *words, until=None):
        log = "%s/log-%d" % (self.base, len(self.processes))
        with open(log, "w") as f:
            process = subprocess.Popen([rig.keelfs(), *words], stderr=f, stdout=f, preexec_fn=rig.die_with_parent,
                                       env=dict(os.environ, KEELFS_STATE_DIR=self.base + "/node"))

        def logs(text, count=1):
            what = "'%s' in the log of %s" % (text, words[0])
            tap.wait_until(lambda: process.poll() is not None or read(log).count(text) >= count, 30, what)
            expect(read(log).count(text) >= count, "there is no " + what)
        process.logs = logs
        self.processes.append((process, log))
        if until:
            process.logs(until)
        return process

    def start_keeper(self, *flags, until="keeping descriptors"):
        self.keeper = self.start("keep", self.base + "/keeper", *flags, until=until)

    def start_driver(self, until="serving the kubelet"):
        self.driver = self.start("csi", self.endpoints, "--socket", self.socket, "--state-dir", self.base + "/state",
                                 "--keeper", self.base + "/keeper", "--node", "n1", *self.flags, until=until)

    def await_keeper(self):
        """Waits until the keeper holds a mount."""
        def holds():
            fds = "/proc/%d/fd/" % self.keeper.pid
            with contextlib.suppress(FileNotFoundError):
                return any(os.readlink(fds + fd) == "/dev/fuse" for fd in os.listdir(fds))
        tap.wait_until(holds, 20, "the keeper getting the descriptors")

    def call(self, method, request=b""):
        """Returns the name of the status code, and the response or the error's text."""
        with grpc.insecure_channel("unix:" + self.socket, [("grpc.use_local_subchannel_pool", 1)]) as channel:
            try:
                return "OK", channel.unary_unary(method)(request)
            except grpc.RpcError as error:
                return error.code().name, error.details()

    def secret(self, name, *flags):
        text = self.member.run("secret", name, *flags)
        files = {key: textwrap.dedent(value) for key, value in re.findall(r"^  (\S+): \|\n((?:    .*\n)+)", text, re.M)}
        return {**files, **dict(re.findall(r'^  (\S+): "(.*)"$', text.partition("stringData:")[2], re.M))}

    def publish(self, name, secret, capability=WRITER, readonly=False, volume=None, **attributes):
        request = field(1, (volume or name).encode()) + field(4, ("%s/%s" % (self.base, name)).encode())
        attributes.update({"csi.storage.k8s.io/pod.name": name, "csi.storage.k8s.io/pod.namespace": "shop"})
        request += field(5, capability) + b"\x30\x01" * readonly + entries(7, secret) + entries(8, attributes)
        return self.call("/csi.v1.Node/NodePublishVolume", request)

    def mount(self, name, secret, **more):
        expect_equal(self.publish(name, secret, **more), ("OK", b""), "publishing " + name)
        return "%s/%s" % (self.base, name)

    def unpublish(self, name):
        target = "%s/%s" % (self.base, name)
        result = self.call("/csi.v1.Node/NodeUnpublishVolume", field(1, name.encode()) + field(2, target.encode()))
        expect_equal(result, ("OK", b""), "unpublishing " + name)
        expect(not os.path.lexists(target) and not rig.mounts_at(target), "the target is left")

    def put(self, key, value):
        self.member.run("put", key, value)


@contextlib.contextmanager
def node(base, *flags, driver=True):
    n = Kubelet(base)
    n.flags = flags
    try:
        n.start_keeper()
        if driver:
            n.start_driver()
        yield n
    except BaseException:
        for _, log in n.processes:
            tap.note(read(log)[-2500:])
        raise
    finally:
        for process, _ in n.processes:
            process.kill()
            process.wait()
        n.member.stop(signal.SIGKILL)
        for point in rig.mounts_below(base):
            rig.unmount(point)
