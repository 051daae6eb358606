"""A member that is stopped or reloaded while clients are connected."""

import contextlib
import os
import select
import ssl
import time

from harness import certs, h2
from harness.member import Member

GRACE, PATIENCE = 0.24, 1  # how long a member waits for requests, and for its responses to leave


class StoppingMember(Member):
    """Its port serves clients with and without TLS."""

    def __init__(self, base, has_tls, how):
        os.mkdir(base)
        super().__init__(base, (), name="s1")
        self.serve_clients()
        authority = certs.Authority(base + "/certs")
        pair = authority.pair("member")
        self.how = how
        self.set_flag("--listen-client-urls", self.flag("--listen-client-urls") + ",https://" + self.endpoint)
        self.arguments += ["--cert-file", pair.cert_file, "--key-file", pair.key_file]
        self.tls = ssl.create_default_context(cafile=authority.file) if has_tls else None
        self.began, self.sent = None, []

    def connect(self, is_http2=True):
        link = h2.Connection(self.port, preface=False)
        if self.tls:
            link.socket = self.tls.wrap_socket(link.socket, server_hostname="localhost")
        if is_http2:
            link.send(h2.PREFACE + h2.frame(h2.SETTINGS, 0, 0))
            link.unary(h2.RANGE, h2.bytes_field(1, b"k"))
        return link

    def signal(self):
        """Returns once the member has sent GOAWAY. `began` is a time shortly before that."""
        with contextlib.closing(self.connect()) as witness:
            self.began = now = time.monotonic()
            os.kill(self.pid, self.how)
            while not select.select([witness.socket], [], [], 0.005)[0]:
                self.began, now = now, time.monotonic()
        time.sleep(0.05)

    def send(self, link, data):
        try:
            link.send(data)
        finally:
            self.sent.append(time.monotonic())

    def was_late(self):
        pauses = [b - a for a, b in zip([self.began, *self.sent], self.sent)]
        return max(pauses, default=0) > GRACE or time.monotonic() - self.began > PATIENCE
