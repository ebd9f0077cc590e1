"""The vectors run against refjs in process, in virtual time, and they check every value that they expect."""

import json
from itertools import count
from typing import Final, final

import pytest

from refjs.conform import corpus
from refjs.conform.connections.inprocess import in_process
from refjs.conform.connections.link import Arrival, Link
from refjs.conform.corpus import Entry
from refjs.conform.language.vector import build_vector_from_json
from refjs.conform.running.run import Verdict, run
from refjs.core.types.units import Nanos
from tests.conform.helpers import complaints, skipped
from tests.conform.spoiled_vectors import expectations, spoiled

ENTRIES: Final = corpus.load_vectors()


@final
class _Stammering(Link):
    """A link to refjs that duplicates all of the server's output."""

    def __init__(self) -> None:
        self._link = in_process()()

    def open(self, conn: str, server: str = "") -> None:
        self._link.open(conn, server)

    def send(self, conn: str, data: bytes) -> None:
        self._link.send(conn, data)

    def arrivals(self, until: Nanos) -> list[Arrival]:
        return [Arrival(conn, data and data * 2) for conn, data in self._link.arrivals(until)]

    def close(self, conn: str) -> None:
        self._link.close(conn)

    def now(self) -> Nanos:
        return self._link.now()

    def close_all(self) -> None:
        self._link.close_all()


def test_duplicate_response_fails_the_vector() -> None:
    """A server that responds twice to each request fails with the expectation "one response"."""
    report = run("twice", _Stammering, corpus.choose(ENTRIES, ["api/*"], []), salt="test")
    assert {each.failure.expected for each in report.outcomes if each.failure is not None} == {"one response"}


@pytest.mark.parametrize("area", sorted({entry.area for entry in ENTRIES}))
def test_every_vector_passes_in_process(area: str) -> None:
    """refjs passes every vector in virtual time, so no real time is spent waiting."""
    report = run("in-process", in_process(), corpus.choose(ENTRIES, [f"{area}/*"], []), salt="test")
    assert complaints(report) == []
    assert skipped(report) <= {"not", "until"}


@pytest.mark.parametrize("release", ["2.10.25", "2.11.0", "2.11.11", "2.12.0", "2.12.6", "2.14.0", "2.14.6", "2.15.0"])
@pytest.mark.long
def test_every_vector_of_a_release_passes_in_its_profile(release: str) -> None:
    """With the profile of an older release, refjs passes the vectors that apply to that release."""
    report = run(release, in_process(release), ENTRIES, salt="test")
    assert report.profile.version == release
    assert complaints(report) == []


@pytest.mark.parametrize(("broken", "stay"), [(1, False), (30, True)])
def test_few_failures_in_a_parallel_run_are_retried_but_many_are_not(broken: int, *, stay: bool) -> None:
    """In a parallel run, a few failures may be due to chance and are retried. Many failures are not retried."""
    connect, opened = in_process(), count()

    def sometimes() -> Link:
        link = connect()
        if 0 < next(opened) <= broken:  # The first link identifies the server.
            vars(link)["send"] = lambda *_: None
        return link

    plain = [entry for entry in ENTRIES if entry.vector.required_server_control is None]
    report = run("in-process", sometimes, plain[:100], salt="test", jobs=2)
    assert bool(complaints(report)) == stay


@pytest.mark.long
def test_in_process_run_is_deterministic() -> None:
    """Two runs with the same names exchange the same bytes."""
    first, second = (run("in-process", in_process(), ENTRIES, salt="same") for _ in range(2))
    for one, other in zip(first.outcomes, second.outcomes, strict=True):
        assert one.transcript == other.transcript, one.entry.path


@pytest.mark.parametrize("area", sorted({entry.area for entry in ENTRIES}))
@pytest.mark.slow
def test_changing_any_expected_value_fails_the_vector(area: str) -> None:
    """Replacing any expected value makes the vector fail, which shows that every expectation is checked."""
    entries, positions = [], []
    for entry in (each for each in ENTRIES if each.area == area):
        original = json.loads((corpus.VECTORS / f"{entry.path}.json").read_text())
        for position in expectations(original["steps"], []):
            vector = build_vector_from_json(spoiled(original, position))
            entries.append(Entry(entry.area, entry.name, vector))
            positions.append(f"{entry.path}: {position}")
    report = run("in-process", in_process(), entries, salt="spoiled")
    verdicts = [outcome.verdict for outcome in report.outcomes]
    assert [position for position, verdict in zip(positions, verdicts, strict=True) if verdict is Verdict.PASSED] == []
