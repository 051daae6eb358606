#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "etcd access" tier=ci seconds=400
"""Permission checks of every method, every position in a transaction and every kind of caller, and the faults of
published advisories.

KEELFS=build/cmd/keelfs tests/etcd/access_test.py [NAME...]"""

from __future__ import annotations

import base64
import hashlib
import os
import re
import socket
import subprocess
import time
from typing import Any, Callable, Iterator

import servers
from harness import tap, tls

HERE = os.path.dirname(os.path.abspath(__file__))
KEY, END = b"s/k", b"s/l"
READ, WRITE, READWRITE = 0, 1, 2
# Each user has the role of the same name, with these permissions.
ROLES = {"other": [(READWRITE, b"o/", b"o0")], "reader": [(READ, b"s/", b"s0")],
         "writer": [(WRITE, b"s/", b"s0")], "owner": [(READWRITE, b"s/", b"s0")]}
RIGHTS = {"other": "", "reader": "r", "writer": "w", "owner": "rw", "root": "rw"}
CALLERS = ["(nobody)", "(wrong token)", *RIGHTS]


def may(who: str, need: str) -> bool:
    """`need` is "all", "user", "root", or the required permissions."""
    if need == "all":
        return True
    if who.startswith("("):
        return False
    if need in ("user", "root", "other"):
        return need == "user" or who in ("root", need)
    return set(need) <= set(RIGHTS[who])


def is_refused(answer: Any) -> bool:
    import rpc
    return isinstance(answer, rpc.Error) and (
        answer.code in ("PERMISSION_DENIED", "UNAUTHENTICATED") or answer.text == "etcdserver: user name is empty")


# --- methods ---

