"""The core, the reference and nats-server agree on the error for an increment of a broken counter."""

import re
from collections.abc import Iterator
from contextlib import closing
from typing import Final

import pytest

from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import Trace
from refjs.reference import MILLISECOND, SECOND
from refjs.testing.peer import RealServer
from tests.search.reference import Comparison
from tests.search.reference_on_server import ServerPlayback

pytestmark = [pytest.mark.long, pytest.mark.peer("2.15.4")]

FEATURES: Final = dict.fromkeys(("allow_msg_counter", "allow_atomic", "allow_batched"), True)
INVALID_HEADERS: Final = (
    *("Nats-Expected-Stream:N", "Nats-TTL:x", "Nats-Rollup:sub", "Nats-Stream-Source:x", "Nats-Incr:x", "Nats-Incr:"),
    *("Nats-Schedule:@hourly", "Nats-Schedule-Next:purge", "Nats-Scheduler:x"),
)


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    """The URL of nats-server."""
    with RealServer() as server:
        yield server.url


def break_counter_with_marker() -> TraceBuilder:
    """Let the only increment expire. That breaks a counter only in refjs."""
    builder = TraceBuilder()
    builder.create(storage="memory", max_age=SECOND, subject_delete_marker_ttl=60 * SECOND, **FEATURES)
    builder.publish("%.a", "", headers={"Nats-Incr": "1"})
    builder.wait(1200)
    return builder


def break_counter_with_sources_header() -> TraceBuilder:
    """Store an invalid header. That breaks a counter only in nats-server."""
    builder = TraceBuilder()
    builder.create(storage="memory", subject_delete_marker_ttl=60 * SECOND, **FEATURES)
    builder.publish("%.a", "", headers={"Nats-Incr": "1", "Nats-Counter-Sources": "0"})
    return builder


def add_increment(builder: TraceBuilder, header: str, mode: str) -> Trace:
    """End the trace with an increment that has ``header``."""
    name, _, value = header.partition(":")
    headers = {"Nats-Incr": "1", name: value}
    if mode == "atomic":
        headers |= {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "1", "Nats-Batch-Commit": "1"}
    builder.request("fast.b.1.fail.1.0.$FI" if mode == "fast" else "increment", "%.a", "", headers)
    return builder.trace()


def read_last_error(trace: Trace, url: str) -> str:
    """Play the trace on nats-server, and return the code of the error that answers its last step."""
    with closing(ServerPlayback(trace, url)) as playback:
        for step in trace.steps:
            list(playback.play_next(separately=False))
            end = playback.now + 10 * SECOND
            while not playback.received(step.lane) and playback.now < end:
                playback.wait_until(playback.now + MILLISECOND)
        [code] = re.findall(rb'"err_code":(\d+)', b"".join(each.payload for each in playback.received(step.lane)))
    return code.decode()


@pytest.mark.req("STR-BAT-015", "STR-FST-007", "STR-PUB-007")
@pytest.mark.parametrize("mode", ["single", "atomic", "fast"])
@pytest.mark.parametrize("header", INVALID_HEADERS)
def test_invalid_increment_of_a_broken_counter_gets_the_error_of_nats_server(url: str, header: str, mode: str) -> None:
    """The message has two faults, so the order of the checks decides."""
    code = read_last_error(add_increment(break_counter_with_sources_header(), header, mode), url)
    comparison = Comparison(add_increment(break_counter_with_marker(), header, mode))
    assert (comparison.decide().failure, comparison.seen[code]) == ("", 1), code
