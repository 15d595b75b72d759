"""The Python application of `make bench`. It runs a replica, and measures asyncio proposals through it for each line of JSON on stdin."""

from __future__ import annotations

import asyncio
import json
import sys
import time

import outrigger


class Counter:
    value = 0

    def apply(self, command: bytes) -> bytes:
        if command == b"slow":
            time.sleep(0.01)
        self.value += len(command)
        return self.value.to_bytes(8, "little")

    def save(self) -> bytes:
        return self.value.to_bytes(8, "little")

    def load(self, state: bytes) -> None:
        self.value = int.from_bytes(state, "little")


async def measure(clients: int, command_bytes: int, seconds: float) -> dict[str, float]:
    begin, command = time.monotonic(), bytes(command_bytes)
    latencies: list[float] = []

    async def client() -> None:
        while (start := time.monotonic()) < begin + seconds:
            await application.propose(command)
            latencies.append(time.monotonic() - start)

    await asyncio.gather(*[client() for _ in range(clients)])
    elapsed = time.monotonic() - begin
    latencies.sort()
    percentiles = {f"p{each}_ms": latencies[len(latencies) * each // 100] * 1000 for each in (50, 99)}
    return {"clients": clients, "requests": len(latencies), "seconds": elapsed, **percentiles}


async def offer(rate: float, seconds: float, timeout: float) -> dict[str, float]:
    outcomes = dict.fromkeys(["succeeded", "refused", "unknown"], 0)

    async def call() -> None:
        try:
            await application.propose(b"slow", timeout=timeout)
            outcomes["succeeded"] += 1
        except TimeoutError:
            outcomes["refused"] += 1
        except outrigger.OutcomeUnknown:
            outcomes["unknown"] += 1

    begin, calls = time.monotonic(), []
    for number in range(int(rate * seconds)):
        if (early := begin + number / rate - time.monotonic()) > 0:
            await asyncio.sleep(early)
        calls.append(asyncio.ensure_future(call()))
    ended = time.monotonic()
    await application.read(lambda _: None)
    read_ms = (time.monotonic() - ended) * 1000
    await asyncio.gather(*calls)
    return {**outcomes, "read_ms": read_ms, "seconds": time.monotonic() - begin}


application = outrigger.aio.start(Counter)
for line in sys.stdin:
    load = json.loads(line)
    print(json.dumps(asyncio.run(offer(**load) if "rate" in load else measure(**load))), flush=True)
application.stop()
