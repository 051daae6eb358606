"""Makes the calls with which a share renames files into place: publication.py PROGRAM STEP...

It works in the current directory. A step is NAME=TEXT to write a file, NAME= to remove it, or a shell command after `!`.
"""

import contextlib
import ctypes
import os
import subprocess
import sys

EARLIER = "user.keelfs-trial.earlier"
STAGE = ".#keelfs-stage-n1"
AT_FDCWD, RENAME_NOREPLACE, RENAME_EXCHANGE = -100, 1, 2


def rename(old: str, new: str, flags: int) -> None:
    if ctypes.CDLL(None, use_errno=True).renameat2(AT_FDCWD, old.encode(), AT_FDCWD, new.encode(), flags) != 0:
        raise OSError(ctypes.get_errno(), "cannot rename", old)


def prepare(path: str, text: str) -> None:
    with open(path, "xb", buffering=0) as file:
        file.write(text.encode() + b"\n")
        os.fchown(file.fileno(), 9, 10)
        os.fchmod(file.fileno(), 0o604)
        os.utime(file.fileno(), (5, 5))
        os.setxattr(file.fileno(), EARLIER, b"before " + text.encode())


def publish(steps: list[str]) -> None:
    os.mkdir(STAGE, 0o700)
    files = [("%s/%d" % (STAGE, n), *step.partition("=")[::2]) for n, step in enumerate(steps)]
    for staged, _, text in files:
        if text:
            prepare(staged, text)
    for staged, name, text in files:
        if name.startswith("!"):
            subprocess.run(name[1:], shell=True, check=True)
        elif text:
            rename(staged, name, RENAME_EXCHANGE if os.path.exists(name) else RENAME_NOREPLACE)
        else:
            rename(name, staged, RENAME_NOREPLACE)
    for staged, _, _ in files:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(staged)
    os.rmdir(STAGE)


if __name__ == "__main__":
    with open("/proc/self/comm", "w") as comm:
        comm.write(sys.argv[1])
    publish(sys.argv[2:])
