"""A user of the API who is confined to the prefix."""

import collections

import admin_requests
import key_requests as keys
import lock_requests as locks
import permissions
import rpc
from messages import SCHEMA, decode

READING = {keys.read: 3, keys.scan: 1, keys.read_as_mount: 4, keys.watch: 3, locks.read_locks: 1, locks.use_lease: 4,
           locks.lock_file: 8}
WRITING = {keys.put: 4, keys.append: 1, keys.delete: 1, keys.transact: 6, keys.move: 10, locks.contend: 2,
           keys.rename: 10}


class ApiUser:
    def __init__(self, deployment, name):
        self.may_write = name == b"writer"
        self.clients = [rpc.Client(endpoint).log_in(name) for endpoint in deployment.endpoints]
        self.weights = {**READING, **{make: weight if self.may_write else 1 + weight // 4 for make, weight in WRITING.items()}}

    def generate(self, a, step):
        self.client = a.pick(self.clients)
        make = admin_requests.administer if step == 0 else a.random.choices(list(self.weights), self.weights.values())[0]
        return make(a)

    def send(self, request):
        return self.client.send(request)

    def drain(self):
        return [response for client in self.clients for response in client.drain()]

    def wrongly_accepted(self, request, reply, known):
        if request.method == "Lease/LeaseKeepAlive" and request.message.get("ID") in known.leases:
            if any(decode("LeaseKeepAliveResponse", data)["TTL"] > 0 for data in reply.data):
                return "it renews a neighbour's lease"
        return request.method not in rpc.STREAMS and permissions.reason_to_refuse(request, self.may_write)

    def close(self):
        for client in self.clients:
            client.close()


class Coverage:
    """What the generator has exercised. A field that is added to lib/proto must be added to the generator."""

    def __init__(self):
        self.sent = collections.defaultdict(set)
        self.accepted = collections.Counter()

    def add(self, request, reply):
        self.accepted[request.method] += reply.accepted
        for message in request.message.walk() if hasattr(request.message, "walk") else ():
            self.sent[message.kind].update(message.fields)

    def unsent_fields(self):
        return ["%s.%s" % (kind, name) for kind, names in self.sent.items() for name in SCHEMA[kind] if name not in names]
