"""Compares a candidate with a control on degraded clusters (``generator.degraded``).

Each round starts one new cluster of each, and plays the same traces on both. A trace whose outcomes differ joins the
next rounds of its state, beside new traces, until the counts prove the difference or rule it out. If the candidate
serves a request that the control leaves unanswered, the search plays that trace on refjs to decide which
server is probably right.
"""

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from itertools import count
from random import Random
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from refjs.conform.clusters.actions import Action, ClusterTrace, Layout, Outcomes, Verb
from refjs.conform.clusters.rounds import play_round
from refjs.conform.clusters.servers import Cores, Processes
from refjs.conform.clusters.views import ADVISORIES, UNAVAILABLE, Probe
from refjs.conform.connections.link import TargetError
from refjs.conform.deviation import Deviation
from refjs.conform.generator.degraded import STATES, State, draw_degraded_trace
from refjs.conform.hunting.on_clusters import ClusterCrashError
from refjs.conform.language.differences import diff_message_parts, exact_pattern
from refjs.conform.language.matching import Json, get_nested_field
from refjs.conform.reports import failures
from refjs.core.types.release_behaviour import DEFAULT
from refjs.search.confirmation import Counts, Side
from refjs.search.loop import Loop, Task
from refjs.search.workers import ThreadPool

Round = Sequence[Sequence[Action]]
Play = Callable[[Layout, Round], list[list[Json]]]
"""Plays traces on a new cluster, and returns their outcomes."""
_Work = tuple[Play, Layout, Round]
_Played = list[list[Json]] | TargetError

_NEW_TRACES: Final = 40
_FAILED_MAX: Final = 3
_CRASH: Final = "crash"
"""The symptom under which a proven crash is recorded."""
_CHANCE_MAX: Final = 1 / 12_000
"""Eight plays against none are enough. That is stricter than in the other searches, for two reasons.

Random placement makes dozens of traces differ in every hunt, and no shrinking tests a trace's difference again.
"""


def play_on_processes(command: str, layout: Layout, traces: Round) -> list[list[Json]]:
    """Play traces on a new cluster that ``command`` starts. Raise ``ClusterCrashError`` if a server exits by itself."""
    with closing(Processes(layout, command)) as servers:
        servers.start_all_servers()
        try:
            return play_round(servers, traces)
        finally:
            for each in servers.group.servers.values():
                if each.has_exited:
                    raise ClusterCrashError(each.crash_log() or "", (), is_control=False)


def describe_outcome_failure(trace: ClusterTrace, *, is_fix: bool = False) -> Deviation:
    """Return the failure for a trace whose last outcome differs. With ``is_fix``, the control counts as wrong."""
    assert trace.outcomes is not None, "only a trace of a round has outcomes"
    last, expected, actual = trace.actions[-1], trace.outcomes.control, trace.outcomes.candidate
    if is_fix:
        expected, actual = actual, expected
    field = next(iter(diff_message_parts({"json": exact_pattern(expected)}, {"json": actual}, {})))
    probe = Probe(last.subject, last.server) if last.do is Verb.LOOK else None
    return failures.failure_from_cluster_diff(trace, probe, field, expected, actual)


class _Suspect(NamedTuple):
    """A trace up to its first difference."""

    trace: ClusterTrace
    counts: Counts


