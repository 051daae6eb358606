"""Endless series of valid requests. Each tries to exceed one limit of a read-only user."""

import itertools
import time

import layout
from harness import tap
from messages import Message
from rpc import Request

REFUSALS_MAX = 20


def _grant(a, ttl, for_locks):
    lease = a.random.randrange(1 << 16, 1 << 62)
    return lease, Request("Lease/LeaseGrant", Message("LeaseGrantRequest", ID=lease, TTL=ttl, for_locks=for_locks))


def _put(number, lease, record):
    return Request("KV/Put", Message("PutRequest", key=layout.lock_key(number, lease), value=record, lease=lease))


def _leases(a):
    while True:
        yield _grant(a, *a.pick([(10, True), (3600, False)]))[1]


def _records(a):
    records = {item.number: a.lock_record(key, 1500) for key, item in a.state.inside.items()}
    leases = dict(_grant(a, 10, True) for _ in range(4))
    yield from leases.values()
    for lease, number in itertools.cycle(itertools.product(leases, records)):
        yield _put(number, lease, records[number])
        for renewed in leases:
            yield Request("Lease/LeaseKeepAlive", Message("LeaseKeepAliveRequest", ID=renewed))


def _rewrites(a):
    name = layout.PREFIX + b"f"
    number, (lease, grant) = a.state.inside[name].number, _grant(a, 10, True)
    yield grant
    while True:
        yield _put(number, lease, a.lock_record(name))
        if a.chance(0.3):
            yield Request("KV/DeleteRange", Message("DeleteRangeRequest", key=layout.lock_key(number, lease)))


# name -> (series, enough requests to exceed the limit, enough seconds to exceed it at the permitted rate)
FLOODS = {"records": (_records, 200, 35), "rewrites": (_rewrites, 4000, 0), "leases": (_leases, 2000, 5)}


def run(name, a, send):
    """Returns the accepted requests. The soak persists after refusals, to reach the limits on what a user holds."""
    series, count, seconds = FLOODS[name]
    end = time.monotonic() + (seconds if tap.SOAK else 0)
    accepted, refusals = [], 0
    for request in series(a):
        if send(request).accepted:
            accepted.append(request)
        else:
            refusals += 1
            time.sleep(0.005)
        if (len(accepted) >= count or refusals >= REFUSALS_MAX) and time.monotonic() >= end:
            return accepted
