"""A client command that runs beside the test, such as a watch."""

import os
import signal
import subprocess
import tempfile

from harness import rig, tap

ENVIRONMENT = {**{k: v for k, v in os.environ.items() if not k.startswith("ETCDCTL_")}, "ETCDCTL_API": "3"}


class Running:
    def __init__(self, command, *words, **more):
        self.output = tempfile.TemporaryFile()
        self.process = subprocess.Popen([*command, *words], stdout=self.output, stderr=subprocess.STDOUT,
                                        env=ENVIRONMENT, preexec_fn=rig.die_with_parent, **more)

    def text(self):
        return os.pread(self.output.fileno(), 1 << 20, 0).decode()

    def wait_for(self, words):
        try:
            tap.wait_until(lambda: words in self.text(), 20, "the output %r" % words)
        except tap.Failure as failure:
            raise tap.Failure("%s; it said %r" % (failure, self.text())) from None

    def first_line(self):
        self.wait_for("\n")
        return self.text().split("\n")[0]

    def end(self, number=signal.SIGINT):
        self.process.send_signal(number)
        self.process.wait()
        return self.text()
