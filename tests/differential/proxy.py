#!/usr/bin/env python3
"""proxy.py MILLISECONDS FROM:TO...: forwards loopback ports, and delays the bytes in both directions."""

import asyncio
import functools
import sys


async def forward(reader, writer, delay):
    queue, clock = asyncio.Queue(), asyncio.get_running_loop().time

    async def deliver():
        while True:
            due, data = await queue.get()
            await asyncio.sleep(due - clock())
            if not data or writer.is_closing():
                return writer.close()
            writer.write(data)

    delivery = asyncio.create_task(deliver())
    try:
        while data := await reader.read(1 << 18):
            queue.put_nowait((clock() + delay, data))
    except OSError:
        pass
    queue.put_nowait((0, b""))
    await delivery


async def connect(port, delay, reader, writer):
    try:
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", port)
    except OSError:
        return writer.close()
    await asyncio.gather(forward(reader, far_writer, delay), forward(far_reader, writer, delay))


async def main(delay, *routes):
    for route in routes:
        source, target = map(int, route.split(":"))
        await asyncio.start_server(functools.partial(connect, target, float(delay) / 1000), "127.0.0.1", source)
    print("ready", flush=True)
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
