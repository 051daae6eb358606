"""Users of one or two servers: their logins, and calls made in their name."""

from __future__ import annotations

import random
from typing import Any

import compare
import rpc
import shapes
import world as worlds
from schema import pb

AUTH = "etcdserverpb.Auth/"
NOBODY, WRONG = "(nobody)", "(wrong token)"
CHEAP = ["--bcrypt-cost", "4"]


class Side:
    """One server, and the tokens that it issued."""

    def __init__(self, address: str) -> None:
        self.client = rpc.Client(address)
        self.tokens: dict[str, str] = {}
        self.enabled = False

    def metadata(self, who: str) -> list[tuple[str, str]] | None:
        if who == NOBODY or not self.enabled:  # etcd 3.4 still requires valid tokens (D38)
            return None
        return [("token", self.tokens.get(who, "no such token.1"))]

    def call(self, method: str, request: Any, who: str = NOBODY) -> Any:
        answer = self.client.call(method, request, metadata=self.metadata(who))
        if method in (AUTH + "AuthEnable", AUTH + "AuthDisable") and not isinstance(answer, rpc.Error):
            self.enabled = method.endswith("Enable")
        return answer

    def login(self, name: str, password: str) -> Any:
        answer = self.client.call(AUTH + "Authenticate", pb.AuthenticateRequest(name=name, password=password))
        if not isinstance(answer, rpc.Error):
            self.tokens[name] = answer.token
        return answer

    def must(self, method: str, request: Any, who: str = NOBODY) -> Any:
        answer = self.call(method, request, who)
        if isinstance(answer, rpc.Error):
            raise RuntimeError("%s %s: %s" % (method, request, answer))
        return answer

    def begin(self, roles: dict[str, list[tuple[int, bytes, bytes]]]) -> None:
        """Creates root, and for each role a user of the same name, and logs them all in."""
        users = {"root": "root", **{name: name for name in roles}}
        for name in users:
            self.must(AUTH + "RoleAdd", pb.AuthRoleAddRequest(name=name))
            self.must(AUTH + "UserAdd", pb.AuthUserAddRequest(name=name, password=name))
            self.must(AUTH + "UserGrantRole", pb.AuthUserGrantRoleRequest(user=name, role=name))
        for name, permissions in roles.items():
            for kind, key, end in permissions:
                self.must(AUTH + "RoleGrantPermission", pb.AuthRoleGrantPermissionRequest(
                    name=name, perm=pb.Permission(permType=kind, key=key, range_end=end)))
        self.must(AUTH + "AuthEnable", pb.AuthEnableRequest())
        for name in users:
            self.login(name, name)


class Both:
    """Sends the same requests to stock etcd and to keelfs, and compares the responses."""

    def __init__(self, left: str, right: str, seed: int) -> None:
        self.sides = (Side(left), Side(right))
        self.world = worlds.World(random.Random(seed))
        self.judge = compare.Judge(self.world)
        self.sent = 0
        for side in self.sides:
            side.client.wait_serving()

    def call(self, method: str, request: Any, who: str = NOBODY) -> Any:
        left, right = (side.call(method, request, who) for side in self.sides)
        return self._compared(method, request, who, left, right)

    def login(self, name: str, password: str) -> Any:
        left, right = (side.login(name, password) for side in self.sides)
        request = pb.AuthenticateRequest(name=name, password=password)
        return self._compared(AUTH + "Authenticate", request, name, left, right)

    def _compared(self, method: str, request: Any, who: str, left: Any, right: Any) -> Any:
        self.sent += 1
        before = len(self.judge.mismatches)
        self.judge.compare(method, request, left, right)
        for i in range(before, len(self.judge.mismatches)):
            m = self.judge.mismatches[i]
            self.judge.mismatches[i] = m._replace(method="%s as %s" % (m.method, who))
        self.world.saw(method.rsplit("/", 1)[1], request, left)
        return left

    def close(self) -> None:
        for side in self.sides:
            side.client.close()


# --- random requests ---

NAMES = ["root", "ann", "bob", "cy", ""]
ROLES = ["root", "r1", "r2", "r3", ""]
PASSWORDS = ["one", "two", "пароль", "x" * 72]