@final
class DegradedSearch:
    """Plays rounds on ``candidate`` and ``control``, and passes each proven difference to ``report``."""

    def __init__(
        self,
        candidate: Play,
        control: Play,
        seed: int,
        report: Callable[[Deviation], None],
        states: Sequence[State] = STATES,
    ) -> None:
        self._plays = candidate, control
        self._chance = Random(seed)  # noqa: S311 - not a secret
        self._report = report
        self._numbers = count(1)
        self._waiting = [*states]
        """The states that have no round in progress, in the order of their turns."""
        self._suspects: dict[str, dict[str, _Suspect]] = {each.name: {} for each in states}
        self._proven: set[tuple[str, str]] = set()
        self.examined = self.played = self.dropped = self._failed = self._running = 0
        self.unproven_crashes: list[tuple[Counts, str]] = []
        """The counts and the log of each crash that the replays have not confirmed."""

    @property
    def unconfirmed(self) -> int:
        """The number of differences that are neither proven nor ruled out."""
        return sum(map(len, self._suspects.values()))

    def run(
        self,
        at_once: int,
        wants_new: Callable[[], bool],
        is_over: Callable[[], bool],
        is_held: Callable[[int], bool] = lambda _: False,
    ) -> None:
        """Play up to ``at_once`` rounds at a time. Raise ``TargetError`` if the first rounds all fail.

        No round starts while ``is_held`` accepts the number of running ones.
        """

        def find_due_state() -> State | None:
            return next((each for each in self._waiting if wants_new() or self._suspects[each.name]), None)

        def generate_rounds() -> Iterator[Task[_Work, _Played, None]]:
            while not is_over() and (state := find_due_state()):
                yield self._play_round(state, self._choose_traces(state, _NEW_TRACES if wants_new() else 0), is_over)

        def must_wait() -> bool:
            return (
                is_held(self._running) or self._running >= at_once or (self._running > 0 and find_due_state() is None)
            )

        with ThreadPool(_play_or_return_error, 2 * at_once) as pool:
            Loop(pool, together=2).run(generate_rounds(), must_wait=must_wait)

    def _play_round(self, state: State, traces: Round, is_over: Callable[[], bool]) -> Task[_Work, _Played, None]:
        self._waiting.remove(state)
        self._running += 1
        ours, theirs = yield [(play, state.layout, traces) for play in self._plays]
        if isinstance(ours, ClusterCrashError) and (state.name, _CRASH) not in self._proven:
            counts = Counts(Side.CONTROL, control=int(isinstance(theirs, ClusterCrashError)))
            yield from self._confirm_crash(state, traces, ours.log, counts, is_over)
        self._waiting.append(state)
        self._running -= 1
        if isinstance(ours, list) and isinstance(theirs, list):
            self._judge_round(state, traces, ours, theirs)
            return
        self._failed += 1
        if self._failed >= _FAILED_MAX and not self.played:
            raise next(each for each in (ours, theirs) if isinstance(each, TargetError))

    def _confirm_crash(
        self, state: State, traces: Round, log: str, counts: Counts, is_over: Callable[[], bool]
    ) -> Task[_Work, _Played, None]:
        """Replay the traces on both servers, and report the crash if the candidate crashes significantly more often."""
        while counts.needs_round and not is_over():
            plays = yield [(play, state.layout, traces) for play in self._plays]
            on_candidate, on_control = (isinstance(each, ClusterCrashError) for each in plays)
            counts = counts.add_round(on_candidate=on_candidate, on_control=on_control)
        if counts.is_proven:
            self._proven.add((state.name, _CRASH))
            self._report(replace(failures.failure_from_cluster_crash(_join_traces(state, traces), log), counts=counts))
        else:
            self.unproven_crashes.append((counts, log))

    def _choose_traces(self, state: State, new: int) -> Round:
        suspects = [each.trace.actions for each in self._suspects[state.name].values()]
        return [*suspects, *(draw_degraded_trace(self._chance, state, f"S{next(self._numbers)}") for _ in range(new))]

    def _judge_round(self, state: State, traces: Round, ours: list[list[Json]], theirs: list[list[Json]]) -> None:
        suspects = self._suspects[state.name]
        known = [*suspects.items()]
        self.played, self.examined = self.played + len(traces), self.examined + len(traces) - len(known)
        for (symptom, (trace, before)), one, other in zip(known, ours, theirs, strict=False):
            shown = trace.outcomes and trace.outcomes.candidate
            counts = before.add_round(on_candidate=one[-1] == shown, on_control=other[-1] == shown)
            suspects[symptom] = _Suspect(trace, counts)
            is_proven = counts.chance <= _CHANCE_MAX
            if is_proven:
                self._proven.add((state.name, symptom))
                proof = counts._replace(side=_ask_refjs(trace))
                self._report(replace(describe_outcome_failure(trace, is_fix=proof.is_fix), counts=proof))
            if is_proven or not counts.is_worth_a_round:
                self.dropped += not is_proven
                del suspects[symptom]
        for actions, one, other in [*zip(traces, ours, theirs, strict=True)][len(known) :]:
            at = next((at for at, each in enumerate(one) if not _is_as_good(actions[at], each, other[at])), None)
            # A difference before the state's actions belongs to the searches on healthy clusters.
            if at is not None and state.actions[-1] in actions[1:at]:
                self._add_suspect(state, actions[: at + 1], Outcomes(candidate=one[at], control=other[at]))

    def _add_suspect(self, state: State, actions: Sequence[Action], outcomes: Outcomes) -> None:
        last, sides = actions[-1], (outcomes.candidate, outcomes.control)
        differing = [
            {name: each[name] for name in each if _differs(name, *sides)} for each in sides if isinstance(each, dict)
        ]
        page = ADVISORIES if last.subject == ADVISORIES else last.subject + last.server
        view = page if last.do is Verb.LOOK else last.name
        symptom = json.dumps([view, differing], sort_keys=True)
        if (state.name, symptom) not in self._proven:
            trace = ClusterTrace(layout=state.layout, actions=actions, outcomes=outcomes)
            self._suspects[state.name].setdefault(symptom, _Suspect(trace, Counts(Side.UNASKED)))


