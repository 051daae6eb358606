"""Writers on machines with systemd, which record what was acknowledged. A cluster `c` has the lists `all` and `members`."""

from harness import tap
from harness.tap import expect, expect_equal

# Each kind of write stores its number in the working directory, which must survive the restarts, like the open log.
WRITER = """mkdir -p /cluster/writes/$HOSTNAME/$1 && cd $_ && exec 3>>log || exit
save() { echo $1 | dd of=$1 conv=fsync status=none; }
append() { echo $1 | dd conv=fsync status=none >&3; }
put() { echo $1 | keelfs put ${PWD#/cluster}/$1 >/dev/null; }
for ((n = 1; ; n++)); do
    if $1 $n; then echo $n >>/root/$1.acknowledged; else echo $n >>/root/$1.failed; fi
    sleep 1
done
"""
KINDS = "save", "append", "put"
WRITERS = " ".join("write-" + kind for kind in KINDS)


def start_writers(m):
    m.put("/root/writer", WRITER)
    for kind in KINDS:
        m.run("touch /root/{0}.{{acknowledged,failed}} && systemd-run -u write-{0} bash /root/writer {0}".format(kind))


def acknowledged(m, kind):
    return m.run("cat /root/%s.acknowledged" % kind).split()


def await_writes(c):
    counts = [(m, kind, len(acknowledged(m, kind))) for m in c.all for kind in KINDS]
    tap.wait_until(lambda: all(len(acknowledged(m, kind)) > count for m, kind, count in counts), 60,
                   "a further write of every writer", pause=0.5)


def expect_all_writes(c):
    for m in c.all:
        for kind in KINDS:
            wanted, failed = set(acknowledged(m, kind)), m.run("cat /root/%s.failed" % kind).split()
            what = "%s on %s" % (kind, m.name)
            tap.note("%s: %d acknowledged, %d failed" % (what, len(wanted), len(failed)))
            if failed:  # a mount waits for its member, but a command may fail
                expect(kind == "put", "%s failed: %s" % (what, m.run("journalctl -u write-" + kind)))
            for reader in c.members:
                stored = reader.run("keelfs get --print-value-only --prefix /writes/%s/%s/" % (m.name, kind)).split()
                expect_equal(wanted - set(stored), set(), "%s: writes that %s lacks" % (what, reader.name))
                expect_equal(len(stored), len(set(stored)), what + ": writes, including repeated ones")
