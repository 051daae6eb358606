"""Runs `keelfs ui`, and signs in with its link."""

import base64
import contextlib
import http.client
import json
import os
import re
import signal
import socket
import subprocess

from harness import rig, tap

KEY = json.dumps({"key": base64.b64encode(b"/conf").decode()})


class Command:
    """A running `keelfs ui`."""

    def __init__(self, *flags, environment=None):
        self.process = subprocess.Popen([rig.keelfs(), "ui", *flags], env=environment, text=True, stdout=subprocess.PIPE,
                                        stderr=subprocess.PIPE, preexec_fn=rig.die_with_parent)
        self.link = self.process.stdout.readline().strip()
        found = re.fullmatch(r"http://127\.0\.0\.1:(\d+)/ui/#link=([0-9a-f]{32})", self.link)
        if not found:
            raise tap.Failure("no link: %s%s" % (self.link, self.process.stderr.read()))
        self.port, self.secret = int(found[1]), found[2]

    def post(self, path, token="", body="{}", user=None):
        """Returns the status and the body, or None if the connection is refused. `user` owns the socket."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port)
        os.seteuid(os.getuid() if user is None else user)
        try:
            connection.sock = socket.socket()
        finally:
            os.seteuid(os.getuid())
        with contextlib.closing(connection):
            try:
                connection.sock.connect(("127.0.0.1", self.port))
                connection.request("POST", path, body, {"Authorization": token} if token else {})
                response = connection.getresponse()
                return response.status, response.read().decode()
            except ConnectionError:
                return None

    def sign_in(self, **how):
        return json.loads(self.post("/v3/ui/sign-in", self.secret, **how)[1])["token"]

    def close(self):
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGINT)
        return self.process.communicate()[1]
