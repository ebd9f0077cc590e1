"""Recognises the differences between nats-server and refjs that have been examined before.

Each line of ``known_differences.jsonl`` is a shrunk trace, with the exact symptoms that it showed on nats-server. No
other trace and no other value matches, so a known difference cannot cover a new bug.
"""

import json
import re
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Final, Literal, NamedTuple, final

import msgspec

from refjs.conform.language.matching import Json
from refjs.conform.traces.compare import Mismatch
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import Trace

FILE: Final = Path(__file__).with_suffix(".jsonl")

_TIME: Final = re.compile(r"@-?\d+")
_DURATION: Final = re.compile(r'(?:(?<="duplicate_window": )|(?<="max_age": ))[1-9]\d*')
"""Matches the durations that a response repeats. They depend on the speed at which the trace was played."""
_NAME: Final = re.compile(r"(?<![\w\\])[A-Za-z]\b")
"""Matches the names of streams, consumers and subject tokens, which are single letters in generated traces."""
_KINDS: Final = {"bug": "a bug of nats-server", "choice": "a choice of refjs"}


@final
class KnownDifference(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A trace on which nats-server 2.15.4 differs from refjs. Several traces of one cause share an ID."""

    id: str
    kind: Literal["bug", "choice"]
    title: str
    symptoms: Sequence[Mismatch]
    """The first difference in each lane. A race has one for each of its outcomes."""
    trace: Trace

    def describe(self) -> str:
        """Return the sentence with which a report lists the difference."""
        return f"{self.title} ({self.id}, {_KINDS[self.kind]})"


class _Outline(NamedTuple):
    """The steps and the symptoms of a trace, without its lanes, times and names."""

    steps: str
    symptoms: frozenset[str]


_DECODER: Final = msgspec.json.Decoder(KnownDifference)


@cache
def load_known_differences() -> Sequence[KnownDifference]:
    """Return the stored differences."""
    return _DECODER.decode_lines(FILE.read_bytes())


def find_known_difference(deviation: TraceDeviation) -> KnownDifference | None:
    """Return the stored difference that has the trace of ``deviation`` and each of its symptoms, or None."""
    steps, symptoms = outline_trace(deviation.trace, [deviation.mismatch, *deviation.later])
    return next((each for known, each in _index_by_steps().get(steps, ()) if symptoms <= known), None)


def reduce_to_symptom(mismatch: Mismatch) -> Mismatch:
    """Return ``mismatch`` without the fields on which its two objects agree."""
    ours, theirs = mismatch.ours, mismatch.theirs
    if not isinstance(ours, dict) or not isinstance(theirs, dict):
        return mismatch
    same = {name for name in ours.keys() & theirs.keys() if _encode_value(ours[name]) == _encode_value(theirs[name])}
    ours, theirs = ({name: value for name, value in each.items() if name not in same} for each in (ours, theirs))
    return mismatch._replace(ours=ours, theirs=theirs)


@cache
def _index_by_steps() -> Mapping[str, Sequence[tuple[frozenset[str], KnownDifference]]]:
    index: dict[str, list[tuple[frozenset[str], KnownDifference]]] = {}
    for each in load_known_differences():
        steps, symptoms = outline_trace(each.trace, each.symptoms)
        index.setdefault(steps, []).append((symptoms, each))
    return index


def outline_trace(trace: Trace, mismatches: Sequence[Mismatch]) -> _Outline:
    """Return a trace and its symptoms in a form that is the same for other lanes, times and names."""
    steps = [{**msgspec.to_builtins(step), "at": 0, "takes": 0} for step in trace.steps]
    # The lane of a fast batch is its reply subject, which tells the server what to do.
    lanes = dict.fromkeys(step["lane"] for step in steps if step.get("lane") and not step["lane"].endswith("$FI"))
    names: dict[str, int] = {}

    def outline(value: Json) -> str:
        text = _encode_value(value)
        for number, lane in enumerate(lanes):
            text = re.sub(rf'(?:(?<=["{{])|(?<=time )){re.escape(lane)}(?=["}}])', f"<lane {number}>", text)
        return _NAME.sub(lambda name: f"<name {names.setdefault(name[0], len(names))}>", text)

    symptoms = (_DURATION.sub("@", outline(reduce_to_symptom(each))) for each in mismatches)
    return _Outline(outline(steps), frozenset(symptoms))


def _encode_value(value: Json) -> str:
    return _TIME.sub("@", json.dumps(value, sort_keys=True))
