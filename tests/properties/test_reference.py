"""A whole server, driven through the JetStream API, behaves like ``refjs.reference``."""

from __future__ import annotations

import os
from collections import Counter
from typing import Final

import pytest

from refjs.reference import JetStream, StreamConfig
from tests.properties.reference_scripts import Session
from tests.support.wire_jetstream import VirtualLink, WireJetStream

SEEDS: Final = 800 if os.environ.get("HYPOTHESIS_PROFILE") == "nightly" else 70
MUST_BE_REACHED: Final = {
    *("duplicate", "redelivered", "exhausted", "paced", "full"),
    *("10054", "10060", "10070", "10071", "10077", "10100", "10109", "10111", "10116", "10165", "10166"),
    *("404 No Messages", "408 Request Timeout", "408 Requests Pending", "409 Consumer Deleted"),
}


@pytest.mark.req(
    "STR-PUB-007", "STR-DUP-001", "STR-DUP-002", "STR-EXP-002", "STR-EXP-003", "STR-ROL-001", "STR-LIM-001",
    "STR-LIM-002", "STR-LIM-003", "STR-LIM-004", "STR-LIM-005", "STR-LIM-010", "STR-INF-007", "STR-UPD-007",
    "STR-RET-001", "STR-RET-002", "STR-RET-005", "STR-RET-006", "CON-POS-009", "CON-POS-011", "CON-DLV-007",
    "CON-DLV-008", "CON-ACK-004", "CON-ACK-005", "CON-ACK-011", "CON-ACK-012", "CON-ACK-013", "CON-PUL-012",
)  # fmt: skip
def test_a_server_behaves_like_the_reference() -> None:
    """Every reply, delivery, status and counter of a random session equals that of the reference."""
    seen = Counter[str]()
    for seed in range(SEEDS):
        session = Session(seed, VirtualLink())
        session.run(steps=30)
        seen += session.seen
    assert MUST_BE_REACHED - set(seen) == set()


@pytest.mark.parametrize("config", [StreamConfig(sealed=True), StreamConfig(max_age=1)])
def test_an_invalid_stream_is_rejected_with_the_servers_text(config: StreamConfig) -> None:
    """The reference cannot be created with settings that the server rejects."""
    with pytest.raises(ValueError, match=r"sealed|100ms") as server:
        WireJetStream(VirtualLink(), config)
    with pytest.raises(ValueError, match=str(server.value)):
        JetStream(config)
