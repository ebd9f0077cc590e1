"""The shrunk traces in ``found`` once failed under the storage model's faults."""

from pathlib import Path

import pytest

from refjs.conform.traces import trace
from tests.search import storage


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "seed", "fault"),
    [
        ("ttl-enabled-after-damage", 88, "damage everywhere"),
        ("wiped-server-votes", 146, "wipe"),
        ("schedule-damaged-everywhere", 25, "damage everywhere"),
        ("consumer-deletion-damaged", 26, "damage"),
        ("sealed-stream-scales", 42, "3 replicas"),
        ("last-publish-accepted-before-damage", 158, "damage everywhere"),
        ("last-publish-refused-before-damage", 40, "damage everywhere"),
        ("resend-after-secure-delete", 3, "resend"),
        ("restart-before-checkpoint-is-deleted", 81, "read outage"),
    ],
)
def test_trace_that_once_failed_now_passes_under_its_fault(name: str, seed: int, fault: str) -> None:
    """The model raises an exception for a failure. The seed must still choose the fault that the trace needs."""
    verdict = storage.decide(trace.read(Path(__file__).with_name("found") / f"{name}.json"), seed)
    assert fault in verdict.features
