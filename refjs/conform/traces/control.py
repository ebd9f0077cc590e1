"""Compares the plays of one trace on a candidate and on a control, each of which has been compared with refjs.

Each server is first compared with a run of refjs that has the same timing. The two servers are then compared directly
wherever one of them differs from refjs, so that a bug that both have cannot cover a new one.
"""

from collections import Counter
from collections.abc import Collection, Iterator
from typing import Final

from refjs.conform.language.matching import Json
from refjs.conform.traces.compare import ANY_TIME, Mismatch, Observations, serialize_without_times
from refjs.conform.traces.differences import first_mismatch_per_lane
from refjs.conform.traces.run import TraceDeviation
from refjs.core.types.release_behaviour import DEFAULT
from refjs.search.confirmation import Counts, Side

_ABSENT: Final = "absent"


def compare_with_control(
    candidate: TraceDeviation | None, control: TraceDeviation | None, *, strict: bool, passed: Collection[str] = ()
) -> TraceDeviation | None:
    """Return the first difference between two plays, or None. An argument is None if its play agrees with refjs.

    In the result, ``ours`` holds the replies of the control, and ``theirs`` those of the candidate.
    """
    either = candidate or control
    if either is None:
        return None
    of_candidate, of_control = _index_mismatches(candidate), _index_mismatches(control)
    old, new = dict(either.ours), dict(either.ours)
    for lane in {*of_candidate, *of_control}:
        # A server that agrees with refjs gets the replies that refjs sends with the other server's timing.
        expected = (candidate if candidate and lane in of_candidate else control or either).ours.get(lane, [])
        old[lane] = control.theirs.get(lane, []) if control and lane in of_control else expected
        new[lane] = candidate.theirs.get(lane, []) if candidate and lane in of_candidate else expected
    found = first_mismatch_per_lane(either.trace, DEFAULT, old, new, ANY_TIME, strict=strict, passed=passed)
    # The two plays have different timings, so a wrong time shows only in the comparison with refjs.
    found = found or [
        *(each for lane, each in of_candidate.items() if lane not in of_control),
        *(_swap_sides(each) for lane, each in of_control.items() if lane not in of_candidate),
    ]
    if not found:
        return None
    is_late = any(each is not None and each.inconclusive for each in (candidate, control))
    deviation = TraceDeviation(either.trace, found[0], old, new, is_late, found[1:])
    lane = found[0].lane
    side = Side.CANDIDATE if lane not in of_candidate else Side.CONTROL
    if lane in of_candidate and lane in of_control:
        side = _find_closer_side(deviation, either.ours) or Side.NEITHER
    return deviation._replace(counts=Counts(side))


def has_candidate_behaviour(deviation: TraceDeviation, play: TraceDeviation | None) -> bool:
    """Return whether a further play, on either server, behaved as the candidate did in ``deviation``."""
    is_fix = deviation.counts is not None and deviation.counts.is_fix
    if play is None or deviation.mismatch.lane not in _index_mismatches(play):
        return is_fix
    side = _find_closer_side(deviation, play.theirs)
    return not is_fix if side is None else side is Side.CANDIDATE


def _index_mismatches(play: TraceDeviation | None) -> dict[str, Mismatch]:
    return {} if play is None else {each.lane: each for each in (play.mismatch, *play.later)}


def _swap_sides(mismatch: Mismatch) -> Mismatch:
    return mismatch._replace(ours=mismatch.theirs, theirs=mismatch.ours)


def _find_closer_side(deviation: TraceDeviation, replies: Observations) -> Side | None:
    """Return the server with which ``replies`` agree at the difference, or None if only times differ there."""
    lane, place = deviation.mismatch.lane, deviation.mismatch.place
    old, new, other = (
        dict(_list_values(each.get(lane, []), "")) for each in (deviation.ours, deviation.theirs, replies)
    )
    changed = [path for path in {*old, *new} if path.startswith(place) and old.get(path) != new.get(path)]
    if one_sided := [path for path in changed if path not in old or path not in new]:
        votes = Counter(Side.CANDIDATE if (path in other) == (path in new) else Side.CONTROL for path in one_sided)
    else:
        votes = Counter(
            {new[path]: Side.CANDIDATE, old[path]: Side.CONTROL}.get(other.get(path, _ABSENT), Side.NEITHER)
            for path in changed
        )
    return next((side for side in (Side.CANDIDATE, Side.CONTROL) if 2 * votes[side] > votes.total()), None) or (
        Side.NEITHER if votes else None
    )


def _list_values(value: Json, path: str) -> Iterator[tuple[str, str]]:
    """Yield each value without its times, under the path that a ``Mismatch`` would have for it."""
    yield path, type(value).__name__ if isinstance(value, dict | list) else serialize_without_times(value)
    if isinstance(value, dict):
        for name, each in value.items():
            yield from _list_values(each, f"{path}.{name}")
    elif isinstance(value, list):
        for index, each in enumerate(value):
            yield from _list_values(each, f"{path}[{index}]")
