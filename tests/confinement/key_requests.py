"""Requests of the KV, Mount and Watch services. Each public function takes Arguments and returns a list of requests."""

import layout
from messages import Message
from rpc import Request


def _flags(a, probability, names):
    return {name: a.chance(probability) for name in names.split()}


def _range(a, **fields):
    bounds = {name + "_revision": a.maybe(0.1, a.revision()) for name in ("min_mod", "max_mod", "min_create", "max_create")}
    return Message("RangeRequest", **{
        **a.keys(), **bounds, **_flags(a, 0.2, "serializable keys_only count_only count_bounded group_itself"),
        **_flags(a, 0.6, "extended authors"), "limit": a.maybe(0.3, a.pick([1, 3, 4096])),
        "revision": a.maybe(0.3, a.revision()), "sort_order": a.maybe(0.2, a.pick([1, 2])),
        "sort_target": a.maybe(0.2, a.pick([1, 2, 3, 4])), "value_max": a.maybe(0.2, a.pick([1, 65536])),
        "value_offset": a.maybe(0.1, a.pick([1, 65536])), **fields})


def _put(a):
    keeps_value, has_attributes, value = a.chance(0.1), a.chance(0.5), a.value()
    lease = a.maybe(0.25, a.lease())
    return Message("PutRequest", key=a.key(), value=None if keeps_value else value, ignore_value=keeps_value, lease=lease,
                   ignore_lease=not lease and a.chance(0.1), keep_lease=a.chance(0.2), prev_kv=a.chance(0.3),
                   set_attrs=has_attributes, attrs=a.attributes(value) if has_attributes else None)


def _delete(a):
    return Message("DeleteRangeRequest", **a.keys(), prev_kv=a.chance(0.4))


def _suffix_sizes(key):
    return [len(key) - at for at in range(len(key)) if key[at:at + 1] == b"/"]


def _move(a):
    flags = _flags(a, 0.1, "prefix keep_target exchange whole")
    if a.chance(0.2):
        return Message("Move", link_source=a.key(), target=a.pick([a.key(), a.new_key()]), **flags)
    if a.chance(0.25):
        return Message("Move", source=a.directory(), target=a.pick([a.directory(), a.new_key() + b"/"]),
                       **{**flags, "prefix": True, "whole": a.chance(0.5)})
    if a.chance(0.35):
        source = a.key()
        return Message("Move", source=source, target=a.key(), **_flags(a, 0.3, "keep_target exchange"),
                       along=a.maybe(0.3, a.pick([1, 1000, *_suffix_sizes(source)])))
    return _move_with_directory(a)


def _move_with_directory(a):
    """Both keys end with the same path, which is how a mount moves or exchanges directories without marker keys."""
    exchange = a.chance(0.6)
    ends = [(key, size) for key in a.state.inside for size in _suffix_sizes(key)]
    pairs = [(key, other, size) for key, size in ends for other in a.state.inside if other != key and other.endswith(key[-size:])]
    if a.chance(0.4):  # one of the directories is the prefix or is above it
        pairs = [(key, other, size) for key, other, size in pairs if min(len(key), len(other)) - size < len(layout.PREFIX)]
    if exchange and pairs:
        along = a.pick(sorted({size for _, _, size in pairs}))
        source, target, _ = a.pick([pair for pair in pairs if pair[2] == along])
    else:
        source = a.own_file()
        along = a.pick(_suffix_sizes(source)[-3:])
        target = a.directory()[:-1] + source[-along:]
    return Message("Move", source=source, target=target, along=along, exchange=exchange)


def _compare(a):
    target, name, value = a.pick([(0, "version", 1), (1, "create_revision", a.revision()), (2, "mod_revision", a.revision()),
                                  (3, "value", b"S"), (4, "lease", a.lease())])
    return Message("Compare", result=a.random.randrange(4), target=target, **a.keys(), **{name: value})


def _operation(a, depth):
    name, make = a.pick([("request_range", _range), ("request_put", _put), ("request_put_attrs", _put),
                         ("request_delete_range", _delete), ("move", _move), ("move", _move),
                         ("request_txn", lambda a: _txn(a, depth + 1)) if depth < 3 else ("request_range", _range)])
    return Message("RequestOp", **{name: make(a)})


def _txn(a, depth=0):
    return Message("TxnRequest", compare=[_compare(a) for _ in range(a.pick([0, 0, 1, 2]))],
                   success=[_operation(a, depth) for _ in range(a.pick([0, 1, 1, 2, 3]))],
                   failure=[_operation(a, depth) for _ in range(a.pick([0, 0, 1]))])


