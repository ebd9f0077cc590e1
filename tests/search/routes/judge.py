"""Compares the replies through a route with those next to the streams, and lets nats-server judge any difference."""

from collections.abc import Iterable
from functools import cache, partial
from random import Random
from typing import Final

from msgspec.structs import replace

from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import ANY_SERVER, generate_trace
from refjs.conform.language.matching import Json
from refjs.conform.traces.compare import ANY_TIME, Mismatch, Observations, compare_observations
from refjs.conform.traces.stored import read_corpus
from refjs.conform.traces.trace import Connect, Request, Restart, Send, Step, Subscribe, Trace
from refjs.testing.peer import RealServer
from tests.search.judge import Judge, Verdict
from tests.search.routes.client import Start, play_trace
from tests.search.routes.cores import Cores
from tests.search.routes.deployment import Deployment, draw_deployment
from tests.search.routes.processes import Processes

NATS_SERVER: Final[Start] = partial(Processes, RealServer)
_TOLERANCE_MS: Final = 15
_ROUNDS: Final = 4
"""How often the control plays a trace that it does not confirm. It runs in real time, and so has races."""
_SAMPLE: Final = 8
"""One seed in this many asks the control even if only "no responders" is missing."""


@cache
def _read_plain_traces() -> list[Trace]:
    """Return the random traces of the corpus that use only JetStream on one running server."""
    traces = (case.trace for case in read_corpus() if not case.rules)
    return [each for each in traces if not any(map(_uses_core_nats, each.steps))]


def _uses_core_nats(step: Step) -> bool:
    is_own_subscription = isinstance(step, Subscribe) and not step.subject.startswith(("$JS.", "p%.", "r%.", "b%."))
    return is_own_subscription or isinstance(step, Connect | Send | Restart)


def draw_trace(seed: int, number: int) -> Trace:
    """Return a trace of the corpus or a new one, in turns."""
    if number % 2:
        return Random(f"{seed}/{number}").choice(_read_plain_traces())
    return generate_trace(seed, number, {**ANY_SERVER, Option.JETSTREAM: True, Option.CORE: False}).trace


def find_differences(
    expected: Observations, actual: Observations, lanes: Iterable[str] | None = None, tolerance: int = _TOLERANCE_MS
) -> list[Mismatch]:
    """Return the first difference in each of ``lanes``, or in each lane of either side."""
    found = (
        compare_observations({lane: expected.get(lane, [])}, {lane: actual.get(lane, [])}, tolerance)
        for lane in (dict.fromkeys([*expected, *actual]) if lanes is None else lanes)
    )
    return [each for each in found if each is not None]


def _reduce_no_responders(lanes: Observations, *, is_kept: bool) -> Observations:
    """Remove the status 503, or only the subject that it names.

    Only the client's own server sends that status, and only if no other server claims interest.
    """
    return {
        lane: ["no responders" if _is_503(each) else each for each in heard if is_kept or not _is_503(each)]
        for lane, heard in lanes.items()
    }


def _is_503(message: Json) -> bool:
    return isinstance(message, dict) and str(message.get("headers")).startswith("NATS/1.0 503")


def _list_stopped_lanes(deployment: Deployment, trace: Trace) -> list[str]:
    """Return the lanes of the requests that must not reach the streams."""
    reload = deployment.count_steps_before_reload(trace)
    return [
        step.lane
        for position, step in enumerate(trace.steps)
        if isinstance(step, Request)
        and step.lane
        and deployment.stops_request(is_api=step.subject.startswith("$JS.API."), is_after_reload=position >= reload)
    ]


def judge_deployment(deployment: Deployment, trace: Trace, control: Start | None, *, is_exact: bool = False) -> Verdict:
    """Return the verdict on one route. Each reply must equal that of a direct client, or else that of the ``control``.

    Only the control can judge a closed route. Unless ``is_exact`` is set, a route may lose "no responders". The
    control starts with the final configuration, so that its own faults in a reload excuse nothing.
    """

    def play(start: Start, *, is_direct: bool = False) -> Observations:
        lanes = play_trace(start, deployment, judged, is_direct=is_direct, skips_reload=start is control)
        return _reduce_no_responders(lanes, is_kept=is_exact and not deployment.is_closed)

    features, judged, confirmed = deployment.list_features(), trace, set[str]()
    differences: list[Mismatch] = []
    for _ in range(1 if control is None else _ROUNDS):
        routed = play(Cores)
        if deployment.is_closed:
            assert control is not None
            lanes = [each for each in _list_stopped_lanes(deployment, trace) if each not in confirmed]
        else:
            differences = find_differences(play(Cores, is_direct=True), routed)
            lanes = [each.lane for each in differences if each.lane not in confirmed]
        if lanes and control is not None:
            features |= {"control"}
            differences = find_differences(play(control), routed, lanes, ANY_TIME)
            confirmed |= set(lanes) - {each.lane for each in differences}
        if not lanes or not differences:
            return Verdict(trace, features=features)
        # A confirmed difference causes others, for which the control is a worse judge than a direct client.
        if not deployment.is_closed:
            kept = [
                each for each in judged.steps if isinstance(each, Subscribe | Restart) or each.lane not in confirmed
            ]
            judged = replace(judged, steps=kept)
    reference = "a direct client" if control is None else "nats-server"
    lane, place, expected, actual = first = differences[0]
    if isinstance(expected, dict) and isinstance(actual, dict):
        expected, actual = _omit_equal_fields(expected, actual), _omit_equal_fields(actual, expected)
    failure = f"{lane}{place} is {actual!s:.300}, but {expected!s:.300} for {reference}. The deployment: {deployment}."
    return Verdict(trace, failure, first.kind, features)


def _omit_equal_fields(fields: dict[str, Json], other: dict[str, Json]) -> dict[str, Json]:
    return {name: value for name, value in fields.items() if name not in other or other[name] != value}


def decide(trace: Trace, seed: int) -> Verdict:
    """Judge ``trace`` in the deployment that ``seed`` chooses, with nats-server as the control."""
    return judge_deployment(draw_deployment(seed), trace, NATS_SERVER, is_exact=seed % _SAMPLE == 0)


JUDGE: Final = Judge("routes", {}, decide, draw_trace=draw_trace)
