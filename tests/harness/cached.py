"""Members whose mounts cache in the kernel, with their API and their counters."""

import base64
import http.client
import json
import os
import re

from harness import calls, cluster, rig, tap
from harness.ports import free_ports

EAGER = "kernel_cache_quiet=0"


def figures(root):
    """The mount's own metrics, without the prefix keelfs_mount_."""
    rows = re.findall(r'^keelfs_mount_(\w+)\{mount="(.*)"\} (\d+)$', calls.read(root + "/.keelfs/metrics").decode(), re.M)
    return {name: int(value) for name, mount, value in rows if mount == root}


def requests_of(root, call, times=200):
    """Returns the FUSE requests per call, rounded because reading the counter causes a few too."""
    before = figures(root)["requests_total"]
    for _ in range(times):
        call()
    return round((figures(root)["requests_total"] - before) / times)


def warm(root, path):
    """Waits until a stat of the path sends no FUSE request."""
    tap.wait_until(lambda: requests_of(root, lambda: os.lstat(path)) == 0, 60, "a cached stat of " + path)


class Api:
    """A member's JSON gateway. Keys are paths below the mount."""

    def __init__(self, port):
        self.port = port

    def call(self, route, **body):
        link = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60 * tap.SLOW)
        try:
            link.request("POST", "/v3/" + route, json.dumps(
                {k: base64.b64encode(v).decode() if isinstance(v, bytes) else v for k, v in body.items()}))
            response = link.getresponse()
            text = response.read()
        finally:
            link.close()
        tap.expect(response.status == 200, "the API refused %s: %r" % (route, text))
        return json.loads(text)

    def put(self, path, value, **more):
        self.call("kv/put", key=b"/" + path.encode(), value=value, **more)

    def delete(self, path, end=None):
        self.call("kv/deleterange", key=b"/" + path.encode(), range_end=b"/" + end.encode() if end else b"")


def _client_flags(port):
    url = "http://127.0.0.1:%d" % port
    return ["--listen-client-urls", url, "--advertise-client-urls", url, "--loop-spin", "0"]


class Single(rig.Node):
    """One member with two mounts."""

    def __init__(self, base, options=EAGER, **more):
        rig.need_root("leases for the kernel")
        peer, client = free_ports(2)
        super().__init__(base=base, mount_options="timeout=60s," + options, **more,
                         arguments=["--listen-peer-urls", "http://127.0.0.1:%d" % peer, *_client_flags(client)])
        self.api = Api(client)

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, kind, *_):
        if kind is not None:
            tap.note(self.output()[-2000:])
        self.close()


def three(base, options=EAGER):
    """Three members with one mount each."""
    rig.need_root("leases for the kernel")
    group = cluster.Cluster(base, options=dict.fromkeys((1, 2, 3), "timeout=60s," + options), arguments=["--read-leases"])
    for member, port in zip(group.members, free_ports(3)):
        member.arguments += _client_flags(port)
        member.api = Api(port)
    return group
