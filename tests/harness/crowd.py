"""Joins many mount-only machines through the enrollment port, far faster than `keelfs join` does."""

import os
import types

from harness import certs, tap


def join(member, token, names):
    """Returns the machines. Each has a directory `pki` with its key and the certificate that it was issued."""
    base = member.root + ".crowd"
    anyone = certs.Authority(base)  # the enrollment port looks only at the key
    _, _, token_id, secret, _ = token.split("-")
    joined = []
    for name in names:
        os.mkdir(os.path.join(base, name))
        anyone.pair(name + "/machine", hosts=())
        machine = types.SimpleNamespace(name=name, pki=os.path.join(base, name))

        def attempt():
            status, fields = member.ask("join", machine, id=token_id, secret=secret, name=name, kind="mount")
            tap.expect(status in (200, 503), "the join of %s: %s" % (name, fields))
            return status == 200 and fields
        fields = tap.wait_until(attempt, 60, "the join of " + name)
        certs.write(machine.pki + "/machine.crt", fields["machine.crt"].encode())
        machine.id = fields["id"]
        joined.append(machine)
    return joined
