#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "etcd npm" tier=ci seconds=500
"""npm's `etcd3`, in the version of package.json, against keelfs.

`./dev test` fetches the package into build/npm before the tests begin; where it is
not, the test skips and says so.  Its own suite is not in the package: it is run where
ETCD3_SOURCES names a checkout, with what npm installs for it.

    KEELFS=build/cmd/keelfs tests/etcd/npm_test.py [--self]"""

import contextlib
import json
import os
import shutil
import subprocess

import servers
from harness import ROOT, rig, tap

HERE = os.path.dirname(os.path.abspath(__file__))
PARTS = ["values", "transactions", "watches", "leases", "locks", "elections", "upkeep"]


@tap.test(limit=180, needs=("npm", "node"))
def the_client_of_npm_finds_all_it_uses(at):
    package = os.path.join(ROOT, "build", "npm")
    if not os.path.isdir(os.path.join(package, "node_modules", "etcd3")):
        raise tap.Skip("build/npm has no etcd3 (./dev test npm fetches it)")
    done = subprocess.run(["node", os.path.join(HERE, "npm_test.js")], cwd=package, capture_output=True, text=True,
                          env={**os.environ, "ENDPOINTS": ",".join(at)})
    tap.expect_equal((done.returncode, done.stdout.split("\n")[:-1]), (0, ["ok " + part for part in PARTS]),
                     done.stderr + "\nits parts")


@contextlib.contextmanager
def scratch():
    base = rig.directory()
    try:
        os.mkdir(os.path.join(base, "package"))
        yield os.path.join(base, "package")
    finally:
        shutil.rmtree(base, ignore_errors=True)


@contextlib.contextmanager
def tls_before(address, base):
    """Yields the address of TLS with the suite's own certificate."""
    certificates = os.path.join(base, "src", "test", "certs")
    front = subprocess.Popen(["node", os.path.join(HERE, "npm_tls.js"),
                              os.path.join(certificates, "certs", "etcd0.localhost.crt"),
                              os.path.join(certificates, "private", "etcd0.localhost.key"), address],
                             stdout=subprocess.PIPE, text=True, preexec_fn=rig.die_with_parent)
    try:
        yield "127.0.0.1:" + front.stdout.readline().strip()
    finally:
        front.kill()
        front.wait()


@tap.test(limit=300, needs=("npm", "node", "git"), soak="needs a checkout of etcd3, and takes minutes")
def its_own_suite_passes_as_with_etcd(at):
    sources = os.environ.get("ETCD3_SOURCES")
    if sources is None:
        raise tap.Skip("ETCD3_SOURCES names no checkout of etcd3")
    with scratch() as base:
        subprocess.run(["git", "clone", "-q", sources, base], check=True)
        subprocess.run(["npm", "install", "--ignore-scripts", "--no-audit", "--no-fund"], cwd=base, check=True,
                       capture_output=True)
        subprocess.run(["npx", "tsc"], cwd=base, check=True, capture_output=True)
        with tls_before(at[0], base) as address:
            done = subprocess.run(["npx", "mocha", "--reporter", "json", "--reporter-option", "output=report.json"],
                                  cwd=base, capture_output=True, text=True, env={**os.environ, "ETCD_ADDR": address})
        tap.expect(os.path.exists(os.path.join(base, "report.json")), done.stdout[-1000:] + done.stderr[-1000:])
        with open(os.path.join(base, "report.json")) as f:
            report = json.load(f)
        tap.note("%(passes)d passed, %(failures)d failed" % report["stats"])
        wrong = ["%s: %s" % (f["fullTitle"], f["err"].get("message", "")) for f in report["failures"]]
        tap.expect(not wrong, "\n".join(wrong))
        tap.expect(report["stats"]["passes"] >= 155, "only %d tests ran and passed" % report["stats"]["passes"])


def more(parser):
    parser.add_argument("--self", action="store_true", help="against stock etcd: the test tested")


def rig_of(options):
    for program in ("npm", "node"):
        if shutil.which(program) is None:
            tap.skip_all("%s is not installed" % program)
    return servers.Group(servers.Etcd if options.self else servers.Keelfs, 3)


if __name__ == "__main__":
    tap.main(__doc__, rig_of, more)
