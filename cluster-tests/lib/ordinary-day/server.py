"""The web server of the scenario ordinary-day. Each port behaves like a server of its own.

Usage: server.py NAME unlimited|limited|shedding PORT...

    GET /                   responds with NAME after 20 ms
    GET /health             responds at once
    GET /session            sends NAME, then echoes single bytes
    GET /download           sends NAME, reads a line with a number, and sends that many chunks

A `limited` server has one worker, which takes 100 ms for a page. /health waits in the same queue.
A `shedding` one is limited too, and responds with status 503 while four requests are waiting.
SIGUSR1 toggles status 503 for /health, and SIGUSR2 toggles a delay of 1 s for every response.
SIGTERM closes the listeners, and the server exits once its requests and downloads have finished.
"""

import asyncio
import contextlib
import functools
import os
import signal
import sys

CHUNK = bytes(20_000)
CHUNK_INTERVAL = 0.5
SHORT_QUEUE = 4


class Server:
    def __init__(self, name: str, capacity: str) -> None:
        self.name = name.encode()
        self.is_limited = capacity != "unlimited"
        self.is_shedding = capacity == "shedding"
        self.is_unready = False
        self.is_slow = False
        self.unfinished = 0

    def toggle_unready(self) -> None:
        self.is_unready = not self.is_unready

    def toggle_slow(self) -> None:
        self.is_slow = not self.is_slow

    async def lag(self) -> None:
        if self.is_slow:
            await asyncio.sleep(1)

    async def serve(
        self, worker: asyncio.Lock, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError):
            path = (await reader.readuntil(b"\r\n\r\n")).split()[1]
            if path == b"/session":
                return await self.session(reader, writer)
            if self.is_shedding and self.unfinished >= SHORT_QUEUE:
                return writer.write(b"HTTP/1.0 503 Service Unavailable\r\n\r\n")
            self.unfinished += 1
            try:
                if path == b"/download":
                    return await self.download(reader, writer)
                await self.lag()
                async with worker if self.is_limited else contextlib.nullcontext():
                    if not reader.at_eof():
                        writer.write(await self.response(path))
            finally:
                self.unfinished -= 1

    async def response(self, path: bytes) -> bytes:
        status = b"200 OK"
        if path != b"/health":
            await asyncio.sleep(0.1 if self.is_limited else 0.02)
        elif self.is_unready:
            status = b"503 Service Unavailable"
        return b"HTTP/1.0 %s\r\nContent-Length: %d\r\n\r\n%s" % (status, len(self.name), self.name)

    async def session(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(self.name + b"\n")
        while byte := await reader.read(1):
            await self.lag()
            writer.write(byte)

    async def download(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(self.name + b"\n")
        for _ in range(int(await reader.readuntil(b"\n"))):
            await asyncio.sleep(CHUNK_INTERVAL)
            if writer.is_closing():
                return
            writer.write(CHUNK)


async def main(name: str, capacity: str, *ports: str) -> None:
    server = Server(name, capacity)
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGUSR1, server.toggle_unready)
    loop.add_signal_handler(signal.SIGUSR2, server.toggle_slow)
    loop.add_signal_handler(signal.SIGTERM, stop.set)
    listeners = []
    for port in ports:
        serve = functools.partial(server.serve, asyncio.Lock())
        listeners.append(await asyncio.start_server(serve, "0.0.0.0", int(port), backlog=511))
    await stop.wait()
    for listener in listeners:
        listener.close()
    while server.unfinished:
        await asyncio.sleep(0.05)
    # Sessions end with the process.
    os._exit(0)


asyncio.run(main(*sys.argv[1:]))
