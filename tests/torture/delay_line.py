"""delay_line.py MILLISECONDS DEVICE...

Passes each IPv4 packet from one TUN device to another after a delay, for kernels without netem. The last byte of the
destination address is the number of the device, from 1. It prints a line once the devices exist, and ends with its input.
"""

import collections
import contextlib
import fcntl
import os
import select
import struct
import sys
import time

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000
DESTINATION_END = 19  # in the IPv4 header


def create(name):
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
    return device


def forward(devices, delay):
    queue = collections.deque()
    while True:
        wait = max(0, queue[0][0] - time.monotonic()) if queue else None
        for source in select.select([sys.stdin, *devices.values()], [], [], wait)[0]:
            if source is sys.stdin:
                return
            packet = os.read(source, 1 << 16)
            if packet[0] >> 4 == 4 and packet[DESTINATION_END] in devices:
                queue.append((time.monotonic() + delay, packet))
        while queue and queue[0][0] <= time.monotonic():
            _, packet = queue.popleft()
            with contextlib.suppress(OSError):  # the device is down
                os.write(devices[packet[DESTINATION_END]], packet)


if __name__ == "__main__":
    DEVICES = dict(enumerate(map(create, sys.argv[2:]), 1))
    print("ready", flush=True)
    forward(DEVICES, float(sys.argv[1]) / 1000)
