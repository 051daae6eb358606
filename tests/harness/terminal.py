"""Runs a command on a pseudo-terminal."""

import contextlib
import fcntl
import os
import pty
import struct
import subprocess
import termios

from harness import tap


def shown(command, **more):
    """Returns the bytes that the command writes to its terminal, with LF as the line end."""
    screen, inside = pty.openpty()
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=inside, stderr=inside, **more)
    os.close(inside)
    text = b""
    try:
        while more_text := os.read(screen, 65536):
            text += more_text
    except OSError:  # the command has closed the terminal
        pass
    os.close(screen)
    process.wait()
    return text.replace(b"\r\n", b"\n")


class Session:
    """A command in the foreground of its own terminal, which has 24 rows of 80 columns."""

    def __init__(self, command, env, **streams):
        self.screen, inside = pty.openpty()
        fcntl.ioctl(inside, termios.TIOCSWINSZ, struct.pack("4H", 24, 80, 0, 0))
        os.set_blocking(self.screen, False)
        self.process = subprocess.Popen(command, env=env, start_new_session=True,
                                        preexec_fn=lambda: fcntl.ioctl(inside, termios.TIOCSCTTY, 0),
                                        **{"stdin": inside, "stdout": inside, "stderr": inside, **streams})
        os.close(inside)
        self.received = b""

    def text(self):
        """Returns all that was shown so far."""
        with contextlib.suppress(OSError):  # nothing more has arrived, or the terminal is closed
            while more := os.read(self.screen, 65536):
                self.received += more
        return self.received.decode(errors="replace").replace("\r\n", "\n")

    def wait_for(self, wanted):
        tap.wait_until(lambda: wanted in self.text(), 30, "%r on the terminal" % wanted)

    def type(self, keys):
        os.write(self.screen, keys.encode())

    def end(self, status=0):
        """Waits for the command to exit, and returns all that was shown."""
        def has_exited():
            self.text()
            return self.process.poll() is not None
        tap.wait_until(has_exited, 30, "the end of %s" % self.process.args)
        text = self.text()
        os.close(self.screen)
        tap.expect_equal(self.process.returncode, status, "the exit status after %r" % text[-500:])
        return text
