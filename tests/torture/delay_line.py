"""delay_line.py MILLISECONDS MBIT DEVICE...

Passes each IPv4 packet from one TUN device to another after a delay, for kernels without netem. The last byte of the
destination address is the number of the device, from 1. It prints a line once the devices exist, and ends with its input.
Unless MBIT is 0, each link carries that many Mbit/s in each direction, and drops what does not fit into its queue.
"""

import collections
import contextlib
import fcntl
import heapq
import os
import select
import struct
import sys
import time

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000
DESTINATION_END = 19  # in the IPv4 header
QUEUE_SECONDS = 0.1


def create(name):
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
    return device


def forward(devices, delay, bytes_per_second):
    queue = []
    busy_until = collections.defaultdict(float)
    while True:
        wait = max(0, queue[0][0] - time.monotonic()) if queue else None
        for source in select.select([sys.stdin, *devices.values()], [], [], wait)[0]:
            if source is sys.stdin:
                return
            packet = os.read(source, 1 << 16)
            if packet[0] >> 4 == 4 and packet[DESTINATION_END] in devices:
                link, now = (source, packet[DESTINATION_END]), time.monotonic()
                if busy_until[link] - now <= QUEUE_SECONDS:
                    busy_until[link] = max(now, busy_until[link]) + (len(packet) / bytes_per_second if bytes_per_second else 0)
                    heapq.heappush(queue, (busy_until[link] + delay, packet))
        while queue and queue[0][0] <= time.monotonic():
            _, packet = heapq.heappop(queue)
            with contextlib.suppress(OSError):  # the device is down
                os.write(devices[packet[DESTINATION_END]], packet)


if __name__ == "__main__":
    DEVICES = dict(enumerate(map(create, sys.argv[3:]), 1))
    print("ready", flush=True)
    forward(DEVICES, float(sys.argv[1]) / 1000, float(sys.argv[2]) * 125000)
