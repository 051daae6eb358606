"""A cluster of members on loopback, and writers that remember what was acknowledged."""

import contextlib
import errno
import mmap
import os
import pickle
import select
import signal
import time

from harness import calls, remote, rig, tap
from harness.member import Member
from harness.membership import etcdctl, id_of, listed
from harness.tap import expect, expect_equal

CALL_LIMIT = 5  # seconds: what `timeout` is when nobody sets it
ELECTION = 1.0  # seconds: --election-timeout when nobody sets it
PATIENT = dict.fromkeys(range(1, 6), "timeout=60s")  # options of mounts whose calls must succeed


def patient(in_soak=None):
    """Mount options whose timeout no load reaches. The soak uses the default timeout, or the given options."""
    return dict.fromkeys(PATIENT, in_soak) if tap.SOAK else PATIENT


def retry(call, *arguments):
    """Repeats an idempotent call on a mount whose timeout has to be short. The soak allows one attempt."""
    end = tap.clock() + 30 * tap.SLOW
    while True:
        try:
            return call(*arguments)
        except OSError as error:
            if tap.SOAK or error.errno not in (errno.ETIMEDOUT, errno.EROFS) or tap.clock() > end:
                raise
        time.sleep(0.02)


def member(base, name, mounts=("m",), arguments=(), **options):
    """A member in the directory base/name. It knows no others until introduce() or its knows() is called."""
    home = os.path.join(base, name)
    os.makedirs(home, exist_ok=True)
    return Member(home, mounts, name=name, arguments=["--initial-cluster-token", "test", *arguments], **options)


def initial_cluster(members):
    return ",".join("%s=%s" % (m.name, m.peer_url) for m in members)


def introduce(members):
    """Makes these the first members of one cluster, and returns them."""
    for m in members:
        m.knows(initial_cluster(members))
    return members


def members_of(base, size, arguments=(), mounts=(), **options):
    """The members n1, n2... of a new cluster, which serve clients. They are not started yet."""
    return introduce([member(base, "n%d" % n, mounts, arguments, **options).serve_clients() for n in range(1, size + 1)])


def newcomer(base, name, state="new", others=(), arguments=()):
    """A member with a mount and a client port. With the state "existing", it joins `others` once they have added it."""
    m = member(base, name, arguments=["--initial-cluster-state", state, "--mount-options", "timeout=%ds" % (20 * tap.SLOW),
                                      *arguments])
    m.knows(initial_cluster([*others, m]))
    return m.serve_clients()


def start_together(members, limit=30):
    """None is ready before a quorum runs. Returns the seconds until all are ready."""
    began = time.monotonic()
    for m in members:
        m.spawn()
    for m in members:
        m.wait_ready(limit)
    return time.monotonic() - began


@contextlib.contextmanager
def running(members):
    """Runs these members, which may be a part of a cluster, and yields them."""
    try:
        start_together(members)
        yield members
    finally:
        for m in members:
            m.close()


