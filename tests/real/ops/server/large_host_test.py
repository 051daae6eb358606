#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real large_host" tier=ci seconds=120
"""A member on a host with many users or CPUs."""

import contextlib
import os
import pathlib
import re

from harness import calls, cluster, rig, tap
from harness.tap import expect, test


@contextlib.contextmanager
def member_with_longer(path, lines, base):
    """Yields a member for which the file begins with these lines, and the root of its mount."""
    rig.need_root("a mount namespace")
    pathlib.Path(base, "longer").write_text("".join(lines) + pathlib.Path(path).read_text())
    os.mkdir(base + "/m")
    member = cluster.members_of(base, 1, ["--mount", base + "/m"])[0]
    member.wrap = ["unshare", "--mount", "sh", "-ec", 'mount --bind "$0" %s; exec "$@"' % path, base + "/longer"]
    with cluster.running([member]):
        yield member, "/proc/%d/root%s/m" % (member.pid, base)


@test(limit=60)
def an_author_at_the_end_of_a_long_passwd_has_a_name(base):
    users = ("user%d:x:%d:100::/:/bin/sh\n" % (n, 100000 + n) for n in range(20000))
    with member_with_longer("/etc/passwd", users, base) as (_, root):
        calls.put(root + "/f", b"1")
        author = calls.attribute(root + "/f", "author")
        expect("login=root" in author.split(), "the author is " + author)


@test(limit=60)
def the_start_time_is_right_with_many_cpus(base):
    cpus = ("cpu%d 28431907 10422 9120455 412906331 120934 0 402211 0 0 0\n" % n for n in range(512))
    with member_with_longer("/proc/stat", cpus, base) as (member, root):
        boot = int(re.search(r"(?m)^btime (\d+)", pathlib.Path("/proc/stat").read_text())[1])
        ticks = int(pathlib.Path("/proc/%d/stat" % member.pid).read_text().rpartition(")")[2].split()[19])
        wanted = boot + ticks / os.sysconf("SC_CLK_TCK")
        metrics = pathlib.Path(root, ".keelfs/metrics").read_text()
        start = float(re.search(r"(?m)^process_start_time_seconds (\S+)", metrics)[1])
        expect(abs(start - wanted) < 2, "the start time is %f instead of %f" % (start, wanted))


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
