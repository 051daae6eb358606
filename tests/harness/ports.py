"""Ports for servers that are stopped and started again.

The kernel gives outgoing connections their ports from a range of its own; a
server whose port is from there too may find it taken when it comes back, or be
dialled by itself.  So ours are from below that range, where each test has a block
of its own: others run beside it, and a stopped server holds no port.
"""

import ctypes
import fcntl
import functools
import itertools
import os
import random
import socket
import struct

BELOW_THE_KERNELS = range(10240, 32000)
BLOCK = 1024
CLONE_NEWNET = 0x40000000


@functools.lru_cache(maxsize=None)
def ports_of_process():
    """Those that no other test takes while this process and its children live: who
    has bound the block's name has the block.  None comes twice before all came."""
    blocks = list(range(0, len(BELOW_THE_KERNELS) - BLOCK + 1, BLOCK))
    random.SystemRandom().shuffle(blocks)
    for first in blocks:
        name = socket.socket(socket.AF_UNIX)
        try:
            name.bind("\0keelfs-test-ports-%d" % first)
        except OSError:
            name.close()
            continue
        return name, itertools.cycle(BELOW_THE_KERNELS[first:first + BLOCK])
    raise RuntimeError("%d tests run already" % len(blocks))


def free_ports(count):
    """Ports that nobody uses now."""
    ports = ports_of_process()[1]
    found = []
    while len(found) < count:
        with socket.socket() as s:
            port = next(ports)
            try:
                s.bind(("127.0.0.1", port))
                found.append(port)
            except OSError:
                pass
    return found


def own_network():
    """All ports are free for this process and its children: for data that names
    some.  Without the right to that the machine's ports have to do."""
    if os.geteuid() != 0:
        return
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        return
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as s:
        fcntl.ioctl(s, 0x8914, struct.pack("16sH14s", b"lo", 1, b""))  # SIOCSIFFLAGS, IFF_UP
