"""The keys of the test, and the formats of attribute records and lock records (store/FORMAT.md, fs/lock/record.h)."""

import re

from messages import read_varint, varint

PREFIX, PREFIX_END = b"/teams/a/", b"/teams/a0"
LOCKS, LOCKS_END = b"\0keelfs/locks/", b"\0keelfs/locks0"

# This marker is in every value and attribute outside the prefix, and in the names that no generated request contains.
SECRET = b"SECRET"

# The names inside the prefix repeat those above and beside it, so that paths have common suffixes.
INSIDE = [PREFIX + name for name in (b"", b"f", b"g", b"held", b"a/f", b"b/", b"b/conf", b"x/", b"x/f", b"x/a/f",
                                     b"x/b/conf", b"x/x/f", b"teams/a/f")]
ABOVE = [b"/", b"/teams/"]
PRIVATE = [b"/teams/b/", b"/teams/ab/", b"/db/"]  # mode 700
MOUNT_FILES = [b"/teams/b/conf", b"/teams/b/f", b"/teams/b/x/f", b"/teams/b/SECRET-held", b"/teams/f", b"/pub/f"]
API_FILES = [b"/db/leader", b"/db/held", b"/db/x/f", b"/db/SECRET-leased", b"/teams/ab/f"]
HELD = [b"/db/held", b"/teams/b/SECRET-held", PREFIX + b"held"]  # the neighbours lock these
LEASED = b"/db/SECRET-leased"
JOURNAL = b"/teams/b/journal"  # the neighbours keep writing to keys with this prefix
SPOOL = b"/spool/"  # root keeps creating keys here, and moves keys between here and the prefix
FRESH = SPOOL + b"fresh"

OUTSIDE = [key for key in ABOVE + PRIVATE + MOUNT_FILES + API_FILES if SECRET not in key] + [
    PREFIX[:-1], PREFIX_END, FRESH, JOURNAL + b"0", b"/teams/b/x/", b"/teams/c/f", b"/teams/b", b"plain", b"\0", LOCKS]

LOCK_KEY = re.compile(rb"\0keelfs/locks/([0-9a-f]{16})/([0-9a-f]{16})")
LOCK_RECORD = re.compile(rb"(seen [0-9a-f]{16}\n)?(all\n)?member [0-9a-f]{1,16}\n"
                         rb"((has|waits) (flock|fcntl) (read|write)( [0-9a-f]{1,16}){5}\n)*name .+", re.S)


def end_of(prefix):
    return prefix[:-1] + bytes([prefix[-1] + 1])


def lock_key(number, lease):
    return LOCKS + b"%016x/%016x" % (number, lease)


def attributes(fields):
    """An attribute record from {tag: number or bytes}."""
    encoded = {tag: varint(value) if isinstance(value, int) else value for tag, value in fields.items()}
    return b"\1" + b"".join(varint(tag) + varint(len(data)) + data for tag, data in sorted(encoded.items()))


def inode_number(ino, attrs):
    """The number that a mount shows for a key."""
    return (read_varint(attrs, 3)[0] if attrs.startswith(b"\1\1") else 0) or ino


def crc32c(data):
    crc = 0xffffffff
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82f63b78 * (crc & 1)
    return (crc ^ 0xffffffff).to_bytes(4, "little")
