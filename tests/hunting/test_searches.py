"""A search over sockets finds the one rule that a server breaks, and finds nothing on a correct server."""

import sys
import time
from itertools import islice

import pytest

from refjs.conform.hunting.cases import Need, restart_or_timing_requirement
from refjs.conform.hunting.causes import Cause, Causes
from refjs.conform.hunting.comparisons import InTime, Target, is_reply_too_late
from refjs.conform.hunting.fatal import Bisection, Culprit, CulpritShrinker, play_ignoring_differences
from refjs.conform.hunting.scheduler import Scheduler
from refjs.conform.hunting.triage import Triage
from refjs.conform.owned import OwnedServer
from refjs.conform.traces.player import Heard, Recording
from refjs.conform.traces.stored import read_named_cases
from refjs.conform.traces.trace import Request, Restart, Step, Trace
from refjs.core.types.units import SECOND
from refjs.core.wire.client import MsgReceived
from tests.compiled_core import needs_interpreted_core
from tests.hunting.broken_rules import BROKEN

_SERVE = "serve -js -a 127.0.0.1 -p {port} -sd {store}"


def _causes(command: str) -> list[Cause]:
    """Return the causes that the purge cases find on the server that ``command`` starts."""
    chosen = [
        each
        for each in read_named_cases()
        if 'purge={"keep":1}' in each.name and restart_or_timing_requirement(each.trace) is Need.NOTHING
    ]
    found = Causes()
    with OwnedServer(command) as server:
        scheduler = Scheduler(Target(server.url).comparison(Need.NOTHING))
        scheduler.run(map(Triage(scheduler, found, lambda *_: None).play_confirm_and_shrink, islice(chosen, 20)))
        scheduler.close()
    return list(found)


def test_search_finds_nothing_on_a_correct_server() -> None:
    """refjs behaves the same over TCP as in virtual time."""
    assert _causes(f"{sys.executable} -m refjs {_SERVE}") == []


@pytest.mark.long
@needs_interpreted_core
def test_injected_purge_bug_is_found_and_shrunk() -> None:
    """A purge that keeps one message too many is reported as a purge bug, with a few steps."""
    number = next(number for number, rule in enumerate(BROKEN) if "entry.keep + 1" in (rule.faulty or ""))
    causes = _causes(f"{sys.executable} -m tests.hunting.broken_server {number} {_SERVE}")
    assert causes
    for cause in causes:
        assert {"STREAM.PURGE", "STREAM.PURGE keep"} <= cause.parts
        assert len(cause.deviation.trace.steps) <= 6


def test_reply_delayed_past_a_timer_is_inconclusive() -> None:
    """A reply that a busy machine delayed for seconds proves nothing, but a missing reply is still a difference."""
    answer = MsgReceived(b"_INBOX.1", b"1", b"", 0, b"{}")
    lanes = {"soon": [Heard(SECOND, answer)], "later": [Heard(3 * SECOND, answer)], "late": [Heard(6 * SECOND, answer)]}
    recording = Recording(prefix="", lanes=lanes)
    for step, outlived in (
        (Request(at=0, lane="soon", subject="$JS.API.CONSUMER.CREATE.S", json={"config": {}}), ["late"]),
        (Request(at=0, lane="soon", subject="s", headers={"Nats-Schedule": "@every 1s"}), ["later", "late"]),
        (Request(at=0, lane="soon", subject="s"), []),  # Without a timer, a late reply still shows a difference.
    ):
        trace = Trace(steps=[step], end=1)
        assert [lane for lane in (*lanes, "never") if is_reply_too_late(trace, recording, lane)] == outlived


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "soon", "never"),
    [
        ("Nats-TTL", ["1", "2s", "1500ms", "+1", "1.5", " 1"], ["0", "-1", "", "x", "never", "1h", "3600"]),
        ("Nats-Schedule", ["@every 1s", "@at {@400}", "* * * * * *"], ["", "@at x", "@every 1h", "0 0 0 29 2 *"]),
    ],
)
def test_header_that_starts_no_timer_makes_no_reply_too_late(name: str, soon: list[str], never: list[str]) -> None:
    """A sixth of the traces have such a header, and most traces take more than a second."""
    recording = Recording(prefix="", lanes={"ask": [Heard(3 * SECOND, MsgReceived(b"_INBOX.1", b"1", b"", 0, b"{}"))]})
    traces = {each: Trace(steps=[Request(at=0, subject="s", headers={name: each})], end=1) for each in (*soon, *never)}
    assert [value for value, trace in traces.items() if is_reply_too_late(trace, recording, "ask")] == soon


@pytest.mark.parametrize("has_control", [False, True])
def test_difference_that_is_always_late_is_left_to_the_control(
    monkeypatch: pytest.MonkeyPatch, *, has_control: bool
) -> None:
    """A slower play would be later still, so a gate could never decide it."""
    monkeypatch.setattr("refjs.conform.hunting.comparisons.is_reply_too_late", lambda *_: True)
    trace = Trace(steps=[Request(at=0, lane="ask", subject="$JS.API.STREAM.NAMES")], end=9)
    with OwnedServer(f"{sys.executable} -m tests.hunting.stalling_server {{port}}") as server:
        comparison = Target(server.url, control=server.url * has_control).comparison(Need.NOTHING)
        name = comparison.begin(trace, 0)
        while not (ended := comparison.turn()):
            pass
        comparison.close()
    assert ended[name].inconclusive != has_control


