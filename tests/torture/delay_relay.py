"""delay_relay.py ROUND_TRIP_MS HOST:PORT...

Passes connections on to each address after a delay. It prints the endpoints at which it listens, and ends with its input.
"""

import asyncio
import contextlib
import functools
import sys


async def pump(source, target, delay):
    loop = asyncio.get_running_loop()
    with contextlib.suppress(OSError):
        while data := await source.read(1 << 18):
            loop.call_later(delay, lambda data=data: target.is_closing() or target.write(data))
    await asyncio.sleep(delay)
    target.close()


async def join(address, delay, near_reader, near_writer):
    try:
        far_reader, far_writer = await asyncio.open_connection(*address.split(":"))
    except OSError:
        near_writer.close()
        return
    await asyncio.gather(pump(near_reader, far_writer, delay), pump(far_reader, near_writer, delay))


async def main():
    delay = float(sys.argv[1]) / 2000
    servers = [await asyncio.start_server(functools.partial(join, address, delay), "127.0.0.1", 0) for address in sys.argv[2:]]
    print(",".join("127.0.0.1:%d" % server.sockets[0].getsockname()[1] for server in servers), flush=True)
    await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(main())