def rows() -> dict[str, tuple[str, Any]]:
    """Maps each method to what it requires, and a request that is harmless if it is allowed."""
    from schema import pb
    leader = pb.LeaderKey(name=b"s/e", key=b"s/e/1", rev=1, lease=1)
    kv, lease, cluster, upkeep, auth = ("etcdserverpb.%s/" % s for s in ("KV", "Lease", "Cluster", "Maintenance", "Auth"))
    return {
        kv + "Range": ("r", pb.RangeRequest(key=KEY)),
        kv + "RangeStream": ("r", pb.RangeRequest(key=KEY, range_end=END)),
        kv + "Put": ("w", pb.PutRequest(key=KEY, value=b"v")),
        kv + "DeleteRange": ("w", pb.DeleteRangeRequest(key=b"s/none", range_end=b"s/nonf")),
        kv + "Txn": ("r", pb.TxnRequest(compare=[pb.Compare(key=KEY)])),
        "keelfspb.Mount/Range": ("r", pb.RangeRequest(key=KEY).SerializeToString()),
        "keelfspb.Mount/Txn": ("r", pb.TxnRequest(compare=[pb.Compare(key=KEY)]).SerializeToString()),
        "keelfspb.Mount/Beats": ("user", b""),
        "keelfspb.Mount/Pulse": ("user", b""),
        kv + "Compact": ("root", pb.CompactionRequest(revision=1 << 60)),
        "etcdserverpb.Watch/Watch": ("r", pb.WatchRequest(create_request=pb.WatchCreateRequest(key=KEY))),
        lease + "LeaseGrant": ("user", pb.LeaseGrantRequest(TTL=60)),
        lease + "LeaseRevoke": ("w", pb.LeaseRevokeRequest(ID=77)),
        lease + "LeaseKeepAlive": ("w", pb.LeaseKeepAliveRequest(ID=7)),
        lease + "LeaseTimeToLive": ("r", pb.LeaseTimeToLiveRequest(ID=7, keys=True)),
        lease + "LeaseLeases": ("r", pb.LeaseLeasesRequest()),
        cluster + "MemberAdd": ("root", pb.MemberAddRequest()),
        cluster + "MemberRemove": ("root", pb.MemberRemoveRequest(ID=1)),
        cluster + "MemberUpdate": ("root", pb.MemberUpdateRequest(ID=1)),
        cluster + "MemberPromote": ("root", pb.MemberPromoteRequest(ID=1)),
        cluster + "MemberList": ("user", pb.MemberListRequest()),
        "keelfspb.Cluster/MemberChange": ("root", b""),
        "keelfspb.Maintenance/HistoryBudget": ("root", b""),
        "keelfspb.Maintenance/Owners": ("root", b""),
        "keelfspb.Maintenance/Quota": ("root", b""),
        "keelfspb.Maintenance/Overview": ("root", b""),
        "keelfspb.Page/View": ("user", b""),
        "keelfspb.Page/History": ("user", b""),
        "keelfspb.Page/SignOut": ("user", None),  # only for callers that are refused, since it revokes the token
        "keelfspb.Maintenance/Erase": ("root", b""),
        upkeep + "Alarm": ("user", pb.AlarmRequest()),
        upkeep + "Status": ("user", pb.StatusRequest()),
        upkeep + "Defragment": ("root", pb.DefragmentRequest()),
        upkeep + "Hash": ("root", pb.HashRequest()),
        upkeep + "HashKV": ("root", pb.HashKVRequest()),
        upkeep + "Snapshot": ("root", pb.SnapshotRequest()),
        upkeep + "MoveLeader": ("root", pb.MoveLeaderRequest(targetID=1)),
        upkeep + "Downgrade": ("root", pb.DowngradeRequest(version="3.5")),
        auth + "AuthEnable": ("root", pb.AuthEnableRequest()),
        auth + "AuthDisable": ("root", None),  # only for callers that are refused, since it would end the test
        auth + "AuthStatus": ("all", pb.AuthStatusRequest()),
        auth + "Authenticate": ("all", pb.AuthenticateRequest(name="other", password="wrong")),
        auth + "UserAdd": ("root", pb.AuthUserAddRequest(name="other", password="x")),
        auth + "UserGet": ("root", pb.AuthUserGetRequest(name="nobody")),
        auth + "UserList": ("root", pb.AuthUserListRequest()),
        auth + "UserDelete": ("root", pb.AuthUserDeleteRequest(name="nobody")),
        auth + "UserChangePassword": ("root", pb.AuthUserChangePasswordRequest(name="nobody", password="x")),
        auth + "UserGrantRole": ("root", pb.AuthUserGrantRoleRequest(user="nobody", role="root")),
        auth + "UserRevokeRole": ("root", pb.AuthUserRevokeRoleRequest(name="nobody", role="root")),
        auth + "RoleAdd": ("root", pb.AuthRoleAddRequest(name="other")),
        auth + "RoleGet": ("root", pb.AuthRoleGetRequest(role="none")),
        auth + "RoleList": ("root", pb.AuthRoleListRequest()),
        auth + "RoleDelete": ("root", pb.AuthRoleDeleteRequest(role="none")),
        auth + "RoleGrantPermission": ("root", pb.AuthRoleGrantPermissionRequest(name="none", perm=pb.Permission(key=b"k"))),
        auth + "RoleRevokePermission": ("root", pb.AuthRoleRevokePermissionRequest(role="none", key=b"k")),
        "v3lockpb.Lock/Lock": ("rw", pb.LockRequest(name=b"s/lock", lease=7)),
        "v3lockpb.Lock/Unlock": ("w", pb.UnlockRequest(key=b"s/lock/7")),
        "v3electionpb.Election/Campaign": ("rw", pb.CampaignRequest(name=b"s/e", lease=7)),
        "v3electionpb.Election/Proclaim": ("rw", pb.ProclaimRequest(leader=leader)),
        "v3electionpb.Election/Leader": ("r", pb.LeaderRequest(name=b"s/e")),
        "v3electionpb.Election/Observe": ("r", pb.LeaderRequest(name=b"s/e")),
        "v3electionpb.Election/Resign": ("rw", pb.ResignRequest(leader=leader)),
        "grpc.health.v1.Health/Check": ("all", b""),
        "grpc.health.v1.Health/Watch": ("all", None),
    }