def _play_or_return_error(work: _Work) -> _Played:
    play, layout, traces = work
    try:
        return play(layout, traces)
    except TargetError as error:
        return error


def _ask_refjs(trace: ClusterTrace) -> Side:
    """Return the server with which refjs agrees about the trace's last request.

    refjs is asked only if the request succeeded on the candidate while the control was unavailable. That success can
    be a bug: for example, a server must not acknowledge a publish without a quorum.
    """
    assert trace.outcomes is not None, "only a trace of a round has outcomes"
    if trace.outcomes.control != UNAVAILABLE or not _is_served(trace.outcomes.candidate):
        return Side.UNASKED
    ((*_, outcome),) = play_round(Cores(trace.layout, DEFAULT), [trace.actions])
    if _is_served(outcome):
        return Side.CANDIDATE
    return Side.CONTROL if outcome == UNAVAILABLE else Side.NEITHER


def _is_served(outcome: Json) -> bool:
    return get_nested_field(outcome, "error") is None


def _is_as_good(action: Action, ours: Json, theirs: Json) -> bool:
    """Return whether two outcomes agree. The candidate need not repeat an advisory as often as the control does."""
    if action.subject == ADVISORIES and isinstance(ours, dict) and isinstance(theirs, dict):
        return ours.keys() == theirs.keys() and all(int(str(ours[each])) <= int(str(theirs[each])) for each in ours)
    return ours == theirs


def _differs(name: str, one: Json, other: Json) -> bool:
    """Return whether a field tells two outcomes apart. The numbers of a success do not, if the other has failed."""
    if not isinstance(one, dict) or not isinstance(other, dict) or "error" in one or "error" in other:
        return name == "error"
    return one.get(name) != other.get(name)


def _join_traces(state: State, traces: Round) -> ClusterTrace:
    """Return one trace with the requests of all, for a crash that any of them may have caused."""
    parts = [
        (actions[1 : actions.index(state.actions[0])], actions[actions.index(state.actions[0]) + len(state.actions) :])
        for actions in traces
    ]
    before, after = ([action for part in each for action in part] for each in zip(*parts, strict=True))
    return ClusterTrace(
        layout=state.layout, actions=[traces[0][0], *before, *state.actions, *after], outcomes=Outcomes()
    )
