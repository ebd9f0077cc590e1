"""An upgrade from a release in the Git history changes nothing that a store holds.

``python -m tests.release.upgrades`` runs the same judge on new traces. See docs/run-the-server/upgrading.md.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import cache
from typing import Final

import pytest

from refjs.conform.traces.trace import Trace
from refjs.core.replica import stream_log
from tests.release.upgrades.generator import ALREADY_DUE, generate_trace
from tests.release.upgrades.judge import make_judge
from tests.release.upgrades.versions import Release, run_release
from tests.release.upgrades.written_traces import publish_empty_token_to_full_stream, start_trace
from tests.support.released_refjs import COMMITS, PREVIOUS

pytestmark = [pytest.mark.needs("git"), pytest.mark.long]

Releases = Callable[[str], Release]

_SEARCHES: Final = [
    (PREVIOUS, "standalone", 60),
    (PREVIOUS, "r1", 3),
    (PREVIOUS, "r3", 4),
    *((version, "standalone", 12) for version in COMMITS if version != PREVIOUS),
]


@pytest.fixture(scope="module", name="releases")
def _releases() -> Iterator[Releases]:
    """Provide a function that returns a release, which it starts at the first call."""
    with ExitStack() as stack:
        yield cache(lambda version: stack.enter_context(run_release(version)))


def fire_schedule_with_padded_header() -> Trace:
    """Version 0.3.0 removes the padding from the fired message, and 0.4.0 keeps it."""
    builder = start_trace("", allow_msg_schedules=True)
    schedule = {"Nats-Schedule": ALREADY_DUE, "Nats-Schedule-Target": "%.b", "Padded": "  value"}
    builder.publish("%.a", "fired", headers=schedule)
    builder.wait(1_000)
    return builder.trace()


def ack_empty_token_on_one_of_two_consumers() -> Trace:
    """Version 0.3.0 removes the message at the first ack, and 0.4.0 keeps it for the other consumer."""
    builder = start_trace("CD")
    builder.publish("%.t.x", "first")
    builder.publish("%.t.a", "second")
    builder.update(subjects=["%.>"], storage="file", retention="interest")
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 1}, kind="pull")
    builder.ack("%S.C", 1)
    return builder.trace()


def checkpoint_consumer_that_missed_empty_token() -> Trace:
    """The secure delete writes a checkpoint, in which 0.3.0 stores too low a ``num_pending``."""
    builder = start_trace("C")
    builder.publish("%.t.x", "first")
    builder.update(subjects=["%.>"], storage="file")
    builder.publish("%.a", "second")
    builder.ask("STREAM.MSG.DELETE.%S", {"seq": 2})
    return builder.trace()


_CHANGED_RULES: Final = [
    publish_empty_token_to_full_stream,
    fire_schedule_with_padded_header,
    ack_empty_token_on_one_of_two_consumers,
]


@pytest.mark.parametrize(("version", "deployment", "traces"), _SEARCHES)
def test_store_of_a_random_trace_is_unchanged_after_an_upgrade(
    releases: Releases, version: str, deployment: str, traces: int
) -> None:
    """The release plays every trace to its end, and this version shows the same after a kill and after a shutdown."""
    judge = make_judge(releases(version), deployment)
    verdicts = {number: judge.decide(generate_trace(0, number), number) for number in range(traces)}
    assert {number: verdict.failure for number, verdict in verdicts.items() if verdict.failure} == {}
    assert [number for number, verdict in verdicts.items() if not verdict.judged.steps] == []


@pytest.mark.parametrize("build", [*_CHANGED_RULES, checkpoint_consumer_that_missed_empty_token])
@pytest.mark.parametrize(("version", "deployment"), [("0.3.0", "standalone"), ("0.4.0", "standalone"), ("0.3.0", "r3")])
def test_entry_whose_rule_changed_in_0_4_0_keeps_its_outcome(
    releases: Releases, version: str, deployment: str, build: Callable[[], Trace]
) -> None:
    """Both releases wrote the same bytes for these entries, and applied them differently."""
    verdict = make_judge(releases(version), deployment).decide(build(), 0)
    assert (verdict.failure, verdict.judged) == ("", build())


@pytest.mark.parametrize("build", _CHANGED_RULES)
def test_judge_fails_if_entries_of_0_3_0_get_the_current_rules(
    releases: Releases, build: Callable[[], Trace], monkeypatch: pytest.MonkeyPatch
) -> None:
    """This is the bug of 0.4.0."""
    monkeypatch.setattr(stream_log, "is_migrated_from_format_5", lambda _disk: False)
    assert "/message/" in make_judge(releases("0.3.0"), "standalone").decide(build(), 0).failure
