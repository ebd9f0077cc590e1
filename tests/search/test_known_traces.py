"""Each trace in ``known_bugs`` shows the bug of nats-server 2.15.4 that its name stands for.

If a bug has several traces, a dot and a description follow its ID in the name.
"""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from typing import Final

import pytest
from msgspec.structs import replace

from refjs.conform.hunting import known_bugs
from refjs.conform.hunting.check import check
from refjs.conform.hunting.comparisons import RESTARTING, STRETCHED, Target
from refjs.conform.hunting.scheduler import SLOWER, Batch, Scheduler, Task
from refjs.conform.hunting.scripts import restart_or_timing_requirement
from refjs.conform.owned import OwnedServer
from refjs.conform.traces import trace
from tests.released_server import release_of
from tests.search.bug_yield import start_command

TRACES: Final = {path.stem: trace.read(path) for path in sorted(Path(__file__).with_name("known_bugs").glob("*.json"))}
RACES: Final = ("pending-at-removal", "start-time-after-skip")
"""The bugs that depend on the order in which two goroutines of nats-server run.

``start-time-after-skip`` needs a stale value of the server's cached clock, which ticks every 100 ms from the creation
of the first file store. The trace is played five times slower, so its publishes fall halfway between two ticks.
"""


def test_every_trace_has_the_steps_of_its_known_bug() -> None:
    """A renamed or narrowed entry would leave its trace without a description."""
    bugs = {bug.id: bug for bug in known_bugs.load_known_bugs()}
    for name, each in TRACES.items():
        assert replace(bugs[name.partition(".")[0]], shows="").explains_symptom(each, ""), name


@pytest.mark.slow
@pytest.mark.peer
@pytest.mark.parametrize("restarts", [False, True])
def test_nats_server_shows_the_bug_of_every_trace(nats_server_binary: Path, *, restarts: bool) -> None:
    """A release that fixes one of them must also lose its entry in the list of known bugs."""
    if release_of(nats_server_binary) != (2, 15, 4):
        pytest.skip("the traces are for nats-server 2.15.4")
    traces = {name: each for name, each in TRACES.items() if trace.has_restarts(each) == restarts and name not in RACES}
    with OwnedServer(start_command(nats_server_binary)) as server:
        target = Target(server.target, strict=False, factors=RESTARTING if restarts else STRETCHED).with_owned_server(
            server
        )
        findings = check(target, traces)
        # A difference counts only if all four runs show it, and a step can be late while all traces are running.
        findings |= check(target, {name: each for name, each in traces.items() if name not in findings})
    shown = {name: known_bugs.find_matching_bug(finding) for name, finding in findings.items()}
    expected = {name: name.partition(".")[0] for name in traces}
    assert {name: bug and bug.id for name, bug in shown.items()} == expected


@pytest.mark.slow
@pytest.mark.peer
@pytest.mark.parametrize("name", RACES)
def test_nats_server_shows_a_race_in_some_runs_of_its_trace(nats_server_binary: Path, name: str) -> None:
    """Every run that differs from refjs must show that bug, and no other."""
    if release_of(nats_server_binary) != (2, 15, 4):
        pytest.skip("the traces are for nats-server 2.15.4")
    shown = set[str | None]()

    def play() -> Task[None]:
        findings = yield Batch([TRACES[name]] * 60, SLOWER)
        bugs = (known_bugs.find_matching_bug(each) for each in findings if each is not None)
        shown.update(bug and bug.id for bug in bugs)

    with OwnedServer(start_command(nats_server_binary)) as server:
        comparison = Target(server.target, strict=False).comparison(restart_or_timing_requirement(TRACES[name]))
        with closing(Scheduler(comparison)) as scheduler:
            scheduler.run(iter([play()]))
    assert shown == {name}
