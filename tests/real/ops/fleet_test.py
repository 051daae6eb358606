#!/usr/bin/env python3
"""Machines that join and leave without a person, and credentials for jobs (docs/operations/CLUSTER.md)."""

import os

import harness  # noqa: F401
import joined
import rig
import tap
from joined import machines
from tap import expect, expect_equal, test


def contains(text, part):
    expect(part in text, "%r is not in:\n%s" % (part, text))


def is_denied(machine, *words):
    done = machine.attempt(*words)
    expect(done.returncode == 0 or "permission denied" in done.stderr, "%s: %s" % (words, done))
    return done.returncode != 0


@test(limit=90)
def a_credential_deploys_one_service_and_nothing_else(_):
    n1, job = machines("n1", "job")
    n1.init()

    def issue(user, *flags):
        n1.run("cert", "issue", user, job.root + "/" + user, *flags)
        return ["--endpoints", job.read(user + "/endpoints"), *joined.credentials(job.root + "/" + user, "client")]

    ci = issue("ci", "--deploy", "app")
    os.mkdir(job.root + "/source")
    job.write("source/a", "1")
    contains(job.run("deploy", "app", job.root + "/source", "--skip-offline", *ci), "deployed")
    for words in (["deploy", "app2", job.root + "/source", "--skip-offline"], ["get", "/deploy/", "--prefix"],
                  ["put", "/deploy/app", "1"], ["get", "/a"], ["user", "list"], ["snapshot", "save", job.root + "/s"]):
        expect(is_denied(job, *words, *ci), "the job may run %s" % words)
    issue("ci")
    expect(not is_denied(job, "get", "/deploy/app/stable", *ci), "a renewal removed the access")
    issue("ci", "--prefix", "/a/", "--prefix", "/b/", "--read-only")
    expect_equal([is_denied(job, *words, *ci) for words in (["get", "/deploy/app/stable"], ["get", "/a/1"], ["get", "/b/1"],
                                                            ["put", "/a/1", "1"])], [True, False, False, True])
    for user, flags, status, error in (("root", ["--deploy", "app"], 1, "has the role 'root'"),
                                       ("keelfs.ca.1", ["--deploy", "app"], 1, "reserved"),
                                       ("x", ["--deploy", "a/b"], 128, "name of one service"),
                                       ("x", ["--prefix", "/a"], 128, "end with a slash"),
                                       ("x", ["--deploy", "app", "--lifetime", "1s"], 1, "10 seconds"),
                                       ("x", ["--deploy", "app", "--read-only"], 128, "needs --prefix")):
        contains(n1.run("cert", "issue", user, job.root + "/refused", *flags, status=status), error)
    expect("x" not in n1.run("user", "list").split(), "a refused command created its user")
    n1.run("user", "delete", "ci")
    expect(job.attempt("get", "/a/1", "--dial-timeout", "1s", *ci).returncode != 0, "a revoked credential works")


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