def valid_span(world: worlds.World) -> tuple[bytes, bytes]:
    """Returns a range that is not empty (D33), with one range for each start key (D36)."""
    key = shapes.key(world, empty=0)
    ends = [b"", shapes.prefix_end(key), b"\0", max(shapes.KEYS), b""]
    end = ends[sum(key) % len(ends)]
    return (key, end) if not end or end == b"\0" or key < end else (key, b"")


def change(world: worlds.World) -> tuple[str, Any]:
    pick = world.random.choice
    user, role = pick(NAMES), pick(ROLES)
    key, end = valid_span(world)
    return pick([
        ("UserAdd", pb.AuthUserAddRequest(name=user, password=pick(PASSWORDS),
                                          options=pb.UserAddOptions(no_password=shapes.chance(world, 10)))),
        ("UserDelete", pb.AuthUserDeleteRequest(name=user)),
        ("UserChangePassword", pb.AuthUserChangePasswordRequest(name=user, password=pick(PASSWORDS))),
        ("UserGrantRole", pb.AuthUserGrantRoleRequest(user=user, role=role)),
        ("UserGrantRole", pb.AuthUserGrantRoleRequest(user=user, role=role)),
        ("UserRevokeRole", pb.AuthUserRevokeRoleRequest(name=user, role=role)),
        ("RoleAdd", pb.AuthRoleAddRequest(name=role)),
        ("RoleAdd", pb.AuthRoleAddRequest(name=role)),
        ("RoleDelete", pb.AuthRoleDeleteRequest(role=role)),
        ("RoleGrantPermission", pb.AuthRoleGrantPermissionRequest(name=role, perm=pb.Permission(
            permType=world.random.randrange(3), key=key, range_end=end))),
        ("RoleGrantPermission", pb.AuthRoleGrantPermissionRequest(name=role, perm=pb.Permission(
            permType=world.random.randrange(3), key=key, range_end=end))),
        ("RoleRevokePermission", pb.AuthRoleRevokePermissionRequest(role=role, key=key, range_end=end)),
    ])


def question(world: worlds.World) -> tuple[str, Any]:
    pick = world.random.choice
    return pick([("UserList", pb.AuthUserListRequest()), ("RoleList", pb.AuthRoleListRequest()),
                 ("UserGet", pb.AuthUserGetRequest(name=pick(NAMES))),
                 ("RoleGet", pb.AuthRoleGetRequest(role=pick(ROLES[1:])))])


def without_holes(request: Any) -> Any:
    """Returns the transaction without the parts that etcd 3.4 fails to check (D34)."""
    for branch in (request.success, request.failure):
        kept = [op for op in branch if op.WhichOneof("request") not in (None, "request_txn")]
        for op in kept:
            if op.HasField("request_put"):
                op.request_put.prev_kv = False
                op.request_put.lease = 0
        kept = [pb.RequestOp.FromString(op.SerializeToString()) for op in kept]
        del branch[:]
        branch.extend(kept)
    return request


def with_keys(request: Any) -> Any:
    """Returns the request without empty ranges, whose permission check is unpredictable (D39)."""
    for field, value in request.ListFields():
        if field.type == field.TYPE_MESSAGE:
            for inner in value if field.label == field.LABEL_REPEATED else [value]:
                with_keys(inner)
        elif field.name == "range_end" and value != b"\0" and value <= request.key:
            request.range_end = b""
    return request


def keys(world: worlds.World) -> tuple[str, Any]:
    method, request = some_keys(world)
    return method, with_keys(request)


def some_keys(world: worlds.World) -> tuple[str, Any]:
    kind = world.random.randrange(10)
    if kind < 4:
        return "etcdserverpb.KV/Range", shapes.range_request(world)
    if kind < 7:
        return "etcdserverpb.KV/Put", shapes.put_request(world)
    if kind < 8:
        return "etcdserverpb.KV/DeleteRange", shapes.delete_request(world)
    return "etcdserverpb.KV/Txn", without_holes(shapes.txn_request(world))