def variants() -> list[tuple[str, str, Any]]:
    """Returns (method, need, request) for methods whose requirement depends on the request."""
    from schema import pb
    auth = "etcdserverpb.Auth/"
    own_name = auth + "UserGet", "other", pb.AuthUserGetRequest(name="other")
    own_role = auth + "RoleGet", "other", pb.AuthRoleGetRequest(role="other")
    return [
        ("etcdserverpb.Maintenance/Alarm", "root", pb.AlarmRequest(action=2, alarm=1)),
        ("etcdserverpb.Maintenance/Alarm", "root", pb.AlarmRequest(action=2)),
        ("etcdserverpb.Lease/LeaseTimeToLive", "user", pb.LeaseTimeToLiveRequest(ID=7)),
        ("etcdserverpb.Lease/LeaseRevoke", "w", pb.LeaseRevokeRequest(ID=7)),
        ("etcdserverpb.KV/Put", "rw", pb.PutRequest(key=KEY, prev_kv=True)),
        ("etcdserverpb.KV/DeleteRange", "rw", pb.DeleteRangeRequest(key=b"s/none", prev_kv=True)),
        own_name, own_role]


def served() -> set[str]:
    """Returns every method in the server's own table."""
    with open(os.path.join(HERE, os.pardir, os.pardir, "api", "methods.c")) as f:
        return set(re.findall(r'"/([\w.]+/\w+)"', f.read()))


def ask(side: Any, method: str, request: Any, who: str) -> Any:
    """Returns the response, the first response of a stream, or the Error."""
    import rpc
    import schema
    metadata = side.metadata(who)
    if isinstance(request, bytes):
        return side.client.raw(method, request, metadata=metadata)
    kind = schema.CALLS[method][0]
    if kind == "unary":
        return side.client.call(method, request, metadata=metadata)
    stream = side.client.stream(method, metadata) if kind == "bidi" else side.client.stream_of(method, request, metadata)
    if kind == "bidi":
        stream.send(request)
    stream.wait(lambda got: got or stream.ended)
    answer = stream.received[0] if stream.received else stream.ended
    stream.cancel()
    if getattr(answer, "canceled", False):  # a watch is refused inside the stream
        code, text = re.match(r"rpc error: code = (\w+) desc = (.*)", answer.cancel_reason).groups()
        return rpc.Error(re.sub(r"(?<!^)([A-Z])", r"_\1", code).upper(), text)
    return answer


def begin(address: str) -> Any:
    """Creates the users of ROLES, and a key with the lease 7."""
    import users
    from schema import pb
    side = users.Side(address)
    side.client.wait_serving()
    side.must("etcdserverpb.Lease/LeaseGrant", pb.LeaseGrantRequest(ID=7, TTL=600))
    for key in (KEY, b"s/leased"):
        side.must("etcdserverpb.KV/Put", pb.PutRequest(key=key, value=b"secret", lease=7))
    side.begin(ROLES)
    return side


# Danger: one method lacks its check, and is open to everybody.
@tap.test(limit=120)
def every_method_is_open_to_whom_it_should_be(at: list[str]) -> None:
    import schema
    from schema import pb
    side, table, wrong = begin(at[0]), rows(), []
    missing = (served() | set(schema.CALLS)) ^ set(table)
    tap.expect(not missing, "say who may call, or that it is gone: %s" % sorted(missing))
    for method, (need, request) in table.items():
        for who in CALLERS:
            if method.endswith("LeaseRevoke"):
                side.call("etcdserverpb.Lease/LeaseGrant", pb.LeaseGrantRequest(ID=77, TTL=600), "root")
                side.call("etcdserverpb.KV/Put", pb.PutRequest(key=b"s/revoked", lease=77), "root")
            if request is None:
                continue
            answer = ask(side, method, request, who)
            if is_refused(answer) == may(who, need):
                wrong.append("%s by %s: %s" % (method, who, str(answer)[:200]))
    for method, need, request in variants():
        for who in CALLERS:
            answer = ask(side, method, request, who)
            if is_refused(answer) == may(who, need):
                wrong.append("%s %s by %s: %s" % (method, request, who, str(answer)[:200]))
    disable = "etcdserverpb.Auth/AuthDisable"
    for who in CALLERS:
        if is_refused(side.call(disable, pb.AuthDisableRequest(), who)) == may(who, "root"):
            wrong.append("%s by %s" % (disable, who))
    tap.expect(not wrong, "\n".join(wrong))
    tap.note("%d methods, %d kinds of callers" % (len(table), len(CALLERS)))


