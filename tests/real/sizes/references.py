"""A cluster and its two references: a local directory and stock etcd.

Workloads make each call on both sides. finish() then compares the resulting data in every place to which it is
copied."""

import contextlib
import hashlib
import os
import stat
import sys

from harness import calls, cluster, remote, rig, tap
from harness.member import standalone
from harness.tap import expect, expect_equal

try:
    from harness.etcd_api import pb, rpc
except ImportError as error:
    tap.skip_all("the API cannot be called: %s" % error)

API = b"api/"  # the prefix of the keys that stock etcd gets too
OPTIONS = "timeout=%ds" % (60 * tap.SLOW)


def digest(data):
    return data if len(data) <= 40 else (len(data), hashlib.sha1(data).hexdigest())


def end_of(prefix):
    return prefix[:-1] + bytes([prefix[-1] + 1])


def plain(message):
    """A response without its revisions, which differ between the stores."""
    if isinstance(message, rpc.Error):
        return message
    if isinstance(message, bytes):
        return digest(message)
    if isinstance(message, (int, str)):
        return message
    if not hasattr(message, "ListFields"):
        return [plain(item) for item in message]
    return {field.name: plain(value) for field, value in message.ListFields()
            if field.name != "header" and not field.name.endswith("revision")}


def expect_same(actual, wanted, what):
    """Names the first difference between two nested values."""
    if actual == wanted:
        return
    if isinstance(actual, dict) and isinstance(wanted, dict):
        for key in {**wanted, **actual}:
            expect_same(actual.get(key), wanted.get(key), "%s, %s" % (what, tap.short(key, 60)))
    if isinstance(actual, list) and isinstance(wanted, list):
        for number, pair in enumerate(zip(actual, wanted)):
            expect_same(*pair, "%s, item %d" % (what, number))
        expect_equal(len(actual), len(wanted), what + ", count")
    expect_equal(actual, wanted, what)


def contents(path, at=None):
    """Returns a file's contents, or everything below a directory."""
    found = os.lstat(path, dir_fd=at)
    if stat.S_ISLNK(found.st_mode):
        return os.readlink(path, dir_fd=at)
    fd = os.open(path, os.O_RDONLY, dir_fd=at)
    try:
        if stat.S_ISDIR(found.st_mode):
            names = os.listdir(fd)
            expect_equal(len(set(names)), len(names), "distinct names in " + path)
            return {name: contents(name, fd) for name in names}
        with open(fd, "rb", 0, closefd=False) as f:
            return found.st_size, digest(f.read()), {
                name: digest(os.getxattr(fd, name)) for name in os.listxattr(fd)
                if name.startswith("user.") and not name.startswith("user.keelfs.")}
    finally:
        os.close(fd)


class Api:
    """One server's gRPC API."""

    def __init__(self, address):
        self.client = rpc.Client(address)
        self.client.wait_serving()

    def call(self, method, **fields):
        service = "Lease" if method.startswith("Lease") else "Maintenance" if method == "Defragment" else "KV"
        request = getattr(pb, ("Compaction" if method == "Compact" else method) + "Request")(**fields)
        return self.client.call("etcdserverpb.%s/%s" % (service, method), request)

    def must(self, method, **fields):
        response = self.call(method, **fields)
        expect(not isinstance(response, rpc.Error), "%s: %s" % (method, isinstance(response, rpc.Error) and response))
        return response

    def revision(self):
        return self.must("Range", key=b"none").header.revision

    @contextlib.contextmanager
    def watch(self, prefix, **fields):
        """Yields a function that returns the events up to the put of a key."""
        def until(key):
            expect(stream.wait(lambda got: got[-1].canceled or any(e.kv.key == key for e in got[-1].events[-1:])),
                   "the watch at %s did not reach %s: %s" % (self.client.address, tap.short(key, 60), stream.ended))
            return plain([event for response in stream.received for event in response.events])
        stream = self.client.stream("etcdserverpb.Watch/Watch")
        try:
            stream.send(pb.WatchRequest(create_request=dict(key=prefix, range_end=end_of(prefix), **fields)))
            expect(stream.wait(len), "the watch was not created")
            yield until
        finally:
            stream.cancel()


