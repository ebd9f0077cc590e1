"""Both nats-server and refjs pass the vectors over TCP."""

import sys
from pathlib import Path
from typing import Final

import pytest

from refjs.conform import corpus
from refjs.conform.check_server import link_factory, run_vectors
from refjs.conform.releases import known_failure_baseline
from refjs.conform.running.run import run
from refjs.core.types.release_behaviour import DEFAULT
from refjs.testing.peer import RealServer, RefjsServer
from tests.conform.helpers import complaints, skipped
from tests.released_server import followed

OPERATED: Final = ("clusters/*", "configuration/*", "recovery/*", "reload/*")
"""The vectors that stop servers or change their configuration."""


@pytest.mark.peer
@pytest.mark.long
def test_every_vector_passes_on_nats_server(nats_server_binary: Path) -> None:
    """nats-server passes every vector, except those for other releases and those for its known defects."""
    excused = known_failure_baseline(followed().release)
    with RealServer(binary=nats_server_binary) as server:
        report = run(server.url, link_factory(server.url), corpus.load_vectors(), salt="test", jobs=8, baseline=excused)
    assert complaints(report) == []
    assert skipped(report) <= ({"not", "until"} if followed() == DEFAULT else {"not", "since", "until"})


def test_every_vector_passes_on_refjs_over_tcp() -> None:
    """``refjs serve`` passes every vector while it imitates the release, as the in-process broker does."""
    with RefjsServer("--release", DEFAULT.release) as server:
        report = run(server.url, link_factory(server.url), corpus.load_vectors(), salt="test", jobs=8)
    assert complaints(report) == []
    assert skipped(report) <= {"not", "until"}


@pytest.mark.peer
@pytest.mark.slow
def test_nats_server_passes_restart_config_and_cluster_vectors(nats_server_binary: Path) -> None:
    """nats-server passes every vector about restarts, kills, configurations and clusters."""
    report = run_vectors(start=f"{nats_server_binary} -c {{config}}", vectors=OPERATED)
    assert complaints(report) == []
    assert "not" not in skipped(report)


@pytest.mark.slow
def test_refjs_passes_restart_config_and_cluster_vectors() -> None:
    """``refjs serve`` passes every vector about restarts, kills, configurations and clusters."""
    report = run_vectors(start=f"{sys.executable} -m refjs serve -c {{config}}", vectors=OPERATED)
    assert complaints(report) == []
    assert "not" not in skipped(report)
