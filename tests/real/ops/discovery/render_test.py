#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real render" tier=ci seconds=600
"""The file of `keelfs render` stays right (docs/guides/DISCOVERY.md)."""

import base64
import contextlib
import json
import os
import pathlib
import re
import signal
import socket
import subprocess
import tempfile
import urllib.request
from unittest import mock

from harness import ROOT, deployed, rig, tap
from harness.calls import put, read, read_or_none
from harness.discovery import LINE, site_of
from harness.tap import expect, expect_equal, test


@test(limit=120)
def a_lost_file_is_restored_without_the_cluster(base):
    with site_of(base) as site, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(base + "/notify")
        manager.settimeout(40 * tap.SLOW)
        put(site.file, b"")
        os.chmod(site.file, 0o600)
        with mock.patch.dict(os.environ, NOTIFY_SOCKET=base + "/notify"):
            renderer = site.render("--each", LINE)
        tap.wait_until(lambda: b"0 usable keys" in manager.recv(999), 40, "the failure in the status")
        renderer.send_signal(signal.SIGHUP)
        site.run("put", "/web/a", "1")
        tap.wait_until(lambda: manager.recv(999) == b"STATUS=Working", 40, "the end of the failure")
        site.server.close()
        for spoil in (os.unlink, lambda path: put(path, b"server a 2\n")):
            spoil(site.file)
            site.lists("server a 1")
        expect_equal(os.stat(site.file).st_mode & 0o777, 0o600)
        tap.wait_until(lambda: b"cannot be reached" in manager.recv(999), 40, "the outage in the status")


@contextlib.contextmanager
def public_site(base):
    """All users can reach its file."""
    os.umask(0o022)
    with site_of(base) as site, tempfile.TemporaryDirectory(dir="/tmp") as directory:
        os.chmod(directory, 0o755)
        site.file = directory + "/list"
        yield site
        site.close()


def put_private(site, key, lease="0"):
    """Only a mount, or the gateway's extension, can give a key the mode 0600."""
    fields = {name: base64.b64encode(data).decode()
              for name, data in (("key", key.encode()), ("value", b"hidden"), ("attrs", b"\x01\x02\x02\x80\x03"))}
    body = json.dumps({**fields, "set_attrs": True, "lease": str(int(lease, 16))}).encode()
    urllib.request.urlopen("http://%s/v3/kv/put" % site.endpoints, body, timeout=60).close()


@test(limit=120)
def a_private_registration_is_left_out_of_a_public_list(base):
    with public_site(base) as site:
        for name in "ab":
            site.run("put", "/web/" + name, "1")
        put_private(site, "/web/c", site.run("lease", "grant", "600").stdout.split()[1])
        site.render("--each", LINE).says("/web/c is private")
        site.lists("server a 1", "server b 1")
        site.run("del", "/web/b")
        site.lists("server a 1")
        expect_equal(os.stat(site.file).st_mode & 0o777, 0o644)


@test(limit=120)
def a_private_file_is_not_restored_into_a_public_one(base):
    with public_site(base) as site:
        put_private(site, "/web/a")
        site.render("--each", LINE)
        site.lists("server a hidden")
        put(site.file + ".other", b"other")
        os.rename(site.file + ".other", site.file)
        site.lists("server a hidden")
        expect_equal(os.stat(site.file).st_mode & 0o777, 0o600)


@test(limit=60)
def reloads_keep_their_interval(base):
    with site_of(base) as site:
        site.render("--each", LINE, "--interval=2s", "--reload", "cut -d' ' -f1 /proc/uptime >>" + site.reloads)
        for count in (1, 2):
            site.run("put", "/web/a", str(count))
            tap.wait_until(lambda: len((read_or_none(site.reloads) or b"").split()) == count, 40, "a reload")
        os.unlink(site.file)
        tap.wait_until(lambda: len(read(site.reloads).split()) == 3, 40, "the reload of the restored file")
        first, second, third = times = list(map(float, read(site.reloads).split()))
        expect(min(second - first, third - second) > 1.98, "the reloads came at %s" % times)


