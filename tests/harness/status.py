"""What `keelfs status` reports on a machine of joined.py."""

import json

from harness import tap
from harness.tap import expect, expect_equal

EXIT = {"ok": 0, "warning": 1, "critical": 2}
PATIENCE = "--command-timeout=%ds" % (2 * tap.SLOW)


def contains(text, *parts):
    for part in parts:
        expect(part in text, "%r is not in:\n%s" % (part, text))


def status(machine):
    done = machine.attempt("status", "-w", "json", PATIENCE)
    expect(done.stdout.startswith("{"), done.stdout + done.stderr)
    found = json.loads(done.stdout)
    expect_equal(done.returncode, EXIT[found["status"]], "the exit status")
    return found


def states(found):
    return {m["name"]: m["state"] for m in found["machines"]}


def problems(found):
    return sorted(p["code"] for p in found["problems"] if p["severity"] != "note")


def await_status(machine, codes, limit=40, **wanted):
    """Waits until the machine reports exactly these problems, and these machines' states."""
    last = {}

    def matches():
        last.update(status(machine))
        return problems(last) == sorted(codes) and wanted.items() <= states(last).items()
    try:
        tap.wait_until(matches, limit, "%s and %s on %s" % (codes, wanted, machine.name), pause=0.3)
    except tap.Failure as failure:
        raise tap.Failure("%s; there is: %s" % (failure, json.dumps(last, indent=1))) from None
    return last


def screen(machine, exit_status, *flags):
    text = machine.run("status", PATIENCE, *flags, status=exit_status)
    tap.note("%s$ keelfs status\n%s" % (machine.name, text))
    return text


def mount_only(machine, member, *flags):
    machine.join(member, member.token("--mount-only", *flags), "--mount-only")
