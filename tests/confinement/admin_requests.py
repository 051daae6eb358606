"""Requests of the Auth, Cluster and Maintenance services, with every field that lib/proto gives them."""

import layout
from messages import SCHEMA, Message
from rpc import Request

# method -> message. Only root may call these.
RESTRICTED = {
    "KV/Compact": "CompactionRequest", "Auth/AuthEnable": "AuthEnableRequest", "Auth/AuthDisable": "AuthDisableRequest",
    "keelfspb.Cluster/MemberChange": "MemberChangeRequest",
    **{"Auth/" + name: "Auth%sRequest" % name for name in (
        "UserAdd UserGet UserList UserDelete UserChangePassword UserGrantRole UserRevokeRole "
        "RoleAdd RoleGet RoleList RoleDelete RoleGrantPermission RoleRevokePermission").split()},
    **{"Cluster/" + name: name + "Request" for name in "MemberAdd MemberRemove MemberUpdate MemberPromote".split()},
    **{"Maintenance/" + name: name + "Request" for name in "Alarm Defragment Downgrade Hash HashKV MoveLeader Snapshot".split()},
}
PUBLIC = {"Cluster/MemberList": "MemberListRequest", "Maintenance/Status": "StatusRequest"}


def _field(a, name, kind):
    if kind in SCHEMA:
        return _message(a, kind)
    if kind == "bool":
        return True
    special = {"peerURLs": a.pick(a.known.peer_urls), "ID": a.known.member, "targetID": a.known.member,
               "memberID": a.known.member, "revision": a.state.revision, "version": b"3.5", "key": b"/",
               "range_end": layout.end_of(b"/"), "action": a.pick([1, 2])}
    return special.get(name, a.pick([b"root", b"other"]) if kind in ("string", "bytes") else a.pick([1, 2]))


def _message(a, kind):
    return Message(kind, **{name: _field(a, name, type_) for name, (_, type_, _) in SCHEMA[kind].items()})


def administer(a):
    return [Request(method, _message(a, kind)) for method, kind in {**RESTRICTED, **PUBLIC}.items()]