class World:
    """`places` are the mounts of the leader, of a follower and of `keelfs mount`. The third member is down until
    finish()."""

    def __init__(self, base, stack):
        self.base, self.stack = base, stack
        self.local = rig.directory()
        self.versions = []  # (path, revision, digest)
        self.stored = []  # (path, contents) that no local disk can hold
        self.events = None  # all of stock etcd's, while the history is whole
        self.listings = []  # (path, names)
        self.group = stack.enter_context(cluster.Cluster(base, 0))
        self.group.together(["n1", "n2", "n3"], ["--snapshot-catchup-entries=10"])
        self.leader, self.follower, self.absent = self.group.all
        self.group.led_by(self.leader)
        self.absent.stop()
        self.stock = self.started(standalone(base=rig.directory(rig.memory()), kind="etcd"))
        self.etcd = Api(self.stock.endpoint)
        self.api = Api("127.0.0.1:%d" % self.follower.port)
        self.remote = self.mount("remote")
        self.places = {"leader": self.leader.root, "follower": self.follower.root, "remote": self.remote.root}
        for root in self.local, self.leader.root:
            os.mkdir(root + "/files")

    def started(self, process):
        self.stack.callback(process.close)
        process.start(60)
        return process

    def mount(self, name, endpoint=None, options=""):
        return self.started(remote.Remote(self.base, endpoint or self.api.client.address, name, OPTIONS + options))

    def do(self, place, what, call):
        """Checks that call(directory) has the same result on the local disk and at the place."""
        def result(root):
            try:
                return call(root + "/files")
            except OSError as error:
                return error.strerror
        expect_same(result(self.places[place]), result(self.local), "%s at the %s" % (what, place))

    def compare(self, what, path, places=None):
        for place in places or self.places:
            self.do(place, what + ", read", lambda files: contents(files + path))

    def note_version(self, path):
        """Records the file's current value, which must stay in the history."""
        self.versions.append(("/files" + path, self.api.revision(), digest(calls.read(self.local + "/files" + path))))

    def both(self, what, method, **fields):
        """Checks that the request gets the same response as from stock etcd."""
        expect_same(plain(self.api.call(method, **fields)), plain(self.etcd.call(method, **fields)),
                    "%s, %s" % (what, method))

    @contextlib.contextmanager
    def watched(self, what, prefix, **fields):
        """Checks that a watch gets the same events as from stock etcd."""
        with self.api.watch(prefix, **fields) as ours, self.etcd.watch(prefix, **fields) as theirs:
            yield
            self.both(what, "Put", key=prefix + b"~end")
            expect_same(ours(prefix + b"~end"), theirs(prefix + b"~end"), what + ", events")

    def expect_history(self, what, api, root):
        for path, revision, wanted in self.versions:
            where = "%s: %s at revision %d" % (what, tap.short(path, 60), revision)
            found = api.must("Range", key=path.encode(), revision=revision).kvs
            expect_equal([digest(kv.value) for kv in found], [wanted], where)
            expect_equal(digest(calls.read("%s/.keelfs/at/%d%s" % (root, revision, path))), wanted, where + " in at/")

    def expect_all(self, what, member, root=None):
        api, root = Api("127.0.0.1:%d" % member.port), root or member.root
        expect_same(contents(root + "/files"), contents(self.local + "/files"), what)
        for path, wanted in self.stored:
            expect_same(contents(root + path), wanted, what + ": " + path)
        for path, wanted in self.listings:
            expect_same(sorted(os.listdir(root + path)), wanted, what + ": " + path)
        everything = dict(key=API, range_end=end_of(API))
        expect_same(plain(api.must("Range", **everything)), plain(self.etcd.must("Range", **everything)), what)
        expect_same(*(sorted(lease.ID for lease in a.must("LeaseLeases").leases) for a in (api, self.etcd)), what)
        if self.events is not None:
            with api.watch(API, start_revision=1) as until:
                expect_same(until(API + b"~last"), self.events, what + ", past events")
        self.expect_history(what, api, root)

    def restored(self):
        """A new cluster, from a snapshot of the follower."""
        member, file = cluster.newcomer(self.base, "restored"), self.base + "/snapshot"
        for words in (["--endpoints", self.follower.url, "--command-timeout=10m", "snapshot", "save", file],
                      ["snapshot", "restore", file, "--data-dir", member.data, "--name", member.name,
                       "--initial-cluster", "restored=" + member.peer_url,
                       "--initial-advertise-peer-urls", member.peer_url]):
            done = remote.run(*words)
            expect_equal(done.returncode, 0, done.stderr)
        return self.started(member)

    def finish(self):
        self.both("the end", "Put", key=API + b"~last")
        with self.etcd.watch(API, start_revision=1) as until:
            self.events = until(API + b"~last")
        self.expect_all("on the remote mount", self.follower, self.remote.root)
        self.remote.stop()

        self.follower.kill()
        self.follower.start(60)
        self.api.client.wait_serving()
        self.expect_all("after a crash", self.follower)

        for _ in range(100):  # more entries than the log keeps
            self.api.must("Put", key=b"filler")
        for member in self.leader, self.follower:
            Api("127.0.0.1:%d" % member.port).must("Defragment")  # which flushes
        self.api.must("Put", key=b"filler")
        self.absent.start(120)
        self.expect_all("after a snapshot transfer", self.absent)
        expect(any(m.said("sending ") for m in (self.leader, self.follower)), "no snapshot was sent")
        self.expect_all("after a restore", self.restored())

        self.api.must("Compact", revision=self.api.revision(), physical=True)
        self.versions, self.events = [], None
        self.api.must("Defragment")
        self.expect_all("after a compaction, on a new remote mount", self.follower, self.mount("new").root)
        if tap.SOAK:
            self.expect_all("on a noopen mount", self.follower, self.mount("noopen", options=",noopen").root)


@contextlib.contextmanager
def world(base):
    rig.need_program("etcd", "etcdctl")
    sys.setrecursionlimit(10000)
    with contextlib.ExitStack() as stack:
        w = World(base, stack)
        try:
            yield w
            w.finish()
        except BaseException:
            for m in w.group.all:
                tap.note("%s's last lines:\n%s" % (m.name, "\n".join(m.output().splitlines()[-4:])))
            raise
