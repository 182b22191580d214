"""The clients of the scenario ordinary-day: the same load on every service, and the harm to it.

Prints "event" when the event is due, and at the end one line of counts for each service:

    failed   requests without a correct response within 3 s
    slow     requests with a correct response that took over a second
    broken   long connections that ended with an error, although their server would have kept them
    hanging  long connections that waited for 10 s, and got neither data nor an error

Requests come three at a time, so that round robin gives one to each server wherever its pointer
stands. The event is due just before such a burst, which is the worst moment for every balancer.
"""

import argparse
import asyncio
import contextlib
import itertools
import time
from collections.abc import Iterator

SERVERS = ("r1", "r2", "r3")
# The long connections of each server. Each comes from a client address of its own.
KINDS = ("busy", "busy", "idle", "download", "download")
REQUEST_TIMEOUT = 3
SLOW = 1
PATIENCE = 10
BURST_INTERVAL = 0.15
# Times are in seconds from the event.
FIRST_BURST = 0.005 - 7 * BURST_INTERVAL
# Sessions and downloads are active between two events, which come at whole seconds.
LONG_START = -0.75
LONG_INTERVAL = 0.5
CHUNK_BYTES = 20_000

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("services", nargs="+", metavar="NAME=ADDRESS:PORT")
    add("--sources", nargs="+", required=True, help="the client addresses")
    add("--event-at", type=float, required=True, help="Unix time of the event")
    add("--seconds", type=int, required=True, help="how long the load lasts after the event")
    add("--peak", type=int, default=0, help="seconds of twice as many requests")
    add("--downloads", type=int, nargs=3, default=[6] * 3, help="when each server's downloads end")
    add("--killed", nargs="*", default=[], help="servers that lose all their connections")
    add("--stopped", nargs="*", default=[], help="servers that finish only their downloads")
    return parser.parse_args()


OPTIONS = arguments()
EVENT: float = OPTIONS.event_at - time.time() + time.monotonic()


def now() -> float:
    return time.monotonic() - EVENT


async def sleep_until(moment: float) -> None:
    await asyncio.sleep(moment - now())


def burst_times() -> Iterator[float]:
    moment = FIRST_BURST
    while moment < OPTIONS.seconds:
        yield moment
        moment += BURST_INTERVAL / 2 if 0 < moment < OPTIONS.peak else BURST_INTERVAL


def is_doomed(server: str, kind: str) -> bool:
    return server in OPTIONS.killed or (server in OPTIONS.stopped and kind != "download")


class Service:
    """The clients of one service."""

    def __init__(self, text: str) -> None:
        self.name, target = text.split("=")
        self.address, self.port = target.split(":")
        # With persistence these addresses stay with the server of their long connection.
        self.sources: dict[str, list[str]] = {server: [] for server in SERVERS}
        self.sent = 0
        self.slow = 0
        self.failures: list[float] = []
        self.long = {"broken": 0, "hanging": 0, "doomed_survivors": 0}
        self.notes: list[str] = []

    async def get(self, source: str, path: str) -> Connection:
        reader, writer = await asyncio.open_connection(
            self.address, int(self.port), local_addr=(source, 0)
        )
        writer.write(f"GET {path} HTTP/1.0\r\n\r\n".encode())
        return reader, writer

    async def request(self, source: str) -> None:
        sent_at = now()
        self.sent += 1
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT):
                reader, writer = await self.get(source, "/")
                with contextlib.closing(writer):
                    response = await reader.read()
            if response.partition(b"\r\n\r\n")[2].decode() not in SERVERS:
                raise EOFError
            if now() - sent_at > SLOW:
                self.slow += 1
        except (OSError, EOFError) as error:
            if not self.failures:
                self.notes.append(f"first_failure/{type(error).__name__}@{now():.2f}")
            self.failures.append(sent_at)

    async def place(self, kind: str, unused: Iterator[str]) -> dict[str, Connection]:
        """Opens a long connection to each server."""
        placed: dict[str, Connection] = {}
        spare = []
        path = "/download" if kind == "download" else "/session"
        while len(placed) < len(SERVERS):
            source = next(unused)
            async with asyncio.timeout(REQUEST_TIMEOUT):
                reader, writer = await self.get(source, path)
                server = (await reader.readuntil(b"\n")).decode().strip()
            if server in placed:
                spare.append(writer)
            else:
                placed[server] = reader, writer
                self.sources[server].append(source)
        for writer in spare:
            writer.close()
        return placed

    async def use(self, server: str, kind: str, connection: Connection) -> None:
        reader, writer = connection
        await sleep_until(LONG_START)
        if kind == "download":
            chunks = int((OPTIONS.downloads[SERVERS.index(server)] - LONG_START) / LONG_INTERVAL)
            writer.write(b"%d\n" % chunks)
            for _ in range(chunks):
                async with asyncio.timeout(PATIENCE):
                    await reader.readexactly(CHUNK_BYTES)
            return
        count = int((OPTIONS.seconds - LONG_START) / LONG_INTERVAL)
        for n in [count] if kind == "idle" else range(1, count + 1):
            await sleep_until(LONG_START + n * LONG_INTERVAL)
            writer.write(b".")
            async with asyncio.timeout(PATIENCE):
                await reader.readexactly(1)

    async def judge(self, server: str, kind: str, connection: Connection) -> None:
        try:
            with contextlib.closing(connection[1]):
                await self.use(server, kind, connection)
            outcome = "doomed_survivors" if is_doomed(server, kind) else None
        except TimeoutError:
            outcome = "hanging"
        except (OSError, EOFError):
            outcome = None if is_doomed(server, kind) else "broken"
        if outcome:
            self.long[outcome] += 1
            self.notes.append(f"{server}/{kind}/{outcome}@{now():.1f}")

    async def run(self) -> None:
        unused = iter(OPTIONS.sources)
        async with asyncio.TaskGroup() as tasks:
            for kind in KINDS:
                for server, connection in (await self.place(kind, unused)).items():
                    tasks.create_task(self.judge(server, kind, connection))
            if now() > FIRST_BURST:
                raise RuntimeError(f"{self.name}: the long connections were opened too late")
            clients = itertools.cycle(zip(*self.sources.values()))
            for moment in burst_times():
                await sleep_until(moment)
                for source in next(clients):
                    tasks.create_task(self.request(source))

    def report(self) -> str:
        fields = {
            "sent": self.sent,
            "failed": len(self.failures),
            "slow": self.slow,
            **self.long,
            "failed_before": sum(sent_at < 0 for sent_at in self.failures),
            "first_failed_ms": round(min(self.failures, default=0) * 1000),
            "last_failed_ms": round(max(self.failures, default=0) * 1000),
        }
        return " ".join([self.name, *(f"{key}={n}" for key, n in fields.items()), *self.notes])


async def main() -> None:
    services = [Service(text) for text in OPTIONS.services]
    async with asyncio.TaskGroup() as tasks:
        for service in services:
            tasks.create_task(service.run())
        await sleep_until(0)
        print("event", flush=True)
    for service in services:
        print(service.report())


asyncio.run(main())