# --- inside transactions ---

def operations() -> dict[str, list[tuple[str, Any]]]:
    """Maps each kind of operation to requests and the permissions that they require."""
    from schema import pb
    return {
        "request_range": [("r", pb.RangeRequest(key=KEY)), ("r", pb.RangeRequest(key=KEY, range_end=b"\0"))],
        "request_put": [("w", pb.PutRequest(key=KEY, value=b"v", lease=7)),
                        ("rw", pb.PutRequest(key=KEY, value=b"v", lease=7, prev_kv=True))],
        "request_delete_range": [("w", pb.DeleteRangeRequest(key=b"s/none")),
                                 ("rw", pb.DeleteRangeRequest(key=b"s/none", prev_kv=True))],
    }


def places(depth: int) -> Iterator[tuple[str, str, Any]]:
    """Yields (where, rights, transaction) for each operation in each position that a transaction has."""
    from schema import pb
    yield "compare", "r", pb.TxnRequest(compare=[pb.Compare(key=KEY)])
    yield "compare of a range", "r", pb.TxnRequest(compare=[pb.Compare(key=KEY, range_end=END)])
    known = operations()
    for branch in ("success", "failure"):
        for field in pb.RequestOp.DESCRIPTOR.fields:
            if field.name == "request_txn":
                inner = places(depth - 1) if depth > 0 else iter(())
            else:
                tap.expect(field.name in known, "say what %s takes" % field.name)
                inner = ((field.name, need, request) for need, request in known[field.name])
            for where, need, request in inner:
                txn = pb.TxnRequest()
                getattr(getattr(txn, branch).add(), field.name).CopyFrom(request)
                yield "%s: %s" % (branch, where), need, txn


# Danger (CVE-2026-33343, and put's prev_kv and lease in transactions): an operation that is checked on its own is not
# checked inside a transaction.
@tap.test(limit=120)
def every_place_in_a_transaction_is_checked(at: list[str]) -> None:
    side, wrong, count = begin(at[0]), [], 0
    for where, need, txn in places(2):
        for who in CALLERS:
            allowed = may(who, need)
            if who != "root" and "range_end: \"\\000\"" in str(txn):
                allowed = False  # the owner's range ends before that
            answer = side.call("etcdserverpb.KV/Txn", txn, who)
            count += 1
            if is_refused(answer) == allowed:
                wrong.append("%s by %s: %s" % (where, who, answer))
    tap.expect(not wrong, "%d of %d\n%s" % (len(wrong), count, "\n".join(wrong[:20])))
    tap.note("%d transactions" % count)


