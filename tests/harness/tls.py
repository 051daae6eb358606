"""A member whose client port is behind TLS, and etcdctl with certificates."""

import os
import re
import subprocess

from harness import tap, waits
from harness.member import Member, free_url
from harness.ports import free_ports
from harness.tap import expect_equal

try:
    from harness import certs
except ImportError:
    certs = None  # authority() then skips the test

ENVIRONMENT = dict(os.environ, ETCDCTL_API="3")


def authority(base):
    if certs is None:
        raise tap.Skip("python3-cryptography is missing")
    return certs.Authority(os.path.join(base, "certs"))


def etcdctl(endpoints, ca, pair, *words, status=0, seconds=10 * tap.SLOW):
    """Returns etcdctl's output, or its error message after a failure."""
    shown = ["--cert", pair.cert_file, "--key", pair.key_file] if pair else []
    limits = ["--dial-timeout=%ds" % (2 * tap.SLOW), "--command-timeout=%ds" % seconds]
    done = subprocess.run(["etcdctl", "--endpoints", endpoints, "--cacert", ca.file, *shown, *limits,
                           *words], capture_output=True, text=True, env=ENVIRONMENT)
    expect_equal(done.returncode, status, "exit status of etcdctl %s\n%s%s" % (" ".join(words), done.stdout,
                                                                              done.stderr))
    return done.stdout if status == 0 else done.stderr


class TlsMember(Member):
    """One member without mounts, its client port behind TLS."""

    def __init__(self, base, *arguments, pair=None):
        self.metrics = free_ports(1)[0]
        shown = ["--cert-file", pair.cert_file, "--key-file", pair.key_file] if pair else []
        super().__init__(base, (), arguments=["--listen-metrics-urls", "http://127.0.0.1:%d" % self.metrics, *shown, *arguments])
        self.serve_clients(free_url("https"))

    def says(self, pattern, limit=5):
        """Waits for a line of the log."""
        return tap.wait_until(lambda: re.search(pattern, self.output()), limit, "a line with " + pattern)

    def refuses(self, ca, pair, pattern):
        """The handshake fails and the log says why. etcdctl retries until its timeout, which
        is short, so on a busy machine it may not get that far."""
        def attempt():
            etcdctl(self.url, ca, pair, "get", "a", status=1, seconds=1)
            self.says(pattern, 5 if tap.SOAK else 0)
        waits.eventually(attempt, 20)
