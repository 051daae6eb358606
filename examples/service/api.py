#!/usr/bin/python3
"""Service registration and discovery through the API.

    api.py register NAME ADDRESS   until it is ended: then NAME goes
    api.py watch                   who is there, and who comes and goes
"""
import os
import sys
import time

import etcd3
import grpc

PREFIX = "/services/"
host, port = os.environ.get("ENDPOINT", "127.0.0.1:2379").split(":")
client = etcd3.client(host=host, port=int(port), timeout=5)
known = {}


def register(name, address, ttl=int(os.environ.get("TTL", "10"))):
    lease = client.lease(ttl)
    client.put(PREFIX + name, address, lease)
    while lease.refresh()[0].TTL > 0:  # the key goes when these renewals stop
        time.sleep(ttl / 3)


def show(key, value):
    if value != known.get(key):
        print(*(("down", key.decode()) if value is None else ("up", key.decode(), value.decode())), flush=True)
    known[key] = value


def watch():
    everybody = client.get_prefix_response(PREFIX)
    found = {kv.key: kv.value for kv in everybody.kvs}
    for key in sorted({*known, *found}):
        show(key, found.get(key))
    # From the revision after the one that was read: nothing is missed between.
    events, _ = client.watch_prefix(PREFIX, start_revision=everybody.header.revision + 1)
    for event in events:
        show(event.key, None if isinstance(event, etcd3.events.DeleteEvent) else event.value)


def repeat(job, *arguments):
    """Starts the job again after an outage, or after its lease has expired."""
    while True:
        try:
            job(*arguments)
        except (etcd3.Etcd3Exception, grpc.RpcError) as error:
            print("retrying:", type(error).__name__, file=sys.stderr)
        time.sleep(1)


if len(sys.argv) == 4 and sys.argv[1] == "register":
    repeat(register, *sys.argv[2:])
elif sys.argv[1:] == ["watch"]:
    repeat(watch)
else:
    sys.exit(__doc__)
