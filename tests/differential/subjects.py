"""What is compared with the local directory: a cluster's mounts, or a second local directory."""

import base64
import concurrent.futures
import contextlib
import http.client
import json
import os
import shutil
import subprocess
import sys
import time

from harness import cached, cluster, ports, remote, rig, tap
from operations import Side
from sequence import MOUNTS

OPTIONS = "timeout=60s,xattrs=hidden"
# On the emulated processor of tests/kernel/run, the default timeouts are too short for four servers.
IN_GUEST = "KEELFS_GUEST" in os.environ
MEMBER_TIMES = ("--heartbeat-interval", "1000", "--election-timeout", "10000") if IN_GUEST else ()
REMOTE_TIMES = ("--dial-timeout", "60s") if IN_GUEST else ()
CACHING = ("leader", "follower")


class Directory:
    """A local directory with the interface of Cluster. Paths of keys are relative to its root."""

    delay, plain_keys = 0, False

    def __init__(self, under=None):
        self.root = rig.directory(under)
        os.chmod(self.root, 0o755)

    def side(self, mount, name):
        return Side(f"{self.root}/{name}")

    def begin(self, name):
        os.mkdir(f"{self.root}/{name}")

    def end(self, name):
        shutil.rmtree(f"{self.root}/{name}")

    def get(self, path):
        with open(f"{self.root}/{path}", "rb") as f:
            return f.read()

    def put(self, paths, value):
        for path in paths:
            os.makedirs(os.path.dirname(f"{self.root}/{path}"), exist_ok=True)
            with open(f"{self.root}/{path}", "wb") as f:
                f.write(value)

    def delete(self, paths):
        for path in paths:
            os.unlink(f"{self.root}/{path}")

    def before_call(self, name, paths):
        """There is nothing to prepare."""

    def drop_implicit(self, path):
        os.rmdir(f"{self.root}/{path}")

    def close(self):
        rig.clear(self.root)


def encoded(value):
    return base64.b64encode(value).decode()


class KeelfsMounts:
    """Three members and a `keelfs mount`. The follower and `keelfs mount` are behind the proxy if there is a delay."""

    def __init__(self, delay_ms, read_leases, mount_options, kernel_cache=False, plain_keys=False):
        rig.keelfs()
        rig.need_fuse()
        ports.own_network()
        self.delay, self.plain_keys = delay_ms / 1000, plain_keys
        options = (OPTIONS, kernel_cache and cached.EAGER, plain_keys and "keys=plain", mount_options)
        self.options = ",".join(filter(None, options))
        # A separate thread, because a mount treats an fstat that follows the same thread's lookup as a stat by path.
        self.warmer = concurrent.futures.ThreadPoolExecutor(1) if kernel_cache else None
        self.base = rig.directory("/dev/shm" if os.access("/dev/shm", os.W_OK) else None)
        os.chmod(self.base, 0o755)
        self.processes, self.proxy, self.episodes = [], None, 0
        try:
            self._start(delay_ms, ["--read-leases" if read_leases or kernel_cache else "--read-leases=false"])
        except BaseException:
            self.close()
            raise

    def _start(self, delay_ms, more):
        clients, peers = ports.free_ports(3), ports.free_ports(3)
        advertised, endpoint = list(peers), clients[0]
        if delay_ms:
            advertised[1], endpoint = ports.free_ports(2)
            self.proxy = subprocess.Popen(
                [sys.executable, os.path.join(os.path.dirname(os.path.abspath(__file__)), "proxy.py"), str(delay_ms),
                 f"{advertised[1]}:{peers[1]}", f"{endpoint}:{clients[0]}"],
                stdout=subprocess.PIPE, preexec_fn=rig.die_with_parent)
            tap.expect(self.proxy.stdout.readline(), "the proxy did not start")
        url = "http://127.0.0.1:{}".format
        for name, client, peer in zip(("leader", "follower", "third"), clients, advertised):
            has_mount = name in MOUNTS
            member = cluster.member(self.base, name, ["m"] if has_mount else [], ["--loop-spin", "0", *more, *MEMBER_TIMES],
                                    mount_options=self.options if has_mount else None, peer_url=url(peer))
            self.processes.append(member.serve_clients(url(client)))
        self.processes[1].set_flag("--listen-peer-urls", url(peers[1]))
        cluster.start_together(cluster.introduce(self.processes), 60)
        self.roots = {name: f"{self.base}/{name}/m" for name in MOUNTS}
        self.endpoints = ",".join(map(url, clients))
        tap.wait_until(self._leads, 60, "the move of the leader", pause=0.1)
        self.processes.append(remote.Remote(f"{self.base}/remote", f"127.0.0.1:{endpoint}", mount_options=self.options,
                                            arguments=REMOTE_TIMES))
        self.processes[-1].start(60)
        self.client = http.client.HTTPConnection("127.0.0.1", clients[0], timeout=120)

    def _leads(self):
        with open(self.roots["leader"] + "/.keelfs/members") as f:
            own = next(row.split() for row in f if "self" in row.split())
        if "leader" not in own[2:]:
            remote.run("--endpoints", self.endpoints, "move-leader", own[0])
        return "leader" in own[2:]

    def _request(self, method, body):
        self.client.request("POST", "/v3/kv/" + method, json.dumps(body))
        response = self.client.getresponse()
        text = response.read()
        tap.expect(response.status == 200, f"the API refused {method}: {text!r}")
        return json.loads(text)

    def side(self, mount, name):
        return Side(f"{self.roots[mount]}/{name}")

    def begin(self, name):
        if self.plain_keys:
            self.put([f"{name}/"], b"")  # mkdir would not reach the other mounts
        else:
            os.mkdir(f"{self.roots['leader']}/{name}")

    def end(self, name):
        for process in self.processes:
            tap.expect(process.alive(), f"{process.base} died:\n{'' if process.alive() else process.output()[-3000:]}")
        answer = self._request("deleterange", {"key": encoded(f"/{name}/".encode()), "range_end": encoded(f"/{name}0".encode())})
        self.episodes += 1
        if self.episodes % 100 == 0:
            self._request("compaction", {"revision": answer["header"]["revision"]})
            self._leads()

    def get(self, path):
        return base64.b64decode(self._request("range", {"key": encoded(b"/" + path.encode())})["kvs"][0].get("value", ""))

    def put(self, paths, value):
        self._request("txn", {"success": [{"request_put": {"key": encoded(b"/" + p.encode()), "value": encoded(value)}}
                                          for p in paths]})

    def delete(self, paths):
        self._request("txn", {"success": [{"request_delete_range": {"key": encoded(b"/" + p.encode())}} for p in paths]})

    def before_call(self, name, paths):
        """Looks every name up, so that the members lease it to the kernel."""
        def look_up():
            for path in [f"{self.roots[mount]}/{name}/{p}" for mount in CACHING for p in paths] * 2:
                with contextlib.suppress(OSError):
                    os.close(os.open(path, os.O_PATH | os.O_NOFOLLOW))
            time.sleep(0.001)
        if self.warmer:
            self.warmer.submit(look_up).result()

    def revocations(self):
        return {mount: cached.figures(self.roots[mount])["cache_revocations_total"] for mount in CACHING}

    def drop_implicit(self, path):
        """Removes an implicit directory whose last key was deleted."""

    def close(self):
        for process in reversed(self.processes):
            process.close()
        if self.proxy:
            self.proxy.kill()
            self.proxy.wait()
        rig.clear(self.base)
