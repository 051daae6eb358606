"""Protobuf messages, by the field names of lib/proto."""

import os
import re

from harness import ROOT

# The fields that only lib/proto/extension.h and api/services/cluster.c describe.
EXTENSIONS = """
message RangeRequest { bool group_itself = 1002; int64 value_base = 1004;
  uint64 group_from = 1005; int64 time_ns = 1006; bytes scope = 1007; bytes scope_end = 1008; }
message PutRequest { bool keep_lease = 1003; }
message RequestOp { Move move = 1001; }
message Move { bytes source = 1; bytes target = 2; bool prefix = 3; bool keep_target = 4; bool exchange = 5;
  bool whole = 6; uint32 along = 7; bytes link_source = 8; }
message TxnRequest { int64 behind = 1004; uint64 behind_size = 1005; uint64 holder = 1080; bytes ranges = 1090; }
message LeaseGrantRequest { bool for_locks = 1001; }
message MemberChangeRequest { repeated Change changes = 1; }
message Change { uint32 op = 1; uint64 ID = 2; repeated string peerURLs = 3; bool isLearner = 4; }
"""


def _read_schema():
    text = EXTENSIONS
    for name in ("kv", "auth", "rpc", "lock", "election"):
        with open(os.path.join(ROOT, "lib", "proto", name + ".proto")) as f:
            text += re.sub(r"//.*", "", f.read())
    schema = {}
    for part in re.split(r"\bmessage ", text)[1:]:
        fields = schema.setdefault(re.match(r"\w+", part)[0], {})
        for repeated, kind, name, number in re.findall(r"(repeated )?(?:\w+\.)?(\w+) +(\w+) = (\d+);", part):
            fields[name] = (int(number), kind, bool(repeated))
    return schema


SCHEMA = _read_schema()  # message -> field -> (number, type, whether it is repeated)


def varint(number):
    number &= (1 << 64) - 1
    out = bytearray()
    while number > 127:
        out.append(number & 127 | 128)
        number >>= 7
    return bytes(out) + bytes([number])


def read_varint(data, at):
    number = shift = 0
    while True:
        byte = data[at]
        number |= (byte & 127) << shift
        at, shift = at + 1, shift + 7
        if byte < 128:
            return number, at


class Message:
    """A message to send. A field that is None or False is left out."""

    def __init__(self, kind, **fields):
        self.kind = kind
        self.fields = {name: value for name, value in fields.items() if value is not None and value is not False}

    def get(self, name, default=None):
        return self.fields.get(name, default)

    def _values(self):
        return [(name, one) for name, value in self.fields.items() for one in (value if isinstance(value, list) else [value])]

    def encode(self):
        out = []
        for name, value in self._values():
            tag = SCHEMA[self.kind][name][0] << 3
            if isinstance(value, int):
                out += [varint(tag), varint(value)]
            else:
                data = value.encode() if isinstance(value, Message) else value
                out += [varint(tag | 2), varint(len(data)), data]
        return b"".join(out)

    def walk(self):
        """This message and all messages inside it."""
        yield self
        for _, value in self._values():
            if isinstance(value, Message):
                yield from value.walk()

    def __repr__(self):
        def show(value):
            is_long = isinstance(value, bytes) and len(value) > 200
            return "%r...(%d bytes)...%r" % (value[:60], len(value), value[-30:]) if is_long else repr(value)
        return "%s(%s)" % (self.kind, ", ".join("%s=%s" % (name, show(value)) for name, value in self.fields.items()))


def _fields(data):
    at = 0
    while at < len(data):
        tag, at = read_varint(data, at)
        value, at = read_varint(data, at)
        if tag & 7 == 2 and at + value <= len(data):
            value, at = data[at:at + value], at + value
        elif tag & 7 != 0 or tag < 8:
            raise IndexError("not a field")
        yield tag >> 3, value


def decode(kind, data):
    """A dictionary with every field of the message. Messages inside it stay encoded."""
    fields = SCHEMA[kind]
    names = {number: name for name, (number, _, _) in fields.items()}
    out = {name: [] if repeated else b"" if type_ in ("bytes", "string") else 0 for name, (_, type_, repeated) in fields.items()}
    for number, value in _fields(data):
        name = names.get(number)
        if name and fields[name][2]:
            out[name].append(value)
        elif name:
            out[name] = value
    return out


def strings(data):
    """Every string at any depth of a message of any type, even in fields that SCHEMA lacks."""
    try:
        found = [value for _, value in _fields(data) if isinstance(value, bytes)]
    except IndexError:
        return []
    return found + [inner for value in found for inner in strings(value)]
