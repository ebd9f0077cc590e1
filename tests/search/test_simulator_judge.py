"""The simulator's judge accepts the traces that it once failed."""

from pathlib import Path

import pytest

from refjs.conform.traces import trace
from tests.search import simulator


@pytest.mark.long
@pytest.mark.req("CON-POS-013")
def test_restart_may_delay_a_deletion_for_inactivity_by_exactly_the_tolerance() -> None:
    """The restart delays the advisory by 30 ms, and the simulated network adds another millisecond."""
    found = trace.read(Path(__file__).with_name("found") / "simulator-inactivity-shift-at-tolerance.json")
    assert simulator.decide(found, 21).failure == ""


@pytest.mark.long
@pytest.mark.req("STR-SRC-007")
def test_source_of_an_interest_stream_is_connected_before_the_first_client_after_a_power_failure() -> None:
    """The creation of the source's durable consumer needs an fsync of its own."""
    found = trace.read(
        Path(__file__).with_name("found") / "simulator-source-of-interest-stream-after-power-failure.json"
    )
    assert simulator.decide(found, 10).failure == ""


@pytest.mark.long
@pytest.mark.parametrize(("name", "seed"), [("unpin-of-missing-consumer", 718), ("restored-consumer-advisory", 327)])
def test_cluster_that_differs_from_one_server_as_nats_server_does_passes(name: str, seed: int) -> None:
    """A cluster looks up a consumer before it reads an UNPIN request, and announces each restored consumer."""
    found = trace.read(Path(__file__).with_name("found") / f"simulator-{name}.json")
    assert simulator.decide(found, seed).failure == ""