def txn_request(a, message):
    return Request(a.pick(["KV/Txn", "KV/Txn", "Mount/Txn"]), message)


def read(a):
    return [Request(a.pick(["KV/Range", "KV/Range", "KV/RangeStream"]), _range(a))]


def scan(a):
    return [Request("KV/Range", Message("RangeRequest", **a.keys(), scan=True, limit=a.maybe(0.5, 2),
                                        key_contains=a.maybe(0.7, a.pick([b"f", b"sec", b"/"]))))]


def read_as_mount(a):
    keys = a.keys()
    page = {**keys, "keys_only": True, "limit": a.pick([1, 100])}
    return [Request("Mount/Range", _range(a, **a.pick([
        {**page, "group_from": 1 + a.pick([0, *(len(keys["key"]) + 1 - n for n in _suffix_sizes(keys["key"]))])}, page,
        {"range_end": None, "value_offset": a.pick([0, 1, 65536]), "value_base": a.maybe(0.5, a.revision())},
        {"range_end": None, "time_ns": a.time_ns()}])))]


def put(a):
    return [Request("KV/Put", _put(a))]


def append(a):
    """A put that continues an earlier value, or a patch that keeps its first byte."""
    key = a.key()
    base = a.state.items.get(key if a.chance(0.6) else a.pick(layout.API_FILES))
    operation = Message("RequestOp", request_put=Message("PutRequest", key=key, value=a.value()))
    revision = base.mod_revision if base else a.revision()
    kept = a.pick([{"behind": revision, "behind_size": len(base.value) if base else 1},
                   {"behind": -revision, "behind_size": 1, "ranges": b"\0\0\1"}])
    unchanged = [Message("Compare", target=2, key=key, mod_revision=revision)]
    return [Request("Mount/Txn", Message("TxnRequest", compare=a.maybe(0.7, unchanged), success=[operation],
                                         holder=a.maybe(0.5, 7), **kept))]


def delete(a):
    return [Request("KV/DeleteRange", _delete(a))]


def transact(a):
    return [txn_request(a, _txn(a))]


def move(a):
    message = Message("TxnRequest", success=[Message("RequestOp", move=_move(a)) for _ in range(a.pick([1, 1, 1, 2, 3]))])
    if a.chance(0.2):
        message = Message("TxnRequest", success=[Message("RequestOp", request_txn=message)])
    return [txn_request(a, message)]


def rename(a):
    """Moves that the store has no reason to refuse, unless they overlap."""
    def operation(number):
        source, new = a.own_file(), layout.PREFIX + b"%s%d/" % (a.pick([b"n", b"x/n", b"b/n/n"]), number)
        directory = source[:source.rindex(b"/") + 1]
        return Message("RequestOp", move=Message("Move", **a.pick([
            {"source": source, "target": a.new_key(), "keep_target": a.chance(0.5)},
            {"link_source": source, "target": a.new_key()},
            {"source": a.own_key(), "target": a.own_key(), "exchange": a.chance(0.7)},
            {"source": directory, "target": new, "prefix": True, "whole": a.chance(0.5)},
            {"source": source, "target": new + source[len(directory):], "along": len(source) - len(directory) + 1}])))
    return [txn_request(a, Message("TxnRequest", success=[operation(n) for n in range(a.pick([1, 1, 2, 3]))]))]


def watch(a):
    keys = a.keys() if a.chance(0.6) else {"key": layout.PREFIX, "range_end": layout.PREFIX_END}
    number = a.maybe(0.3, 7)
    create = Message("WatchCreateRequest", **keys, start_revision=a.pick([None, 1, 1, a.revision()]), watch_id=number,
                     filters=a.maybe(0.2, [a.pick([0, 1])]), since_ns=a.maybe(0.2, a.time_ns()), last=a.maybe(0.2, 2),
                     **_flags(a, 0.3, "progress_notify fragment no_values no_large_values splits"),
                     **_flags(a, 0.6, "prev_kv extended authors feed with_locks"))
    later = [a.maybe(0.5, {"progress_request": Message("WatchProgressRequest")}),
             a.maybe(0.2, {"cancel_request": Message("WatchCancelRequest", watch_id=number or 0)})]
    return [Request("Watch/Watch", Message("WatchRequest", **one)) for one in [{"create_request": create}, *later] if one]