@test(limit=60)
def a_file_is_restored_during_the_interval(base):
    with site_of(base) as site:
        site.run("put", "/web/a", "1")
        site.render("--each", LINE, "--interval=1h", "--reload", "echo >>" + site.reloads)
        tap.wait_until(lambda: read_or_none(site.reloads), 40, "a reload")
        for spoil in (os.unlink, lambda path: put(path, b"server a 2\n")):
            spoil(site.file)
            site.lists("server a 1")
        expect_equal(read(site.reloads), b"\n", "the reloads")


@test(limit=60, needs=("setfacl",))
def the_check_sees_one_file_with_its_acl(base):
    rig.need_root("mounting")
    with site_of(base) as site:
        site.run("put", "/web/a", "new")
        for wrap in ((), ("setpriv", "--bounding-set=-sys_admin")):
            for acl in ("u:4001:r list", "d:u:4002:r ."):
                folder = rig.directory(base)
                show = "cd %s; getfacl -n list; grep -rl server" % folder
                wanted = subprocess.check_output("echo server >list; setfacl -m %s; %s" % (acl, show), shell=True, cwd=folder)
                words = ("render", "/web/", "--to", folder + "/list", "--once", "--each")
                site.run(*words, LINE, "--check", "(%s) >%s/seen" % (show, base), wrap=wrap)
                expect_equal([read(base + "/seen"), subprocess.check_output(show, shell=True)], [wanted] * 2)
        bound = ("unshare", "-m", "sh", "-c", 'mount --bind "$0" "$0" && exec "$@"', folder + "/list")
        expect("bind mount" in site.run(*words, "{name}", wrap=bound, status=1).stderr, "no reason is given")


@test(limit=60)
def a_symbolic_link_is_skipped(base):
    rig.need_fuse()
    with deployed.Deployment(base) as s:
        (s.mount / "a").write_text("1")
        (s.mount / "b").symlink_to("a")
        s.keelfs("render", "/", "--to", base + "/list", "--each", LINE, "--once")
        expect_equal(read(base + "/list"), b"server a 1\n")


@test(limit=120)
def blanks_around_a_value_are_ignored_and_the_status_names_a_skipped_key(base):
    with site_of(base) as site, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(base + "/notify")
        manager.settimeout(40 * tap.SLOW)
        for name, value in {"a": "1:80 \n", "b": "\t2:80\r\n\r\n", "c": "\ufeff3:80", "d": "4: 80"}.items():
            site.run("put", "/web/" + name, value)
        with mock.patch.dict(os.environ, NOTIFY_SOCKET=base + "/notify"):
            site.render("--each", LINE)
        site.lists("server a 1:80", "server b 2:80", "server c 3:80")
        tap.wait_until(lambda: manager.recv(999) == b"STATUS=Working, but leaves out 1 key, /web/d", 40, "the skipped key")
        site.run("del", "/web/d")
        tap.wait_until(lambda: manager.recv(999) == b"STATUS=Working", 40, "the end of the warning")


@test(needs=("jq",))
def the_script_for_haproxy_leaves_out_mistyped_addresses(_):
    script = pathlib.Path(ROOT) / "examples/haproxy/web.sh"
    good = ["10.0.0.255:65535", "[::1]:80", "[fd00::A:1]:80", "[1:2:3:4:5:6:7:8]:1"]
    bad = ["10.0.0.9:80800", "10.0.0.256:80", "10.0.0.09:80", "10.0.9:80", "10.0.0.9:0", "10.0.0.9", "10.0.0.9:80\nx", "",
           "[:::1]:80", "[1::2::3]:80", "[1:2]:80", "[12345::]:80", "[]:80", "[:]:80", "::1:80"]
    keys = json.dumps([{"name": "a", "value": value} for value in bad + good + bad + [" 10.0.0.8:80 \n"]])
    expect_equal(re.findall(r"server a (.*) check", subprocess.check_output([script], input=keys, text=True)),
                 good + ["10.0.0.8:80"])


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