class Cluster:
    """The members n1, n2..., each with a mount at its `root`. `with` starts them, and closes them.

    options: number of a member -> its --mount-options. wrap: number of a member -> the command before it.
    A test that changes the membership begins with the size 0, and calls first() or together(). `members` are the
    current ones, and `all` includes those that have left or have yet to join."""

    def __init__(self, base, size=3, options=None, arguments=(), wrap=None):
        self.base = base
        self.members = introduce([member(base, "n%d" % n, arguments=arguments, mount_options=(options or {}).get(n),
                                         wrap=(wrap or {}).get(n, ())) for n in range(1, size + 1)])
        self.all = list(self.members)

    def __enter__(self):
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, kind, *_):
        if kind is not None:
            for m in self.members:
                m.note_last_lines()
        self.close()

    def start(self, members=None):
        """Starts all members, or these; returns the seconds until they are ready."""
        return start_together(self.members if members is None else members)

    def serve_clients(self):
        """Gives each member a client port, and returns the cluster."""
        for m in self.members:
            m.serve_clients()
        return self

    def roots(self):
        return [m.root for m in self.members if m.runs()]

    def others(self, *members):
        return [m for m in self.members if m not in members]

    def leader_now(self):
        """The member whom a running one names, None when there is none now."""
        ids, leaders = {}, {}
        for m in self.members:
            if not m.runs():
                continue
            try:
                ids[calls.attribute(m.root, "member_id")] = m
                term, leader = int(calls.attribute(m.root, "raft_term")), calls.attribute(m.root, "leader")
            except OSError:
                continue
            leaders[term] = leader
        return ids.get(leaders[max(leaders)]) if leaders else None

    def leader(self, limit=20):
        return tap.wait_until(self.leader_now, limit, "a leader")

    def followers(self):
        leader = self.leader()
        return leader, self.others(leader)

    def agree(self, limit=30):
        """Waits until every running member shows one revision; returns it."""
        def same():
            try:
                revisions = {calls.revision(m.root) for m in self.members if m.runs()}
            except OSError:
                return None
            return revisions.pop() if len(revisions) == 1 else None
        return tap.wait_until(same, limit, "one revision on all members")

    def stop(self):
        """All members, cleanly."""
        for m in self.members:
            m.thaw()
            code = m.stop()
            expect(code in (0, None), "%s ended with %s:\n%s" % (m.name, code, m.output()[-1500:]))

    def died(self):
        return "".join("%s died (%s):\n%s\n" % (m.name, m.process.poll(), m.output()[-1500:])
                       for m in self.members if m.process is not None and m.process.poll() is not None)

    def close(self):
        for m in dict.fromkeys([*self.all, *self.members]):
            m.close()

    # --- changes of the membership, which need stock etcdctl ---

    def first(self, name="n1", arguments=()):
        """Starts a new cluster of one member, and returns that."""
        m = newcomer(self.base, name, arguments=arguments)
        self.all.append(m)
        self.members = [m]
        self.start()
        return m

    def together(self, names, arguments=(), seconds=30):
        """Starts these members as a new cluster."""
        self.members = introduce([newcomer(self.base, name, arguments=arguments) for name in names])
        self.all = list(self.members)
        start_together(self.members, seconds)
        tap.wait_until(lambda: set(listed(self.members)) == set(names), 20, "their names")

    def led_by(self, m):
        number = calls.attribute(m.root, "member_id")
        if calls.attribute(m.root, "leader") != number:
            etcdctl(self.members, "move-leader", number)
            tap.wait_until(lambda: calls.attribute(m.root, "leader") == number, 10, "%s to lead" % m.name)

    def grow(self, name, learner=False, arguments=()):
        m = newcomer(self.base, name, "existing", self.members, arguments)
        self.all.append(m)
        tap.wait_until(lambda: "added to cluster" in etcdctl(
            self.members, "member", "add", name, "--peer-urls=" + m.peer_url, *(["--learner"] if learner else []), ok=False),
            20, "%s to be added" % name, pause=0.2)
        m.start(30)
        self.members.append(m)
        # Query the existing members, because a learner refuses the request.
        tap.wait_until(lambda: name in listed(self.members[:-1]), 20, "%s to say its name" % name)
        return m

    def remove(self, m):
        number = id_of(self.members, m.name)
        rest = [other for other in self.members if other is not m]
        tap.wait_until(lambda: "removed from cluster" in etcdctl(rest, "member", "remove", number, ok=False), 20,
                       "%s to be removed" % m.name, pause=0.2)
        self.members = rest
        tap.wait_until(lambda: not m.alive(), 20, "%s to stop" % m.name)
        expect("removed from the cluster" in m.output(), "it does not say why it stopped:\n%s" % m.output()[-1500:])
        expect_equal(m.reap(), 0, "the exit status of one that was removed")


# --- writers that remember ---

# What a caller may see of a node that is dying, or of a cluster without a leader.
PASSING = {errno.ENOTCONN, errno.ECONNABORTED, errno.ETIMEDOUT, errno.EROFS, errno.EIO, errno.ENODEV,
           errno.EINTR, errno.ESHUTDOWN, errno.ESTALE, errno.EBADF, errno.ENXIO}
# After these the mount is gone; after the rest of PASSING it is worth trying again.
GONE = {errno.ENOTCONN, errno.ECONNABORTED, errno.ENODEV, errno.ESHUTDOWN, errno.ENXIO}


class Log:
    """acknowledged: moments; tried: how many numbers were begun.  Number n is
    the file FOLDER/n, written once or, after an error, again with the same value."""

    def __init__(self, folder):
        self.folder = folder
        self.acknowledged = []
        self.tried = 0
        self.errors = {}
        self.slowest = 0.0


def value_of(folder, number):
    return b"%s %d\n" % (folder.encode(), number) * (1 + number % 7)


def _write(root, folder, goes_on, pipe):
    log = Log(folder)
    while goes_on(log):
        number = len(log.acknowledged)
        log.tried = number + 1
        began = tap.clock()
        try:
            calls.put("%s/%s/%d" % (root, folder, number), value_of(folder, number))
        except OSError as error:
            now = tap.clock()
            log.slowest = max(log.slowest, now - began)
            if error.errno not in PASSING and not (error.errno == errno.ENOENT and not rig.mounts_at(root)):
                raise
            name = errno.errorcode[error.errno]
            log.errors[name] = log.errors.get(name, 0) + 1
            if error.errno in GONE or error.errno == errno.ENOENT:
                break
            time.sleep(0.005)
            continue
        now = tap.clock()
        log.slowest = max(log.slowest, now - began)
        log.acknowledged.append(now)
        time.sleep(0.005)  # what is written has to be read again, on each node
    with os.fdopen(pipe, "wb") as f:
        pickle.dump(log, f)