@needs_interpreted_core
def test_trace_delayed_by_a_busy_machine_is_replayed() -> None:
    """A run with late steps is inconclusive. It is repeated, so the only case that shows a bug is not lost."""
    number = next(number for number, rule in enumerate(BROKEN) if rule.sound.startswith("self.window.window ="))
    case = next(each for each in read_named_cases() if each.name.startswith("expiry/duplicates/update/"))
    with OwnedServer(f"{sys.executable} -m tests.hunting.broken_server {number} {_SERVE}") as server:
        comparison = Target(server.url).comparison(Need.TIME)
        name, busy = comparison.begin(case.trace, 0), time.monotonic() + 1.5
        while not (findings := comparison.turn()):
            if time.monotonic() < busy:
                time.sleep(0.3)
        comparison.close()

    assert list(findings) == [name]
    finding = findings[name]
    assert finding is not None
    assert not finding.inconclusive


def test_timed_traces_start_with_limited_concurrency() -> None:
    """More traces start only after some have run on time."""
    case = next(each for each in read_named_cases() if each.name.startswith("expiry/"))
    with OwnedServer(f"{sys.executable} -m refjs {_SERVE}") as server:
        comparison, begun = Target(server.url).comparison(Need.TIME), 0
        for _ in range(10):
            while comparison.has_room():
                comparison.begin(case.trace, 0)
                begun += 1
            assert not comparison.turn()
        comparison.close()

    assert 0 < begun < InTime.at_once // 10


def find_minimal_fatal_trace(server: OwnedServer, suspects: list[Trace]) -> Trace | None:
    culprit = Bisection(suspects).find(server, lambda: False)
    return None if culprit is None else culprit.shrink(server, lambda: False)


def test_crashing_trace_is_shrunk_to_the_fatal_request() -> None:
    """The faulty server crashes on a request to ``$JS.API.INFO``, and only that step remains."""
    steps = [
        Request(at=at, lane=f"l{at}", subject=f"$JS.API.{what}") for at, what in enumerate(("STREAM.NAMES", "INFO"))
    ]
    with OwnedServer(f"{sys.executable} -m tests.hunting.ending_server {{port}}") as server:
        found = find_minimal_fatal_trace(server, [Trace(steps=steps[:1], end=9), Trace(steps=steps, end=9)])
    assert found is not None
    assert [step.subject for step in found.steps if isinstance(step, Request)] == ["$JS.API.INFO"]


def test_crashing_trace_is_shrunk_to_minimal_steps_and_fields() -> None:
    """The hunt skips only the traces that have all features of the result, so each extra one costs another crash."""
    info = Request(at=5_000, lane="a", subject="$JS.API.INFO", json={"a": 1})
    steps: list[Step] = [Request(at=0, subject="a"), Restart(at=1), info]
    with OwnedServer(f"{sys.executable} -m tests.hunting.ending_server {{port}}") as server:
        found = find_minimal_fatal_trace(server, [Trace(steps=steps, end=9_000)])
    assert found is not None
    assert [(step.subject, step.json) for step in found.steps] == [("$JS.API.INFO", {})]


def test_duplicate_crashes_are_shrunk_in_background_and_reported_once() -> None:
    """The second trace has all features of the first one's shrunk form."""
    steps = [Request(at=0, subject="a"), Request(at=1, lane="a", subject="$JS.API.INFO")]
    trace, reported = Trace(steps=steps, end=9), list[Trace]()
    shrinker, command = CulpritShrinker(lambda: False), f"{sys.executable} -m tests.hunting.ending_server {{port}}"
    for _ in range(2):
        shrinker.start_shrinking(Culprit(trace, play_ignoring_differences, trace), command, "", reported.append)
    until = time.monotonic() + 60
    while not reported and time.monotonic() < until:
        time.sleep(0.05)
        shrinker.report_shrunk_traces()
    shrinker.close()
    assert [[step.subject for step in each.steps] for each in reported] == [["$JS.API.INFO"]]


def test_crash_is_found_after_a_restart_and_with_a_damaged_store() -> None:
    """A trace may restart the server itself, and the server may fail to start on the data that it stored."""
    steps: list[Step] = [Restart(at=0, takes=1, kill=True), Request(at=1, lane="a", subject="$JS.API.INFO")]
    with OwnedServer(f"{sys.executable} -m tests.hunting.ending_server {{port}} {{store}}") as server:
        found = find_minimal_fatal_trace(server, [Trace(steps=steps, end=9), Trace(steps=steps[:1], end=9)])
        assert server.answers()
    assert found is not None
    assert [step.subject for step in found.steps if isinstance(step, Request)] == ["$JS.API.INFO"]