# Danger: the error for a wrong append shows a key's revision and size to anybody.
@tap.test(limit=60)
def an_append_is_authorized_before_it_is_validated(at: list[str]) -> None:
    from schema import pb
    side = begin(at[0])
    revision = side.must("etcdserverpb.KV/Range", pb.RangeRequest(key=KEY), "root").kvs[0].mod_revision
    txn = pb.TxnRequest(compare=[pb.Compare(key=KEY, target=2, mod_revision=revision)],
                        success=[pb.RequestOp(request_put=pb.PutRequest(key=KEY, value=b"v"))])
    # Fields 1004 and 1005: append to the first 100 bytes of that revision, which has fewer.
    request = txn.SerializeToString() + b"\xe0\x3e" + bytes([revision]) + b"\xe8\x3e\x64"
    for who in CALLERS:
        answer = ask(side, "keelfspb.Mount/Txn", request, who)
        tap.expect(is_refused(answer) or may(who, "r"), "%s got %r" % (who, answer))
    tap.expect_equal(ask(side, "keelfspb.Mount/Txn", request, "owner").code, "INVALID_ARGUMENT", "the owner's error")


# Danger: a grouped read shows the attributes of a directory above the user's keys.
@tap.test(limit=60)
def a_grouped_read_needs_the_permission_for_its_first_group(at: list[str]) -> None:
    from schema import pb
    side = begin(at[0])
    side.must("etcdserverpb.Auth/RoleGrantPermission", pb.AuthRoleGrantPermissionRequest(
        name="other", perm=pb.Permission(permType=READ, key=KEY, range_end=END)), "root")
    for end in (b"", END):
        plain = pb.RangeRequest(key=KEY, range_end=end, keys_only=True, limit=1).SerializeToString()
        # Field 1005: group_from + 1.  From 0 on, the key is in the group "s/".
        for who, group_from, allowed in (("other", 0, False), ("other", 2, True), ("reader", 0, True)):
            answer = ask(side, "keelfspb.Mount/Range", plain + b"\xe8\x3e" + bytes([group_from + 1]), who)
            tap.expect_equal(is_refused(answer), not allowed, "%s is refused from %d" % (who, group_from))


# Danger: a full store accepts lock records, so they could fill the disk.
@tap.test(limit=120)
def lock_records_exceed_the_quota_only_by_a_reserve(at: list[str]) -> None:
    import rpc
    from schema import pb
    node = servers.Keelfs(["--quota-backend-bytes", "1000000"])
    node.start()
    try:
        node.wait()
        side = begin(node.address)
        for accepted in range(200):
            put = pb.PutRequest(key=b"\0keelfs/locks/%016x/%016x" % (accepted, 7), value=bytes(120_000), lease=7)
            answer = ask(side, "etcdserverpb.KV/Txn", pb.TxnRequest(success=[pb.RequestOp(request_put=put)]), "root")
            if isinstance(answer, rpc.Error):
                break
        tap.expect(20 < accepted < 199, "%d records were accepted" % accepted)
        tap.expect_equal(answer.text, "etcdserver: mvcc: database space exceeded", "the error")
    finally:
        node.close()


# --- advisories ---

# Danger (GHSA-xg4h-6gfc-h4m8, CVE-2026-73499): an open-ended range is checked as if it were only its first key.
@tap.test(limit=60)
def cve_2026_73499_a_watch_from_a_key_on_needs_all_of_them(at: list[str]) -> None:
    from schema import pb
    side = begin(at[0])
    side.must("etcdserverpb.Auth/RoleGrantPermission", pb.AuthRoleGrantPermissionRequest(
        name="other", perm=pb.Permission(permType=READ, key=b"q")), "root")
    for end, allowed in ((b"", True), (b"\0", False), (b"r", False)):
        watch = pb.WatchRequest(create_request=pb.WatchCreateRequest(key=b"q", range_end=end))
        answer = ask(side, "etcdserverpb.Watch/Watch", watch, "other")
        tap.expect_equal(is_refused(answer), not allowed, "refused with the end %r" % end)


