"""Makes changes, and runs `keelfs undo` on them."""

import contextlib
import subprocess
from collections.abc import Iterator
from typing import Any

from harness import calls, remote, rig
from harness.change_examples import shell
from harness.tap import expect, expect_equal


def undo(server: Any, path: str, *words: object, status: int = 0, answer: str = "y\n") -> str:
    done = remote.run("--endpoints", server.endpoint, "undo", path, *map(str, words), input=answer)
    expect_equal(done.returncode, status, "the exit status of the undo of %s: %s" % (path, done.stdout + done.stderr))
    return str(done.stderr + done.stdout)


def span(root: str, script: str) -> str:
    """Runs the script, and returns the range of its changes. On an overloaded machine, one command may make several."""
    first = calls.revision(root) + 1
    shell(script, root)
    return "%d..%d" % (first, calls.revision(root))


@contextlib.contextmanager
def refused_after_its_question(server: Any, *words: str) -> Iterator[None]:
    with subprocess.Popen([rig.keelfs(), "--endpoints", server.endpoint, "undo", *words], stdin=subprocess.PIPE,
                          stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr
        while process.stderr.read(1) not in ("]", ""):
            pass
        yield
        said = process.communicate("y\n")[1]
        expect(process.returncode == 1 and "changed" in said, said)
