"""Runs the commands of `keelfs` against a member."""

from harness import remote
from harness.tap import expect_equal


def run(server, *words, status=0, cwd=None):
    name = words[:1] if words[0] == "etcdctl" else ()
    done = remote.run(*name, "--endpoints", server.endpoint, *map(str, words[len(name):]), cwd=cwd)
    expect_equal(done.returncode, status, "the exit status of %s: %s%s" % (words, done.stdout, done.stderr))
    return done