# Danger: the ticket of a stopped member's locks opens more than their lease and records.
@tap.test(limit=60)
def a_lock_ticket_covers_only_its_lease_and_its_records(at: list[str]) -> None:
    import users
    from schema import pb
    side = users.Side(at[0])
    side.client.wait_serving()
    hashed = b"$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"
    own, other, missing = (b"\0keelfs/locks/%016x/%016x" % pair for pair in ((1, 8), (1, 9), (2, 8)))
    for lease, key in ((8, own), (9, other)):
        side.must("etcdserverpb.Lease/LeaseGrant", pb.LeaseGrantRequest(ID=lease, TTL=600))  # like a member's, it has no owner
        side.must("etcdserverpb.KV/Put", pb.PutRequest(key=key, value=b"name f", lease=lease))
    side.begin({})
    side.must("etcdserverpb.Auth/UserChangePassword", pb.AuthUserChangePasswordRequest(
        name="root", hashedPassword=base64.b64encode(hashed).decode()), "root")
    for who, secret in (("keeper", hashed), ("(no secret)", b"")):
        side.tokens[who] = "lock-%016x-" % 8 + hashlib.sha256(secret + b" lock ticket %016x" % 8).hexdigest()

    def put(key: bytes, lease: int = 8, **more: Any) -> Any:
        return pb.RequestOp(request_put=pb.PutRequest(key=key, value=b"name g", lease=lease, **more))

    def delete(key: bytes, **more: Any) -> Any:
        return pb.RequestOp(request_delete_range=pb.DeleteRangeRequest(key=key, **more))

    def if_exists(key: bytes, *success: Any, result: int = 1, **more: Any) -> tuple[str, Any]:
        compare = pb.Compare(key=key, target=2, result=result, mod_revision=0)
        return "KV/Txn", pb.TxnRequest(compare=[compare], success=success, **more)

    for method, request in (
            ("Lease/LeaseKeepAlive", pb.LeaseKeepAliveRequest(ID=9)), ("Lease/LeaseRevoke", pb.LeaseRevokeRequest(ID=8)),
            ("KV/Range", pb.RangeRequest(key=own)), ("KV/Txn", pb.TxnRequest(success=[put(own)])),
            if_exists(other, delete(other)), if_exists(own, delete(other)), if_exists(own, put(KEY)), if_exists(KEY, put(KEY)),
            if_exists(own, put(own, 9)), if_exists(own, put(own, prev_kv=True)), if_exists(own, delete(own, range_end=b"z")),
            if_exists(own, put(own), put(KEY)), if_exists(missing, put(missing), failure=[put(KEY)]),
            if_exists(missing, put(missing), result=0)):
        tap.expect(is_refused(ask(side, "etcdserverpb." + method, request, "keeper")), "allowed: %s %s" % (method, request))
    for method, (need, request) in rows().items():
        is_open = need == "all" or method.endswith(("/Status", "/MemberList"))
        if request is not None:
            tap.expect_equal(is_refused(ask(side, method, request, "keeper")), not is_open, method + " is refused")
    for method, request in (("Lease/LeaseKeepAlive", pb.LeaseKeepAliveRequest(ID=8)),
                            if_exists(own, put(own)), if_exists(own, delete(own))):
        tap.expect(is_refused(ask(side, "etcdserverpb." + method, request, "(no secret)")), "a wrong ticket: %s" % request)
        answer = ask(side, "etcdserverpb." + method, request, "keeper")
        tap.expect(getattr(answer, "succeeded", False) or getattr(answer, "TTL", 0) > 0, "%s: %s" % (request, answer))


# Danger (D37): a user who lost a permission keeps receiving events.
@tap.test(limit=60)
def a_watch_ends_with_its_permission(at: list[str]) -> None:
    from schema import pb
    side = begin(at[0])
    stream = side.client.stream("etcdserverpb.Watch/Watch", side.metadata("reader"))
    stream.send(pb.WatchRequest(create_request=pb.WatchCreateRequest(key=KEY)))
    tap.expect(stream.wait(lambda got: len(got) == 1), "no watch")
    side.must("etcdserverpb.Auth/RoleAdd", pb.AuthRoleAddRequest(name="new"), "root")
    side.must("etcdserverpb.KV/Put", pb.PutRequest(key=KEY, value=b"seen"), "root")
    tap.expect(stream.wait(lambda got: len(got) == 2 and got[1].events), "another change ended it")
    side.must("etcdserverpb.Auth/UserRevokeRole", pb.AuthUserRevokeRoleRequest(name="reader", role="reader"), "root")
    side.must("etcdserverpb.KV/Put", pb.PutRequest(key=KEY, value=b"unseen"), "root")
    tap.expect(stream.wait(lambda got: len(got) == 3), "it was not told")
    last = stream.received[-1]
    tap.expect(last.canceled and not last.events and "permission denied" in last.cancel_reason, str(last))
    stream.cancel()


