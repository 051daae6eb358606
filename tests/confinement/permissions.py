"""The requests that docs/operations/SECURITY.md says the store must refuse. Even success without data reveals something."""

import admin_requests
from layout import LOCKS, PREFIX, PREFIX_END, end_of


def _is_inside(key, end=None):
    return key.startswith(PREFIX) and (not end or end != b"\0" and end <= PREFIX_END)


def _ranges(message):
    """(key, end, whether it is written) of each range that the message itself names."""
    get = message.get
    if message.kind in ("RangeRequest", "Compare", "PutRequest", "DeleteRangeRequest"):
        yield get("key"), get("range_end"), message.kind in ("PutRequest", "DeleteRangeRequest")
    elif message.kind == "Move":
        for key in (get("link_source") or get("source"), get("target")):
            yield key, end_of(key) if get("prefix") else None, True
    elif message.kind in ("LockRequest", "CampaignRequest", "LeaderRequest"):
        yield get("name") + b"/", get("name") + b"0", message.kind != "LeaderRequest"
    elif message.kind in ("UnlockRequest", "LeaderKey"):
        yield get("key"), None, True


def reason_to_refuse(request, may_write):
    """Lock records and leases are judged by their effects instead (checks.py)."""
    if request.method in admin_requests.RESTRICTED:
        return "only root may call it"
    for message in request.message.walk():
        for key, end, is_written in _ranges(message):
            is_empty = end and end != b"\0" and end <= key
            if key.startswith(LOCKS) and (not end or end.startswith(LOCKS[:-1])) or is_empty:
                continue
            if not _is_inside(key, end):
                return "it names %r, outside the prefix" % key
            if is_written and not may_write:
                return "it writes %r" % key
    return None
