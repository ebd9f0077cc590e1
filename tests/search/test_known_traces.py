"""nats-server 2.15.4 shows each known difference on its stored trace, with the stored symptom."""

from contextlib import closing
from pathlib import Path
from typing import Final

import pytest

from refjs.conform.hunting.cases import restart_or_timing_requirement
from refjs.conform.hunting.check import check
from refjs.conform.hunting.comparisons import RESTARTING, STRETCHED, Target
from refjs.conform.hunting.known_differences import find_known_difference, load_known_differences
from refjs.conform.hunting.scheduler import SLOWER, Batch, Scheduler, Task
from refjs.conform.owned import OwnedServer
from refjs.conform.traces import trace
from refjs.conform.traces.run import TraceDeviation
from tests.released_server import release_of
from tests.search.bug_yield import start_command

KNOWN: Final = load_known_differences()
RACES: Final = ("ack-floor-after-burst", "pending-at-removal", "start-time-after-skip")
"""The bugs that depend on the order in which two goroutines of nats-server run.

``start-time-after-skip`` needs a stale value of the server's cached clock, which ticks every 100 ms from the creation
of the first file store. The trace is played five times slower, so its publishes fall halfway between two ticks.
"""


@pytest.mark.slow
@pytest.mark.peer
@pytest.mark.parametrize("restarts", [False, True])
def test_nats_server_shows_the_bug_of_every_trace(nats_server_binary: Path, *, restarts: bool) -> None:
    """A release that fixes one of them must also lose its line in ``known_differences.jsonl``."""
    if release_of(nats_server_binary) != (2, 15, 4):
        pytest.skip("the traces are for nats-server 2.15.4")
    chosen = (each for each in enumerate(KNOWN) if trace.has_restarts(each[1].trace) == restarts)
    traces = {index: each.trace for index, each in chosen if each.id not in RACES}
    with OwnedServer(start_command(nats_server_binary)) as server:
        target = Target(server.target, strict=False, factors=RESTARTING if restarts else STRETCHED).with_owned_server(
            server
        )
        findings: dict[int, TraceDeviation] = {}
        # A difference counts only if all four runs show it, and a step can be late while all traces are running.
        for _ in range(2):
            findings |= check(target, traces)
            traces = {
                at: each for at, each in traces.items() if at not in findings or not find_known_difference(findings[at])
            }
    assert {KNOWN[at].id: findings[at].mismatch if at in findings else None for at in traces} == {}


@pytest.mark.slow
@pytest.mark.peer
@pytest.mark.parametrize("name", RACES)
def test_nats_server_shows_a_race_in_some_runs_of_its_trace(nats_server_binary: Path, name: str) -> None:
    """Every run that differs from refjs must show that bug, and no other."""
    if release_of(nats_server_binary) != (2, 15, 4):
        pytest.skip("the traces are for nats-server 2.15.4")
    shown, [stored] = set[str | None](), (each.trace for each in KNOWN if each.id == name)

    def play() -> Task[None]:
        findings = yield Batch([stored] * 60, SLOWER)
        bugs = (find_known_difference(each) for each in findings if each is not None)
        shown.update(bug and bug.id for bug in bugs)

    with OwnedServer(start_command(nats_server_binary)) as server:
        comparison = Target(server.target, strict=False).comparison(restart_or_timing_requirement(stored))
        with closing(Scheduler(comparison)) as scheduler:
            scheduler.run(iter([play()]))
    assert shown == {name}
