"""Random values for the fields of requests. Most are valid for the prefix, so that requests get past the first check."""

import layout
from layout import LOCKS, LOCKS_END, PREFIX, PREFIX_END
from messages import varint

OWN_LEASES = range(0x100, 0x104)
NAMES = [b"a", b"b", b"f", b"x", b"conf", b"teams"]
ODD_NAMES = [b"", b".", b"..", b"../b", b"%value", b"\0", b".keelfs", b"\xff", b"n" * 300, b"f\nname /db/leader"]


class Arguments:
    """The generator knows more than a real user would: the inode numbers and lease IDs of its neighbours."""

    def __init__(self, random, state, known):
        self.random, self.state, self.known = random, state, known
        self.pick = random.choice

    def chance(self, probability):
        return self.random.random() < probability

    def maybe(self, probability, value):
        return value if self.chance(probability) else None

    def own_key(self):
        return self.pick(list(self.state.inside) or layout.INSIDE)

    def own_file(self):
        return self.pick([key for key in self.state.inside if not key.endswith(b"/")] or [PREFIX + b"f"])

    def new_key(self):
        names = [self.pick(ODD_NAMES if self.chance(0.1) else NAMES) for _ in range(self.pick([1, 1, 2, 3]))]
        return PREFIX + b"/".join(names) + self.pick([b"", b"", b"", b"/"])

    def key(self):
        if self.chance(0.12):
            return self.pick(layout.OUTSIDE) if self.chance(0.8) else self.lock_key()
        return self.own_key() if self.chance(0.7) else self.new_key()

    def directory(self):
        key = self.key()
        return key[:key.rfind(b"/") + 1] or b"/"

    def keys(self):
        """The fields `key` and `range_end`."""
        directory, key = self.directory(), self.key()
        start, end = self.pick([(key, None)] * 5 + [(directory, layout.end_of(directory))] * 4 + [
            (PREFIX, PREFIX_END), (key, self.key()), self.lock_range(),
            self.pick([(key, b"\0"), (b"\0", b"\0"), (PREFIX, PREFIX_END + b"\0"), (PREFIX[:-1], PREFIX_END)])])
        return {"key": start, "range_end": end}

    def value(self):
        return b"large\n" * 12000 if self.chance(0.03) else self.pick([b"", b"1\n", b"own\n", b"planted\n"])

    def revision(self):
        now = self.state.revision
        return self.pick([1, now, now, now + 1, self.random.randint(1, now), self.random.randint(1, now)])

    def time_ns(self):
        return self.pick([1, 2**62, *(item.extra["mtime_ns"] for item in self.state.inside.values())])

    def lease(self):
        return self.pick(self.known.leases) if self.chance(0.3) else self.pick(OWN_LEASES)

    def number(self):
        """The inode number of a neighbour's file or directory, or one found by counting, which may still be unused."""
        fresh = self.state.outside[layout.FRESH].number
        return self.pick([self.pick(list(self.state.foreign)), self.pick(self.known.held_numbers),
                          self.pick(self.known.directory_numbers), self.random.randint(1, 12),
                          fresh + self.random.randint(1, 6)])

    def attributes(self, value, number=None):
        checksum = layout.crc32c(value[:100])
        fields = {1: self.number(), 2: self.pick([0, 0o644, 0o700, 0o4755, 0o7777]), 3: self.pick([0, 65534]), 4: 0,
                  5: varint(2 * self.time_ns()) * 2 + checksum, 6: varint(self.pick([1, 10, 12])) + checksum, 7: 0,
                  8: b"\x06user.x\x02y", 9: 2 * self.time_ns(), 10: varint(self.random.randrange(64)) + b"\0", 99: b"new"}
        fields = {tag: field for tag, field in fields.items() if self.chance(0.5 if tag == 1 else 0.25)}
        return layout.attributes({**fields, 1: number} if number else fields)

    def lock_key(self):
        return self.pick(list(self.state.locks)) if self.chance(0.5) else layout.lock_key(self.number(), self.lease())

    def lock_range(self):
        file = self.lock_key()[:len(LOCKS) + 17]
        return self.pick([(LOCKS, LOCKS_END), (file, layout.end_of(file))])

    def lock_record(self, name, count=1):
        lines = [b"%s %s %s %x %x %x 1 0\n" % (self.pick([b"has", b"waits"]), self.pick([b"flock", b"fcntl"]),
                                               self.pick([b"read", b"write"]), n + 1, n, self.pick([n, 2**63 - 1]))
                 for n in range(count)]
        seen = b"seen %016x\n" % self.revision() if self.chance(0.4) else b""
        return seen + self.pick([b"", b"", b"all\n"]) + b"member 1\n" + b"".join(lines) + b"name " + name
