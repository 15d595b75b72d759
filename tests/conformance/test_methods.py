"""A saved state is loaded by the counterpart of the method that wrote it, or not at all. test_release.py has the states without a record."""

from __future__ import annotations

from checks import assert_load_refused
from cluster import Member
from driver import Driver

MISSING_LOADER = {"python": "has no `load_from`", "go": "has no LoadStateFrom", "rust": "does not implement"}


def test_a_build_without_streaming_refuses_a_streamed_state_until_the_remedy_has_run(language: str, member: Member) -> None:
    def add_and_save(mode: str, total: int) -> None:
        replica = Driver(language, member, mode)
        assert (replica.propose("add 1"), replica.loads()) == (str(total), int(total > 1))
        member.save()
        replica.kill()

    add_and_save("bytes", 1)
    add_and_save("stream", 2)
    assert_load_refused(Driver(language, member, "bytes"), MISSING_LOADER[language])
    add_and_save("stream-off", 3)
    add_and_save("bytes", 4)
