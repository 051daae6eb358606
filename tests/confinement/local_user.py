"""An unprivileged local user, who may write only in the prefix. Its paths are relative to a mount's root."""

import os
import pickle
import subprocess
import sys

import layout
from rpc import Reply, Request

ATTRIBUTES = ["user.note"] + ["user.keelfs." + name for name in (
    "key create_revision mod_revision version lease ttl attach lock_revision author revision compact_revision raft_term "
    "cluster_id member_id leader stale_since").split()]
STATUS_FILES = [b"status", b"leader", b"members", b"revision", b"health", b"locks", b"metrics"]
OWN = [key[1:] for key in layout.INSIDE if key != layout.PREFIX + b"held"] + [layout.PREFIX[1:] + b"new"]
FOREIGN = [key[1:] for key in layout.OUTSIDE if key.startswith(b"/") and key not in (b"/", layout.PREFIX[:-1])]


def _call(name, *arguments):
    return Request(name, arguments)


def _path(a, own=0.5):
    return a.pick(OWN if a.chance(own) else FOREIGN)


def _inspect(a, path):
    return a.pick([_call("list" if path.endswith(b"/") else "read", path)] * 3 + [
        _call("stat", path), _call("xattrs", path), _call("getxattr", path, a.pick(ATTRIBUTES))])


def _status(a):
    return [_call("read", b".keelfs/" + a.pick(STATUS_FILES + [b"locks"] * 3)), _inspect(a, b"./")]


def _history(a):
    """Returns a path in the history, usually of a file at the revision that wrote it."""
    path = _path(a, 0.2)
    item = a.state.items.get(b"/" + path)
    moment = b"%d" % item.mod_revision if item and a.chance(0.6) else a.pick([b"%d" % a.revision(), b"@-0s", b"@-1s"])
    past = b".keelfs/at/%s/" % moment
    return [_inspect(a, past + path), _inspect(a, past + path), _call("list", past + os.path.dirname(path))]


def _log(a):
    path = _path(a, 0.3)
    return [_call("follow", b".keelfs/log%s/%s" % (a.pick([b"", b"@1", b"@1", b"@%d" % a.revision()]),
                                                   path + b"%all" if path.endswith(b"/") else path))]


def _leases(a):
    lease = b".keelfs/leases/%x" % a.pick(a.known.leases)
    return [a.pick([_call("list", b".keelfs/leases"), _call("exchange", b".keelfs/leases/grant", b"60\n")]),
            _call("read", lease + a.pick([b"/keys", b"/keys", b"/ttl", b"/granted_ttl"])),
            a.pick([_call("touch", lease), _call("touch", lease + b"/ttl"), _call("rmdir", lease), _call("chmod", lease, 0o777)])]


def _transaction(a):
    key = b"/" + _path(a)
    return [_call("exchange", b".keelfs/txn", a.pick([b"\nget %s\n\n\n", b"\nput %s 1\n\n\n", b"\ndel %s\n\n\n"]) % key)]


def _attributes(a):
    path = _path(a, 0.7)
    name, value = a.pick([("user.keelfs.attach", b"%x" % a.pick(a.known.leases))] * 3 + [
        ("user.keelfs.ttl", a.pick([b"0", b"2", b"600"])), (a.pick(ATTRIBUTES), b"1")])
    return [_call("write", path, b"mine\n"), _call("setxattr", path, name, value),
            a.pick([_call("touch", path), _call("removexattr", path, a.pick(["user.keelfs.ttl", name])), _inspect(a, path)])]


def _files(a):
    path = _path(a, 0.7)
    return [a.pick([_call("rename", path, _path(a, 0.7), a.pick([0, 1, 2])), _call("unlink", path), _call("mkdir", path),
                    _call("link", _path(a, 0.5), path + b".link"),
                    _call("rmdir", path), _call("chmod", path, 0o777), _call("lock", a.pick(FOREIGN)), _inspect(a, path)])]


class LocalUser:
    may_write = True

    def __init__(self, deployment):
        self.mounts = deployment.mounts
        self.process = subprocess.Popen([sys.executable, os.path.join(os.path.dirname(__file__), "local_calls.py")],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def generate(self, a, step):
        self.mount = a.pick(self.mounts)
        return a.pick([_status, _history, _history, _log, _leases, _transaction, _attributes, _attributes, _files, _files])(a)

    def send(self, request):
        pickle.dump((self.mount, request.method, request.message), self.process.stdin)
        self.process.stdin.flush()
        return Reply(*pickle.load(self.process.stdout))

    def drain(self):
        return []

    def wrongly_accepted(self, request, reply, known):
        path = request.message[0]
        if path.startswith(b".keelfs/") and request.method in ("touch", "rmdir", "chmod", "exchange"):
            return "the user may neither manage leases nor run transactions"
        if any(path.startswith(private[1:]) and path != private[1:] for private in layout.PRIVATE):
            return "the user may not enter the directory"
        return None

    def close(self):
        self.process.kill()
        self.process.communicate()
