"""A streaming save or load needs at most 1.5 times the state's size in memory."""

from __future__ import annotations

from driver import Driver

STATE_BYTES = 64 << 20


def test_streaming_keeps_peak_memory_low(language: str, start_cluster) -> None:
    (member,) = start_cluster(1, limit="80MiB")
    saver = Driver(language, member, "stream")
    saver.propose("add 1")
    empty = saver.process.peak_bytes()
    saver.propose(f"fill {STATE_BYTES}")
    member.save()
    assert member.application()["snapshot_bytes"] > STATE_BYTES
    saving = (saver.process.peak_bytes() - empty) / STATE_BYTES
    saver.kill()

    # Python's gRPC receives on other threads, so what the disk has not taken yet could pile up in memory.
    loader = Driver(language, member, "slow-disk" if language == "python" else "stream")
    assert (loader.read(), loader.loads()) == (f"1 0 {STATE_BYTES}", 1)
    loading = (loader.process.peak_bytes() - empty) / STATE_BYTES
    print(f"{language}: peak memory above an empty process is {saving:.2f}x the state to save, {loading:.2f}x to load")
    # The lower bound shows that the state itself was measured.
    assert 0.9 < saving <= 1.5 and 0.9 < loading <= (1.2 if language == "python" else 1.5)
