"""The members, their mounts, a remote mount, the users and the initial keys."""

import os
import signal

import floods
import layout
from harness import calls, cluster, remote, rig, tap
from messages import Message
from rpc import Client

OPTIONS = "allow_other,timeout=600s"
READ, READWRITE = 0, 2
USERS = {b"reader": (READ, layout.PREFIX), b"writer": (READWRITE, layout.PREFIX), b"SECRET-user": (READWRITE, b"/teams/b/"),
         **{b"reader of " + name.encode(): (READ, layout.PREFIX) for name in floods.FLOODS}}
LEASE, LEASE_TTL = 0x5ec, 36000  # of layout.LEASED


class Deployment:
    def __init__(self, base, size):
        self.members = cluster.members_of(base, size, ["--bcrypt-cost", "4", "--auth-token-ttl", "36000"], ["m"],
                                          mount_options=OPTIONS)
        self.endpoints = [member.endpoint for member in self.members]
        self.peer_urls = [member.peer_url.encode() for member in self.members]
        self.remote = remote.Remote(base, self.endpoints[-1], "remote", OPTIONS, ["--user", "root:root"])
        self.processes = [*self.members, self.remote]
        self.mounts = [os.fsencode(process.root) for process in self.processes]
        self.roots = []  # a client of each member, logged in as root

    def start(self):
        cluster.start_together(self.members)
        self.roots = [Client(endpoint) for endpoint in self.endpoints]
        self.root = self.roots[0]
        self._add_users()
        for client in self.roots:
            tap.wait_until(lambda: self._is_logged_in(client), 20, "a login at every member")
        self._add_keys()
        self.remote.start()

    @staticmethod
    def _is_logged_in(client):
        try:
            return client.log_in(b"root")
        except tap.Failure:  # the member has not yet applied AuthEnable
            return False

    def _add_users(self):
        def ask(method, **fields):
            self.root.ask("Auth/" + method, "Auth%sRequest" % method, **fields)
        for name in (b"root", *USERS):
            ask("UserAdd", name=name, password=name)
            ask("RoleAdd", name=name)
            ask("UserGrantRole", user=name, role=name)
        for name, (access, prefix) in USERS.items():
            ask("RoleGrantPermission", name=name,
                perm=Message("Permission", permType=access, key=prefix, range_end=layout.end_of(prefix)))
        self.root.ask("Auth/AuthEnable", "AuthEnableRequest")

    def _add_keys(self):
        """/db/ becomes private only after its files were written, so its history was once readable."""
        mount = self.mounts[0]
        self.root.ask("Lease/LeaseGrant", "LeaseGrantRequest", ID=LEASE, TTL=LEASE_TTL)
        os.makedirs(mount + b"/teams")
        for directory in (b"/teams/b", b"/teams/ab", layout.SPOOL):
            os.mkdir(mount + directory, 0o700)
        for key in layout.API_FILES:
            self.put(key, b"SECRET value of " + key, lease=LEASE if key == layout.LEASED else None)
        os.chmod(mount + b"/db", 0o700)
        for key in layout.MOUNT_FILES:
            os.makedirs(os.path.dirname(mount + key), exist_ok=True)
            os.close(os.open(mount + key, os.O_CREAT | os.O_EXCL, 0o600))
            calls.put(mount + key, b"SECRET value of " + key)
            os.setxattr(mount + key, "user.note", b"SECRET attribute of " + key)
        for number in range(2 * len(self.mounts)):
            self.put(layout.JOURNAL + b"%d" % number, b"")
        self.restock({})

    def put(self, key, value, **more):
        self.root.ask("KV/Put", "PutRequest", key=key, value=value, **more)

    def transact(self, operations):
        self.root.ask("KV/Txn", "TxnRequest", success=operations)

    def restock(self, inside):
        """Restores the initial keys of the prefix, which now holds `inside`."""
        for key in inside:
            if key not in layout.INSIDE:
                self.root.ask("KV/DeleteRange", "DeleteRangeRequest", key=key)
        self.transact([Message("RequestOp", request_put=Message(
            "PutRequest", key=key, value=b"" if key.endswith(b"/") else b"own\n", set_attrs=True,
            attrs=layout.attributes({2: 0o777 if key.endswith(b"/") else 0o666}))) for key in layout.INSIDE])

    def use_spool(self):
        """Creates a file with a new inode number, and moves a file into the prefix and out again."""
        self.root.ask("KV/DeleteRange", "DeleteRangeRequest", key=layout.FRESH)
        self.put(layout.FRESH, b"SECRET value of a new file")
        names = [layout.SPOOL + b"SECRET-in", layout.PREFIX + b"visitor", layout.SPOOL + b"SECRET-out"]
        self.put(names[0], b"visitor\n")
        for source, target in zip(names, names[1:]):
            self.transact([Message("RequestOp", move=Message("Move", source=source, target=target))])

    def deaths(self):
        return "".join("%s ended with status %d:\n%s\n" % (p.log, p.process.poll(), p.output()[-1500:])
                       for p in self.processes if p.process and not p.alive())

    def kill(self):
        """Makes every call that waits for a member or a mount fail."""
        for process in self.processes:
            if process.alive():
                process.process.send_signal(signal.SIGKILL)
            rig.abort_connection(process.root)

    def close(self):
        for client in self.roots:
            client.close()
        for process in self.processes:
            process.close()
