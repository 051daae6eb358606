#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real renewal" tier=ci seconds=200
"""The periodic renewal request of a mount-only machine."""

import http.client
import json
import ssl
import subprocess

from harness import joined, rig, tap
from harness.tap import expect, expect_equal, test


def expiry_of(certificate):
    line = subprocess.check_output(["openssl", "x509", "-noout", "-enddate"], input=certificate, text=True)
    return ssl.cert_time_to_seconds(line.strip().partition("=")[2])


@test(limit=120, needs=["openssl"])
def a_renewal_records_the_expiry_and_issues_only_what_is_needed(_):
    n1, web = joined.machines("n1", "web")
    n1.init()
    web.join(n1, n1.token("--mount-only"), "--mount-only")
    web.stop()
    for sent, is_current in ((web.certificate(), True), (n1.certificate(), False), ("damaged", False)):
        code, fields = n1.ask("renew", web, id=web.id(), version="0.12.0", **{"machine.crt": sent})
        expect_equal((code, "machine.crt" in fields), (200, not is_current), "the status, and whether it was replaced")
        status = json.loads(n1.attempt("status", "-w", "json", "--command-timeout=60s").stdout)
        expect_equal([m["certificate_expiry"] for m in status["machines"] if m["name"] == "web"],
                     [expiry_of(fields.get("machine.crt", sent))])

    connection = http.client.HTTPSConnection(n1.address, context=joined.context(n1, web))
    connection.request("POST", "/ca")
    connection.sock.recv(1)  # a ticket would precede the response
    expect(not connection.sock.session.has_ticket, "the member has made a session ticket")
    connection.close()


@test(limit=120)
def a_mount_of_an_old_release_is_refused_with_advice(_):
    n1, web = joined.machines("n1", "web")
    n1.init()
    web.join(n1, n1.token("--mount-only"), "--mount-only")
    web.stop()
    for version in ("0.11.0", "0.9.0", ""):
        code, fields = n1.ask("renew", web, id=web.id(), version=version)
        expect_equal(code, 409, "the status at which the mount of '%s' exits" % version)
        expect("before 0.12.0: install" in fields["error"], fields["error"])
    line = "refused the mount of machine 'web' (%s), whose keelfs (0.11.0) is older" % web.id()
    tap.wait_until(lambda: line in n1.log(), 30, "the refusal in the member's log")
    for version in ("0.12.0", "0.100.0", "1.0.0"):
        expect_equal(n1.ask("renew", web, id=web.id(), version=version)[0], 200, "the status for " + version)
    n1.stop()
    expect_equal(n1.log().count("refused the mount"), 1, "logged refusals")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
