"""Runs the commands of `keelfs` against a member."""

from harness import remote, tap
from harness.tap import expect_equal


def run(server, *words, status=0, cwd=None):
    name = words[:1] if words[0] == "etcdctl" else ()
    done = remote.run(*name, "--endpoints", server.endpoint, *map(str, words[len(name):]), cwd=cwd)
    expect_equal(done.returncode, status, "the exit status of %s: %s%s" % (words, done.stdout, done.stderr))
    return done


def output(member, *words):
    """Returns the output of a command that must succeed, however busy the machine is."""
    return run(member, "--command-timeout=%ds" % (60 * tap.SLOW), *words).stdout
