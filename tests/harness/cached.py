"""Members whose mounts cache in the kernel, with their API and their counters."""

import base64
import http.client
import json
import os
import re

from harness import calls, cluster, rig, tap
from harness.member import Member, free_url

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


def _serve_api(member):
    member.arguments += ["--loop-spin", "0"]
    member.api = Api(member.serve_clients().port)
    return member


def single(base, options=EAGER, **more):
    """One member with two mounts."""
    rig.need_root("leases for the kernel")
    return _serve_api(Member(base, mount_options="timeout=60s," + options, arguments=["--listen-peer-urls", free_url()], **more))


def three(base, options=EAGER):
    """Three members with one mount each."""
    rig.need_root("leases for the kernel")
    group = cluster.Cluster(base, options=dict.fromkeys((1, 2, 3), "timeout=60s," + options), arguments=["--read-leases"])
    for member in group.members:
        _serve_api(member)
    return group