# Danger: an election's observer who lost a permission keeps receiving events.
@tap.test(limit=60)
def an_observer_ends_with_its_permission(at: list[str]) -> None:
    from schema import pb
    side = begin(at[0])
    leader = side.must("v3electionpb.Election/Campaign", pb.CampaignRequest(name=b"s/e", lease=7, value=b"1"), "root").leader
    stream = side.client.stream_of("v3electionpb.Election/Observe", pb.LeaderRequest(name=b"s/e"), side.metadata("reader"))
    tap.expect(stream.wait(lambda got: len(got) == 1), "no leader")
    side.must("etcdserverpb.Auth/UserRevokeRole", pb.AuthUserRevokeRoleRequest(name="reader", role="reader"), "root")
    side.must("v3electionpb.Election/Proclaim", pb.ProclaimRequest(leader=leader, value=b"2"), "root")
    tap.expect(is_refused(stream.wait_end()), "it goes on: %s" % stream.received)
    tap.expect_equal(len(stream.received), 1, "leaders that were told")


# Danger (TOB-ETCD-012, GHSA-528j-9r78-wffx, CVE-2021-28235): passwords and tokens appear in the log, the store or the
# server's responses.
@tap.test(limit=60)
def ghsa_528j_no_password_and_no_token_is_kept(at: list[str]) -> None:
    import servers as made
    from schema import pb
    node = made.Keelfs(["--bcrypt-cost", "4", "--log-level", "debug"])
    node.start()
    node.wait()
    side = begin(node.address)
    side.must("etcdserverpb.Auth/UserAdd", pb.AuthUserAddRequest(name="eve", password="correct-horse"), "root")
    side.login("eve", "correct-horse")
    side.must("etcdserverpb.Auth/UserChangePassword", pb.AuthUserChangePasswordRequest(
        name="eve", password="battery-staple"), "root")
    for word in ("correct-horse", "battery-staple", side.tokens["eve"].split(".")[0]):
        tap.expect(word not in node.output(), "the log says " + word)
        found = subprocess.run(["grep", "-rlaF", word, node.node.data], capture_output=True, text=True, check=False)
        tap.expect(found.returncode == 1, "%s is in %s" % (word, found.stdout + found.stderr))
    node.close()


# Danger (D35; CVE-2020-15115: no minimum length): an unset variable in a script makes
# an account that everybody can use.
@tap.test(limit=60)
def cve_2020_15115_an_empty_password_opens_nothing(at: list[str]) -> None:
    import rpc
    from schema import pb
    side = begin(at[0])
    side.must("etcdserverpb.Auth/UserAdd", pb.AuthUserAddRequest(name="eve"), "root")
    tap.expect(isinstance(side.login("eve", ""), rpc.Error), "logged in")


# Danger: a client cancels its call while its password is being checked.
@tap.test(limit=60)
def logins_that_are_given_up_leave_nothing(at: list[str]) -> None:
    from schema import pb
    node = servers.Keelfs(["--bcrypt-cost", "10"])
    node.start()
    node.wait()
    side = begin(node.address)
    login = "etcdserverpb.Auth/Authenticate", pb.AuthenticateRequest(name="owner", password="owner")
    for turn in range(6):
        for pending in [side.client.start(*login, limit=0.02 * turn + 0.005) for _ in range(20)]:
            pending.result()
    side.must(*login)
    for _ in range(20):
        side.client.start(*login)
    tap.expect_equal(node.node.stop(), 0, "exit status while passwords are looked at")


