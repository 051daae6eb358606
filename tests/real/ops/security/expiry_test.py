#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "real expiry" tier=ci seconds=200
"""Metrics and warnings for certificates that expire."""

import calendar
import contextlib
import datetime
import json
import os
import re
import shutil
import ssl
import subprocess
import urllib.request

from harness import calls, remote, rig, tap
from harness.member import Member
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test

try:
    from harness import certs
except ImportError:
    tap.skip_all("python3-cryptography is missing")

DAY, HOUR = datetime.timedelta(days=1), datetime.timedelta(hours=1)


def member(base, ca_file, client, peer, peer_client):
    client_url, peer_url = ("https://127.0.0.1:%d" % port for port in free_ports(2))
    node = Member(base, mounts=("a",), arguments=[
        "--name", "n", "--listen-client-urls", client_url, "--advertise-client-urls", client_url,
        "--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url, "--initial-cluster", "n=" + peer_url,
        "--cert-file", client.cert_file, "--key-file", client.key_file, "--trusted-ca-file", ca_file,
        "--peer-cert-file", peer.cert_file, "--peer-key-file", peer.key_file, "--peer-trusted-ca-file", ca_file,
        "--peer-client-cert-file", peer_client.cert_file, "--peer-client-key-file", peer_client.key_file])
    node.url = client_url
    return contextlib.closing(node)


def flags(ca, pair):
    return ["--cacert", ca.file, "--cert", pair.cert_file, "--key", pair.key_file]


def health(root):
    return calls.read(root + "/.keelfs/health").decode()


def metric(root, name):
    found = re.findall(r'^keelfs_certificate_%s{use="(.*?)",kind="(.*?)",index="(\d+)",.*} (\d+)$' % name,
                       calls.read(root + "/.keelfs/metrics").decode(), re.M)
    return {(use, kind, int(index)): int(value) for use, kind, index, value in found}


def warned(text):
    return sorted(re.findall(r"certificate 'CN=(.*?)' in '.*' (expire[sd]) on", text))


def end_of(owner):
    return calendar.timegm(owner.certificate.not_valid_after.timetuple())


@test(limit=60)
def every_certificate_in_use_has_a_metric_and_a_warning(base):
    ca = certs.Authority(base + "/certs")
    middle = certs.Authority(ca.base, "middle", above=ca)
    old = certs.Pair(ca.base, "old", ca.sign("old", ca.key, (), (), -DAY, -9 * DAY, is_ca=True), ca.key)
    calls.put(base + "/bundle", calls.read(ca.file) + calls.read(old.cert_file))
    client = middle.pair("client", valid=20 * DAY, since=-345 * DAY)
    peer = ca.pair("peer", common='p"\\\né')
    peer_client = ca.pair("out", valid=HOUR, since=-9 * HOUR)
    with member(base, base + "/bundle", client, peer, peer_client) as node:
        node.start()
        root = node.mounts[0]
        ends = {("client", "chain", 1): end_of(middle)}
        for use, pair in (("client", client), ("peer", peer), ("peer-client", peer_client)):
            ends.update({(use, "leaf", 0): end_of(pair), (use, "ca", 0): end_of(ca), (use, "ca", 1): end_of(old)})
        expect_equal(metric(root, "expiry_timestamp_seconds"), ends)
        expect_equal(metric(root, "expiring"),
                     {k: int(end in (end_of(client), end_of(peer_client), end_of(old))) for k, end in ends.items()})
        if shutil.which("promtool"):
            lines = [x for x in calls.read(root + "/.keelfs/metrics").splitlines(True) if b"keelfs_certificate" in x]
            subprocess.run(["promtool", "check", "metrics"], input=b"".join(lines), check=True)
        done = remote.run("--endpoints", node.url, "--command-timeout=60s", *flags(ca, ca.pair("user")),
                          "endpoint", "health")
        expect(done.returncode == 0 and "is healthy" in done.stdout, done.stderr)
        expect(health(root).startswith("ok\nwarning: "), health(root))
        user, context = ca.pair("user"), ssl.create_default_context(cafile=ca.file)
        context.load_cert_chain(user.cert_file, user.key_file)
        with urllib.request.urlopen(node.url + "/health", context=context) as response:
            web = json.load(response)
        with urllib.request.urlopen(node.url + "/v3/maintenance/status", b"{}", context=context) as response:
            status = json.load(response)
        expect_equal(web["health"], "true", "/health")
        for text in (health(root), done.stderr, node.output(), web["warning"], "\n".join(status["warnings"])):
            expect_equal(warned(text), [("client", "expires"), ("old", "expired"), ("out", "expires")], text)


@test(limit=60)
def the_warning_starts_after_a_renewal_is_due_and_ends_with_it(base):
    ca = certs.Authority(base + "/certs")
    pair = ca.pair("n")
    with member(base, ca.file, pair, pair, pair) as node:
        node.start()
        for passed, left, warns in ((2 * HOUR, HOUR, False), (3 * HOUR, HOUR, False), (5 * HOUR, HOUR, True),
                                    (60 * DAY, 29 * DAY, False), (3000 * DAY, 31 * DAY, False),
                                    (3000 * DAY, 29 * DAY, True)):
            pair.save(ca.sign("n", pair.key, ("127.0.0.1",), certs.BOTH, left, -passed), pair.key)
            expect_equal(warned(health(node.mounts[0])), [("n", "expires")] * warns, "%s, then %s" % (passed, left))
        tap.wait_until(lambda: warned(node.output()), 20, "the warning in the log", pause=0.1)
        ca.renew(pair)
        expect_equal(health(node.mounts[0]), "ok\n")


@test(limit=60)
def a_remote_mount_reports_its_own_certificate(base):
    ca = certs.Authority(base + "/certs")
    pair, own = ca.pair("n"), ca.pair("mount", valid=DAY, since=-30 * DAY)
    with member(base, ca.file, pair, pair, pair) as node, \
            contextlib.closing(remote.Remote(base, node.url, arguments=flags(ca, own))) as mount:
        node.start()
        mount.start()
        expect_equal(metric(mount.root, "expiry_timestamp_seconds"),
                     {("mount", "leaf", 0): end_of(own), ("mount", "ca", 0): end_of(ca)})
        for text in (health(mount.root), mount.output()):
            expect_equal(warned(text), [("mount", "expires")], text)


@test(limit=60)
def a_remote_mount_names_an_expired_certificate_as_the_cause(base):
    ca = certs.Authority(base + "/certs")
    pair, own = ca.pair("n"), ca.pair("mount")
    with member(base, ca.file, pair, pair, pair) as node, \
            contextlib.closing(remote.Remote(base, node.url, arguments=flags(ca, own))) as mount:
        node.start()
        mount.start()
        node.stop()
        expired = ca.pair("expired", valid=-DAY, since=-30 * DAY)
        os.rename(expired.key_file, own.key_file)
        os.rename(expired.cert_file, own.cert_file)
        node.start()
        tap.wait_until(lambda: health(mount.root).startswith("the cluster refuses this mount's certificate"), 30,
                       "the cause", pause=0.1)
        expect_equal(warned(health(mount.root)), [("expired", "expired")], health(mount.root))


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
