"""Stops, kills or freezes a member of a running cluster, and measures how long writes wait."""

import asyncio
import contextlib
import json
import os
import signal
import time
from typing import Any, Callable

from sides import cluster

SIGNALS = {"stopped": signal.SIGTERM, "killed": signal.SIGKILL, "frozen": signal.SIGSTOP}
PUT_INTERVAL_S = 0.01
GET_INTERVAL_S = 0.05  # often enough that every member holds a read lease
WARM_S = 1
LIMIT_S = 20


async def request(port: int, method: str, successes: list[float]) -> None:
    """Calls the JSON gateway, and records when the call succeeded."""
    body = json.dumps({"key": "aw=="})
    with contextlib.suppress(OSError):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        with contextlib.closing(writer):
            writer.write(b"POST /v3/kv/%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (
                method.encode(), len(body), body.encode()))
            if b" 200 " in await reader.readline():
                successes.append(time.monotonic())


async def repeat(port: int, method: str, interval_s: float, successes: list[float]) -> None:
    """Does not wait for responses, so a request that was lost with the leader delays no other."""
    async with asyncio.TaskGroup() as group:
        while True:
            group.create_task(request(port, method, successes))
            await asyncio.sleep(interval_s)


def echo_ms(root: str, name: str) -> float:
    began = time.monotonic()
    with open(os.path.join(root, name), "w") as f:
        f.write("x\n")
    return (time.monotonic() - began) * 1e3


async def measure(api: Any, victim: int, survivor: int, fault: str, roots: dict[str, str]) -> dict[str, float]:
    puts: list[float] = []
    load = [asyncio.create_task(repeat(port, "range", GET_INTERVAL_S, [])) for port in api.clients]
    load.append(asyncio.create_task(repeat(api.clients[survivor], "put", PUT_INTERVAL_S, puts)))
    await asyncio.sleep(WARM_S)
    del puts[:-1]
    api.processes[victim].send_signal(SIGNALS[fault])
    struck = time.monotonic()
    await asyncio.sleep(0.005)  # for the signal to take effect
    echoes = await asyncio.gather(*(asyncio.to_thread(echo_ms, root, name) for name, root in roots.items()))
    while not puts or puts[-1] < struck + 1:
        if time.monotonic() > struck + LIMIT_S:
            raise RuntimeError("%s accepts no write %d s after a member was %s" % (api.name, LIMIT_S, fault))
        await asyncio.sleep(0.05)
    for task in load:
        task.cancel()
    return dict(zip(roots, echoes), pause_ms=max(b - a for a, b in zip(puts, puts[1:])) * 1e3)


def mount_at(api: Any, member: int, directory: Callable[[], str]) -> Any:
    """A remote mount chooses its member at random, so this starts mounts until one uses that member."""
    while True:
        with contextlib.ExitStack() as cleanup:
            remote = cluster.remote.Remote(directory(), api.endpoints())
            remote.binary = api.binary
            cleanup.callback(remote.close)
            remote.start()
            cluster.tap.wait_until(lambda: "connected to " in remote.output(), LIMIT_S, "the mount's connection")
            if "connected to " + api.endpoints(member) in remote.output():
                cleanup.pop_all()
                return remote


def strike(api: Any, role: str, fault: str, directory: Callable[[], str]) -> dict[str, float]:
    """Returns `pause_ms`, and for keelfs the times of an echo, `member_ms` and `remote_ms`. The member then runs again."""
    leader = api.find_leader()
    victim, survivor = leader if role == "leader" else (leader + 1) % 3, (leader + 2) % 3
    with contextlib.ExitStack() as cleanup:
        roots = {}
        if api.mounts:
            remote = mount_at(api, victim, directory)
            cleanup.callback(remote.close)
            roots = {"member_ms": api.mounts[survivor], "remote_ms": remote.root}
        for name, root in roots.items():
            echo_ms(root, name)
        cleanup.callback(api.processes[victim].send_signal, signal.SIGCONT)
        result = asyncio.run(measure(api, victim, survivor, fault, roots))
    if fault != "frozen":
        api.restart(victim)
    api.wait_ready()
    return result