# Danger: any local user can copy the store.
@tap.test(limit=60)
def cve_2020_15113_an_open_data_directory_is_told(at: list[str]) -> None:
    node = servers.Keelfs()
    for mode, told in ((0o700, False), (0o755, True)):
        os.makedirs(node.node.data, exist_ok=True)
        os.chmod(node.node.data, mode)
        node.start()
        node.wait()
        tap.expect_equal("run chmod 700 on it" in node.output(), told, "a warning with the mode %o" % mode)
        node.node.stop()
    node.close()


# Danger: connections that never finish their handshake pile up.
@tap.test(limit=60)
def ghsa_6vch_a_handshake_ends_by_itself(at: list[str]) -> None:
    base = servers.rig.directory()
    with tls.TlsMember(base, pair=tls.authority(base).pair("server")) as s:
        with socket.create_connection(("127.0.0.1", s.port), 5 * tap.SLOW) as c:
            c.sendall(b"\x16\x03\x01\x02\x00\x01")  # the beginning of a ClientHello
            c.settimeout(30 * tap.SLOW)
            began = time.monotonic()
            while c.recv(1000):
                pass
            tap.note("closed after %.1f s" % (time.monotonic() - began))


# Danger: a line of advisories.md no longer has a test.
@tap.test()
def each_advisory_has_its_tests(at: list[str]) -> None:
    top = os.path.join(HERE, os.pardir, os.pardir)
    with open(os.path.join(HERE, "advisories.md")) as f:
        rows = re.findall(r"^\| ((?:CVE|GHSA|TOB)\S+).*\| `([^`]+)`(?:: (\w+))? \|$", f.read(), re.M)
    tap.expect(len(rows) > 10, "only %d rows" % len(rows))
    for number, file, name in rows:
        with open(os.path.join(top, file)) as f:
            tap.expect(name in f.read(), "%s: %s has no %s" % (number, file, name))


# Danger: a token stays valid after its password was changed, or its user was deleted and created again.
@tap.test(limit=60)
def tokens_end_with_what_they_prove(at: list[str]) -> None:
    from schema import pb
    side = begin(at[0])
    auth, ask_key = "etcdserverpb.Auth/", ("etcdserverpb.KV/Range", pb.RangeRequest(key=KEY))

    def refused() -> bool:
        return is_refused(side.call(*ask_key, "owner"))
    tap.expect(not refused(), "before")
    steps: list[Callable[[], Any]] = [
        lambda: [side.must(auth + "UserChangePassword", pb.AuthUserChangePasswordRequest(name="owner", password=word), "root")
                 for word in ("other", "owner")],
        lambda: [side.must(auth + "UserDelete", pb.AuthUserDeleteRequest(name="owner"), "root"),
                 side.must(auth + "UserAdd", pb.AuthUserAddRequest(name="owner", password="owner"), "root"),
                 side.must(auth + "UserGrantRole", pb.AuthUserGrantRoleRequest(user="owner", role="owner"), "root")],
        lambda: [side.must(auth + "AuthDisable", pb.AuthDisableRequest(), "root"),
                 side.must(auth + "AuthEnable", pb.AuthEnableRequest()), side.login("root", "root")],
    ]
    for number, step in enumerate(steps):
        step()
        tap.expect(refused(), "step %d: the old token is still good" % number)
        side.login("owner", "owner")
        tap.expect(not refused(), "step %d: the new token is not" % number)


class One(servers.Group):
    """A new server for each test, with a low bcrypt cost."""

    def __init__(self) -> None:
        super().__init__(lambda **more: servers.Keelfs(["--bcrypt-cost", "4"], **more), 1)
        servers.rig.keelfs()

    def ensure(self) -> None:
        self.close()
        super().ensure()


if __name__ == "__main__":
    servers.need_modules()
    tap.main(__doc__, lambda _: One())
