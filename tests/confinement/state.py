"""The whole store, as root reads it through the API."""

import collections
import functools

import layout
from messages import decode

Item = collections.namedtuple("Item", "value create_revision mod_revision version lease number extra")


@functools.lru_cache(maxsize=1024)
def _item(kv, extra):
    kv, extra = decode("KeyValue", kv), decode("Extra", extra)
    return kv["key"], Item(kv["value"], kv["create_revision"], kv["mod_revision"], kv["version"], kv["lease"],
                           layout.inode_number(extra["ino"], extra["attrs"]), extra)


class State:
    def __init__(self, root):
        response = root.ask("KV/Range", "RangeRequest", key=b"\0", range_end=b"\0", extended=True)
        self.revision = decode("ResponseHeader", response["header"])["revision"]
        self.items = dict(map(_item, response["kvs"], response["extras"]))
        self.inside = {key: item for key, item in self.items.items() if key.startswith(layout.PREFIX)}
        self.locks = {key: item for key, item in self.items.items() if key.startswith(layout.LOCKS)}
        self.outside = {key: item for key, item in self.items.items() if key not in self.inside and key not in self.locks}
        self.leases = {decode("LeaseStatus", lease)["ID"]
                       for lease in root.ask("Lease/LeaseLeases", "LeaseLeasesRequest")["leases"]}
        # The files that the confined user could never read, by inode number.
        self.foreign = {item.number: key for key, item in self.outside.items() if key != layout.SPOOL + b"SECRET-out"}