def write_for(seconds, places):
    """places: (root, folder) of each writer.  On a busy machine they have thrice the
    time.  Returns handles for logs_of()."""
    end, last = tap.clock() + seconds, time.monotonic() + 3 * seconds
    return [_start(root, folder, lambda _: tap.clock() < end and time.monotonic() < last) for root, folder in places]


def _start(root, folder, goes_on):
    read_fd, write_fd = os.pipe()
    pid = calls.in_child(_write, root, folder, goes_on, write_fd)
    os.close(write_fd)
    return pid, read_fd, folder


class Writers:
    """Writers that run until stop(). places: (root, folder) of each."""

    def __init__(self, places):
        self.roots = [root for root, _ in places]
        # Shared with the writers: the count of acknowledged writes of each, then the flag that stops them.
        self.shared = memoryview(mmap.mmap(-1, 8 * (len(places) + 1))).cast("Q")
        self.handles = [_start(root, folder, lambda log, n=n: self._goes_on(n, log))
                        for n, (root, folder) in enumerate(places)]

    def _goes_on(self, number, log):
        self.shared[number] = len(log.acknowledged)
        return not self.shared[-1]

    def wait(self, members=None, count=10, soak_seconds=0):
        """Until each writer (on these members) has had `count` more writes acknowledged."""
        end = time.monotonic() + (soak_seconds if tap.SOAK else 0)
        wanted = {n: self.shared[n] + count for n, root in enumerate(self.roots)
                  if members is None or root in [m.root for m in members]}
        for n, least in wanted.items():
            _, pipe, folder = self.handles[n]
            tap.wait_until(lambda: self.shared[n] >= least or select.select([pipe], [], [], 0)[0], 60,
                           "%d more writes in %s" % (count, folder))
            if self.shared[n] < least:
                raise tap.Failure("the writer of %s has ended: %r" % (folder, self.stop()[n].errors))
        calls.sleep_until(end)
        return self

    def stop(self):
        """Returns their logs."""
        self.shared[-1] = 1
        return logs_of(self.handles)


def logs_of(handles, limit=30):
    """Every writer's log.  One that does not come back is a failure."""
    logs, end = [], tap.clock() + limit * tap.SLOW
    for pid, read_fd, folder in handles:
        with os.fdopen(read_fd, "rb") as f:
            if not tap.readable(f, end):
                os.kill(pid, signal.SIGKILL)
                raise tap.Failure("the writer of %s still hangs in a call after %g s" % (folder, limit * tap.SLOW))
            data = f.read()
        status = os.waitpid(pid, 0)[1]
        expect(status == 0 and data, "the writer of %s failed with status %d (see stderr)" % (folder, status))
        logs.append(pickle.loads(data))
    return logs


def expect_kept(root, logs):
    """All that was acknowledged is there with its value; nothing is invented."""
    for log in logs:
        path = os.path.join(root, log.folder)
        names = set(os.listdir(path))
        for number in range(len(log.acknowledged)):
            expect(str(number) in names, "%s/%d was acknowledged and is lost (of %d)" % (
                path, number, len(log.acknowledged)))
        for name in names:
            expect(int(name) < log.tried, "%s/%s was never written" % (path, name))
            got = calls.read(os.path.join(path, name))
            # The one under way may be published or not: created is not written.
            if got != value_of(log.folder, int(name)) and not (
                    int(name) >= len(log.acknowledged) and got == b""):
                raise tap.Failure("%s/%s holds %s" % (path, name, tap.short(got, 80)))


def gap(logs, moment):
    """Seconds from a moment to the first acknowledgement after it."""
    later = [t for log in logs for t in log.acknowledged if t > moment]
    expect(later, "nothing was acknowledged after it")
    return min(later) - moment


# --- the surroundings of tests that need two mounts ---

class TwoNodes:
    """Three members, started once for all tests of a file; the two mounts are
    those of the two that follow."""

    plain = None

    def __init__(self):
        rig.keelfs()
        rig.need_fuse()
        self.cluster = Cluster(rig.directory(), options=PATIENT)
        self.pair = None

    def ensure(self):
        if self.pair is None:
            self.cluster.start()
            self.pair = self.cluster.followers()[1]

    def arguments(self):
        return (rig.Tree(self.pair[0].root, self.pair[1].root, self.pair[0]),)

    def unhang(self):
        for m in self.cluster.members:
            m.unhang()

    def after(self):
        text = self.cluster.died()
        if text:
            self.cluster.close()
            self.pair = None
        return text

    def close(self):
        self.cluster.close()


def on_two_nodes(parser):
    parser.add_argument("--nodes", action="store_true", help="two mounts of two nodes, not of one")
    remote.add_option(parser)


def two_mounts(options):
    if options.store != "own":
        return remote.TwoRemotes(options.store)
    return TwoNodes() if options.nodes else rig.TwoMounts()
