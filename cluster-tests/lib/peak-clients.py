"""The clients of the scenario overload. They arrive at random, whatever the servers do.

Usage: peak-clients.py SEED VIP PORT:SERVERS:PERCENT:SECONDS...

Each server can answer ten requests a second. A service gets 70% of that, then PERCENT for SECONDS,
and 70% again for 15 s. The output has one line for each service. `failed_later` leaves out the
requests before the peak has lasted 5 s.
"""

import asyncio
import random
import sys

CAPACITY = 10
USUAL_PERCENT = 70
BEFORE_S = 2
AFTER_S = 15
ONSET_S = 5
TIMEOUT_S = 3


async def fetch(vip: str, port: int) -> bytes:
    reader, writer = await asyncio.open_connection(vip, port)
    try:
        writer.write(b"GET / HTTP/1.0\r\n\r\n")
        return await reader.read()
    finally:
        writer.close()


async def latency(vip: str, port: int) -> float:
    """Returns TIMEOUT_S for a failed request."""
    loop = asyncio.get_running_loop()
    started = loop.time()
    try:
        response = await asyncio.wait_for(fetch(vip, port), TIMEOUT_S)
    except (OSError, asyncio.TimeoutError):
        return TIMEOUT_S
    return loop.time() - started if response.startswith(b"HTTP/1.0 200") else TIMEOUT_S


async def load(seed: str, vip: str, service: str) -> None:
    port, servers, percent, peak_s = map(int, service.split(":"))
    # The same arrivals for every balancer.
    chance = random.Random(f"{seed} {servers} {percent}")
    loop = asyncio.get_running_loop()
    started = loop.time()
    requests = []
    at = 0.0
    early = 0
    while at < BEFORE_S + peak_s + AFTER_S:
        await asyncio.sleep(started + at - loop.time())
        requests.append(asyncio.create_task(latency(vip, port)))
        early += at < BEFORE_S + ONSET_S
        share = percent if BEFORE_S <= at < BEFORE_S + peak_s else USUAL_PERCENT
        at += chance.expovariate(servers * CAPACITY * share / 100)
    latencies = await asyncio.gather(*requests)
    failures = [took >= TIMEOUT_S for took in latencies]
    p99_ms = round(1000 * sorted(latencies)[len(latencies) * 99 // 100])
    counts = f"sent={len(latencies)} failed={sum(failures)} failed_later={sum(failures[early:])}"
    print(f"port={port} {counts} p99_ms={p99_ms}", flush=True)


async def main(seed: str, vip: str, *services: str) -> None:
    await asyncio.gather(*(load(seed, vip, service) for service in services))


asyncio.run(main(*sys.argv[1:]))
