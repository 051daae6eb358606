"""Runs a command on a pseudo-terminal."""

import os
import pty
import subprocess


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
