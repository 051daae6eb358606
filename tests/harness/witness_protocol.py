"""The witness's protocol, written from cmd/witness/README.md, for tests that play a member or a witness."""

import collections
import hashlib
import os
import socket
import ssl
import subprocess

from harness.tap import expect_equal

REQUEST, INSPECT, ENROLL, MEMBERS, RETIRE, RESPONSE, DONE, REFUSAL, PING, PONG = range(1, 11)
PROBE, PRE_VOTE, VOTE = range(3)
GRANTED, OTHER_WAS_ALONE, LOG_IS_OLD, STARTING, COPIED, RETIRED, UNKNOWN = range(7)

Response = collections.namedtuple(
    "Response", "question asked_term verdict term holder committed_term committed_index revision is_retired leader")


def encode(*fields):
    """Each field is a number or a text."""
    body = b""
    for field in fields:
        if isinstance(field, str):
            body += encode(len(field)) + field.encode()
            continue
        while field >= 128:
            body, field = body + bytes([field & 127 | 128]), field >> 7
        body += bytes([field])
    return body


def numbers(body):
    found, value, shift = [], 0, 0
    for byte in body:
        value, shift = value | (byte & 127) << shift, shift + 7
        if byte < 128:
            found, value, shift = [*found, value], 0, 0
    return found


def frame(body):
    return len(body).to_bytes(2, "little") + body


def receive(connection):
    """Returns the next frame's body, or None at the end of the connection."""
    def exactly(size):
        data = b""
        while len(data) < size:
            more = connection.recv(size - len(data))
            if not more:
                raise ConnectionResetError
            data += more
        return data
    try:
        return exactly(int.from_bytes(exactly(2), "little"))
    except (ConnectionError, ssl.SSLError):
        return None


class Key:
    """A private key, which is new unless the file exists, and a certificate for it."""

    def __init__(self, path, member_id=0):
        self.path, self.id, self.certificate = path, member_id, path + ".test-certificate"
        if not os.path.exists(path):
            openssl("genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", path)
        openssl("req", "-x509", "-key", path, "-subj", "/CN=test", "-out", self.certificate)
        self.pin = hashlib.sha256(openssl("pkey", "-in", path, "-pubout", "-outform", "DER").hex().upper().encode()).hexdigest()

    def context(self, side=ssl.PROTOCOL_TLS_CLIENT):
        made = ssl.SSLContext(side)
        made.check_hostname, made.verify_mode = False, ssl.CERT_NONE
        made.load_cert_chain(self.certificate, self.path)
        return made


def openssl(*words):
    return subprocess.check_output(["openssl", *words])


def listed(version, keys):
    return [version, len(keys), *(field for key in keys for field in (key.id, key.pin))]


def dial(witness, source="127.0.0.1"):
    return socket.create_connection(("127.0.0.1", witness.port + 2), source_address=(source, 0))


class Client:
    """A connection to a witness of harness.witness."""

    def __init__(self, witness, key, connection=None):
        self.socket = key.context().wrap_socket(connection or dial(witness))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.socket.close()

    def send(self, *fields):
        self.socket.sendall(frame(encode(*fields)))

    def tell(self, *fields):
        """Returns the text of the refusal, or None."""
        self.send(*fields)
        body = receive(self.socket)
        return None if body[0] == DONE else body[2:].decode(errors="replace")

    def send_request(self, question=PROBE, term=1, last=(1, 1), committed=(0, 0), kind=REQUEST):
        self.send(kind, question, term, 0, *last, *committed, committed[1])

    def response(self):
        kind, *fields = numbers(receive(self.socket))
        expect_equal(kind, RESPONSE, "the type of the witness's message")
        return Response(*fields)

    def ask(self, *arguments, **more):
        self.send_request(*arguments, **more)
        return self.response()


def inspect(witness, key):
    """Returns the witness's response to a probe of a member that lacks nothing. That changes nothing."""
    with Client(witness, key) as client:
        return client.ask(PROBE, 1 << 40, (1 << 40, 1), kind=INSPECT)
