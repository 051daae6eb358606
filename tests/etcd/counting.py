"""Counts of long ranges, at old revisions and while keys are created and deleted."""

from harness import tap
from schema import pb
from steps import KV, MAINTENANCE

KEYS = 20000  # one slice of keelfs counts at most 16,384


def new_key(random):
    n = random.getrandbits(40)
    return random.choice([b"flat/%d" % n, b"/registry/pods/%d/%x" % (n % 50, n), b"b" + n.to_bytes(6, "big")])


def write(puts, deletes=()):
    return pb.TxnRequest(success=[pb.RequestOp(request_put=pb.PutRequest(key=k, value=b"v")) for k in puts]
                         + [pb.RequestOp(request_delete_range=pb.DeleteRangeRequest(key=k)) for k in deletes])


def count_request(random, keys, revision=0):
    key, end = random.choice([(b"\0", b"\0"), (b"\0", b"\0"), (b"flat/", b"flat0"), (b"/registry/", b"/registry0"),
                              sorted(random.sample(keys, 2))])
    limit = random.choice([0, 0, 1, 20])
    return pb.RangeRequest(key=key, range_end=end, limit=limit, count_only=limit == 0, revision=revision)


def compare_counts(run, rounds):
    random = run.world.random
    reference, tested = run.clients
    keys = [new_key(random) for _ in range(KEYS)]
    for at in range(0, KEYS, 125):
        run.both(KV + "Txn", write(keys[at:at + 125]))
    for number in range(rounds):
        racing = []
        for _ in range(3):
            some = random.sample(keys, 60)
            keys += [new_key(random) for _ in range(10)]
            request = count_request(random, keys)
            racing.append((request, tested.start(KV + "Range", request)))
            newest = run.both(KV + "Txn", write(some[:30] + keys[-10:], some[30:])).header.revision
        if number % 4 == 0:  # this flushes the memtable
            flushed = tested.call(MAINTENANCE + "Defragment", pb.DefragmentRequest())
            tap.expect(isinstance(flushed, pb.DefragmentResponse), str(flushed))
        for request, pending in racing:
            got = pending.result()
            request.revision = got.header.revision
            expected = reference.call(KV + "Range", request)
            expected.header.revision = request.revision
            run.judge.compare(KV + "Range", request, expected, got)
        for distance in (3, 20, 150):
            run.both(KV + "Range", count_request(random, keys, newest - random.randint(1, distance)))
