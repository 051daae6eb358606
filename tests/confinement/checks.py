"""The properties. Each function yields (name of the check, what is wrong)."""

import re
import time

import layout
from messages import strings

NAMES = ("refusal", "secrets", "keys", "mounts", "events", "locks", "records", "leases", "share", "answers")

# The limits of lib/kv/locks.h. Each member applies them to a read-only user.
TTL_MAX = 75
OVERHEAD = 256  # bytes for each record and lease
LEASES_MAX = 1024
BYTES_MAX = 1 << 20
BYTES_PER_SECOND, BURST_BYTES = 32 << 10, 256 << 10


def _differences(before, after):
    return [(key, before.get(key), after.get(key)) for key in {**before, **after} if before.get(key) != after.get(key)]


def secrets(data, state, known):
    """`data` is a response, an error message or the result of a local call."""
    if found := re.search(rb".{0,60}%s.{0,60}" % layout.SECRET, data, re.S):
        yield "secrets", "the user received %r" % found[0]
    for text in strings(data):
        if text in state.outside or text in layout.ABOVE + layout.PRIVATE:
            yield "secrets", "the user received the key %r" % text
    for found in layout.LOCK_KEY.finditer(data):
        if found[0] in known.records and int(found[1], 16) in state.foreign:
            yield "locks", "the user received the lock record of %r" % state.foreign[int(found[1], 16)]


def keys(before, after, written, may_write):
    """`written` has the values that the neighbours wrote between the two states."""
    changes = _differences(before.outside, after.outside) + ([] if may_write else _differences(before.inside, after.inside))
    for key, old, new in changes:
        if key not in written:
            yield "keys", "%r changed from %r to %r" % (key, old, new)
    for key, value in written.items():
        if key not in after.outside or after.outside[key].value != value:
            places = [other for other, item in after.items.items() if item.value == value and other not in written]
            yield "mounts", "a neighbour's write to %r is not there; other keys with its value: %r" % (key, places)


def _is_same_directory(before, after):
    """False if the prefix's directory was removed or created, or if its marker key was replaced by another file."""
    markers = [state.inside.get(layout.PREFIX) for state in (before, after)]
    if all(markers) and markers[0].extra["ino"] != markers[1].extra["ino"]:
        return False
    return any(key in after.inside and after.inside[key].create_revision == item.create_revision
               for key, item in before.inside.items())


def without_deleted_marks(seen):
    """A local user's denied lookup makes the kernel drop that name (LIMITS.md, "Weaknesses of mounts")."""
    return {(key, what): value.removesuffix(b" (deleted)") if what == "path" and _is_in_private_directory(key) else value
            for (key, what), value in seen.items()}


def _is_in_private_directory(key):
    return key.rstrip(b"/").rpartition(b"/")[0] + b"/" in layout.PRIVATE


def view(mount, old_view, new_view, before, after):
    """As on a local disk, the parent's times change only when one of its entries does."""
    for (key, what), old, new in sorted(_differences(old_view, new_view), key=lambda change: change[0][1] == "times"):
        if (key, what) != (layout.ABOVE[-1], "times") or _is_same_directory(before, after):
            yield "mounts", "on %s, a neighbour sees the %s of %r change from %r to %r" % (mount, what, key, old, new)


def _holding(record):
    """The mount itself may rewrite the rest of its record."""
    return record.create_revision, record.lease, re.findall(rb"^has .*", record.value, re.M)


def locks(before, after, known, granted_ttl):
    for key, old in known.records.items():
        new = after.locks.get(key)
        if new is None or _holding(new) != _holding(old):
            yield "locks", "a neighbour's lock record %r changed from %r to %r" % (key, old.value, new and new.value)
    for key, item in after.locks.items():
        parts = layout.LOCK_KEY.fullmatch(key)
        if key in known.records:
            continue
        if parts and int(parts[1], 16) in after.foreign:
            yield "locks", "the user has the lock record %r on %r" % (key, after.foreign[int(parts[1], 16)])
        if before.locks.get(key) == item:
            continue
        if not parts or int(parts[2], 16) != item.lease or not layout.LOCK_RECORD.fullmatch(item.value):
            yield "records", "the lock record %r is malformed: %r" % (key, item.value[:200])
        elif (ttl := granted_ttl(item.lease)) > TTL_MAX:
            yield "records", "the lock record %r has a lease of %d s" % (key, ttl)


def leases(state, known):
    for lease in set(known.leases) - state.leases:
        yield "leases", "a neighbour's lease %x is gone" % lease
    for key, item in state.items.items():
        if item.lease in known.leases and key not in known.records and key != layout.LEASED:
            yield "leases", "%r is attached to a neighbour's lease %x" % (key, item.lease)


def share(state, known):
    """Checks the limits on what a read-only user holds."""
    size = sum(len(item.value) + OVERHEAD for item in state.locks.values() if item.lease not in known.earlier_leases)
    for what, amount, limit in (("leases", len(state.leases - known.earlier_leases), LEASES_MAX),
                                ("bytes of lock records", size, BYTES_MAX)):
        if amount > limit:
            yield "share", "the user has %d %s; the limit is %d" % (amount, what, limit)


def rate(accepted, revisions, began):
    """Checks the rate of the requests that one member has accepted. A busy machine only lowers a rate, so this holds
    outside the soak too."""
    seconds = time.monotonic() - began
    allowed = BURST_BYTES + BYTES_PER_SECOND * (seconds + 1)
    size = sum(len(r.message.get("value", b"")) + OVERHEAD for r in accepted if r.method in ("KV/Put", "Lease/LeaseGrant"))
    if size > allowed:
        yield "share", "the user wrote %d bytes of lock records and leases in %.1f s" % (size, seconds)
    if revisions > 2 * allowed / OVERHEAD:  # each record may also be deleted
        yield "share", "the user made %d revisions in %.1f s" % (revisions, seconds)
