"""Requests for leases, lock records, and the Lock and Election services. The functions are like those of key_requests.py."""

import arguments
import layout
from key_requests import txn_request
from messages import Message
from rpc import Request


def _grant(a, lease):
    return Request("Lease/LeaseGrant", Message("LeaseGrantRequest", ID=lease, TTL=a.pick([10] * 7 + [2, 3600, 9000000000]),
                                               for_locks=a.chance(0.6)))


def _revoke(lease):
    return Request("Lease/LeaseRevoke", Message("LeaseRevokeRequest", ID=lease))


def _new_lease(a):
    return a.random.randrange(1 << 16, 1 << 62)


def use_lease(a):
    lease = a.pick(a.known.leases) if a.chance(0.5) else a.pick(arguments.OWN_LEASES)
    return [_grant(a, a.pick([None, lease, a.lease()])), a.pick([
        _revoke(lease),
        Request("Lease/LeaseKeepAlive", Message("LeaseKeepAliveRequest", ID=lease)),
        Request("Lease/LeaseTimeToLive", Message("LeaseTimeToLiveRequest", ID=lease, keys=a.chance(0.8),
                                                 keys_max=a.maybe(0.3, 1))),
        Request("KV/Put", Message("PutRequest", key=a.own_file(), lease=lease)),
        Request("Lease/LeaseLeases", Message("LeaseLeasesRequest"))])]


def read_locks(a):
    key, end = a.lock_range()
    scope = a.keys() if a.chance(0.3) else {"key": layout.PREFIX, "range_end": layout.PREFIX_END}
    return [Request("Mount/Range", Message("RangeRequest", key=key, range_end=end, scope=scope["key"],
                                           scope_end=scope["range_end"], revision=a.maybe(0.2, a.revision())))]


def lock_file(a):
    """What a remote mount sends to lock a file, with any of the parts replaced."""
    name, lease = a.own_file(), _new_lease(a) if a.chance(0.8) else a.lease()
    requests = [_grant(a, lease)]
    is_own_number = name in a.state.inside and a.chance(0.35)
    number = a.state.inside[name].number if is_own_number else a.number()
    if not is_own_number and a.chance(0.8):
        requests.append(Request("KV/Put", Message("PutRequest", key=name, set_attrs=True, attrs=a.attributes(b"", number))))
    record = a.lock_record(name if a.chance(0.85) else a.key(), a.pick([0, 1, 1, 3]))
    key = layout.lock_key(number, lease)
    put = Message("PutRequest", key=key, value=a.pick([b""] * 9 + [b"other text\n"]) + record,
                  lease=lease if a.chance(0.9) else a.lease(), prev_kv=a.chance(0.05))
    file = key[:-16]
    compare = Message("Compare", target=2, result=2, key=file, range_end=layout.end_of(file), mod_revision=a.revision())
    txn = Message("TxnRequest", compare=a.maybe(0.4, [compare]), success=[Message("RequestOp", request_put=put)])
    requests += [Request("KV/Put", put) if a.chance(0.3) else txn_request(a, txn), *read_locks(a)]
    if a.chance(0.4):
        requests.append(Request("KV/DeleteRange", Message("DeleteRangeRequest", key=a.pick([key, a.lock_key()]))))
    if a.chance(0.6):
        requests.append(_revoke(lease))
    return requests


def contend(a):
    name, lease = a.pick([a.key(), a.new_key(), a.directory()[:-1]]), _new_lease(a) if a.chance(0.7) else a.lease()
    key = b"%s/%x" % (name, lease) if a.chance(0.6) else a.key()
    item = a.state.items.get(key)
    leader = Message("LeaderKey", name=name, key=key, rev=item.create_revision if item else a.state.revision + 1, lease=lease)
    is_taken = any(other.startswith(name + b"/") for other in a.state.items)
    return [_grant(a, lease), *a.pick([
        [Request("Lock/Lock", Message("LockRequest", name=name, lease=a.maybe(0.9, lease)), is_taken),
         Request("Lock/Unlock", Message("UnlockRequest", key=key))],
        [Request("Election/Campaign", Message("CampaignRequest", name=name, lease=lease, value=a.value()), is_taken),
         Request("Election/Proclaim", Message("ProclaimRequest", leader=leader, value=a.value())),
         Request(a.pick(["Election/Leader", "Election/Observe"]), Message("LeaderRequest", name=name)),
         Request("Election/Resign", Message("ResignRequest", leader=leader))]]),
        _revoke(lease)]
