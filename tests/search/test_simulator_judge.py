"""The simulator's judge accepts the traces on which it once raised a false alarm."""

from __future__ import annotations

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
