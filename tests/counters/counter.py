"""The Python application of `make bench`. It runs a replica, and measures asyncio proposals through it for each line of JSON on stdin."""

from __future__ import annotations

import asyncio
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import outrigger


class Counter:
    value = 0
    # Set in the one replica that computes. The others stand for pods on other nodes, and must not take its CPU.
    is_offering = False

    def apply(self, command: bytes) -> bytes:
        if command == b"slow":
            time.sleep(0.01)
        elif command == b"busy" and self.is_offering:
            end = time.thread_time() + 0.01
            while time.thread_time() < end:
                pass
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


def offer(command: str, threads: bool, rate: float, seconds: float, timeout: float) -> dict[str, float]:
    Counter.is_offering = True
    begin = time.monotonic()
    due = [begin + number / rate for number in range(int(rate * seconds))]
    outcomes, read_ms = offer_from_threads(command.encode(), due, timeout) if threads else asyncio.run(offer_from_tasks(command.encode(), due, timeout))
    kinds = {"succeeded": bytes, "refused": TimeoutError, "unknown": outrigger.OutcomeUnknown}
    counts = {name: sum(isinstance(outcome, kind) for outcome in outcomes) for name, kind in kinds.items()}
    if sum(counts.values()) != len(outcomes):
        raise RuntimeError(f"unexpected outcomes among {set(map(type, outcomes))}")
    return {**counts, "read_ms": read_ms, "seconds": time.monotonic() - begin}


async def offer_from_tasks(command: bytes, due: list[float], timeout: float) -> tuple[list[bytes | BaseException], float]:
    calls = []
    for when in due:
        if (early := when - time.monotonic()) > 0:
            await asyncio.sleep(early)
        calls.append(asyncio.ensure_future(application.propose(command, timeout=timeout)))
    ended = time.monotonic()
    await application.read(lambda _: None)
    read_ms = (time.monotonic() - ended) * 1000
    return await asyncio.gather(*calls, return_exceptions=True), read_ms


def offer_from_threads(command: bytes, due: list[float], timeout: float) -> tuple[list[bytes | BaseException], float]:
    """The calls share the replica's process, and so its interpreter lock."""
    with outrigger.connect() as client, ThreadPoolExecutor(len(due)) as pool:
        calls = []
        for when in due:
            if (early := when - time.monotonic()) > 0:
                time.sleep(early)
            calls.append(pool.submit(client.propose, command, timeout=timeout))
        ended = time.monotonic()
        asyncio.run(application.read(lambda _: None))
        read_ms = (time.monotonic() - ended) * 1000
        return [call.exception() or call.result() for call in calls], read_ms


application = outrigger.aio.start(Counter)
for line in sys.stdin:
    load = json.loads(line)
    print(json.dumps(offer(**load) if "rate" in load else asyncio.run(measure(**load))), flush=True)
application.stop()
