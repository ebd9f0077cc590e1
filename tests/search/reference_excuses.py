"""Recognises the differences between nats-server 2.15.4 and the reference that have been examined before.

Each line of ``reference_excuses.jsonl`` is one shrunk trace with its exact symptom. No other trace and no other value
matches, so an excuse cannot cover a wrong rule of the reference.
"""

import re
from functools import cache
from pathlib import Path
from typing import Final

import msgspec

from refjs.conform.hunting.known_differences import outline_trace
from refjs.conform.traces.compare import Mismatch
from refjs.conform.traces.trace import MARK, Trace

_PREFIX: Final = re.compile(r"x0[0-9a-f]{8}")
_HIDDEN: Final = re.compile(r"\b(JS_MIRROR|JS_SRC)_[\w-]+")
"""Matches the random name of the consumer behind a mirror or a source."""
_WHEN: Final = re.compile(r" \((?:before|after) the (?:last )?step[^(]*\)$")
_PARTS: Final = re.compile(r"(.*?) of (\S+): (the server has .*)", re.DOTALL)


class Excuse(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A trace on which nats-server differs from the reference."""

    id: str
    title: str
    symptom: str
    """The judge's failure, as ``extract_symptom`` returns it."""
    trace: Trace


@cache
def load_excuses() -> list[Excuse]:
    """Return the stored excuses."""
    return msgspec.json.Decoder(Excuse).decode_lines(Path(__file__).with_suffix(".jsonl").read_bytes())


def extract_symptom(failure: str) -> str:
    """Return a failure without the time of its step, and without the parts of names that differ in each play."""
    return _WHEN.sub("", _HIDDEN.sub(r"\1", _PREFIX.sub(MARK, failure)))


def find_excuse(trace: Trace, failure: str) -> str:
    """Return the ID of the excuse with this trace and this failure, apart from lanes, times and names, or ""."""
    found = _outline(trace, extract_symptom(failure))
    return next((each.id for each in load_excuses() if _outline(each.trace, each.symptom) == found), "")


def _outline(trace: Trace, symptom: str) -> object:
    parts = _PARTS.fullmatch(symptom)
    field, subject, values = parts.groups() if parts else (symptom, "", "")
    return outline_trace(trace, [Mismatch(subject, field, values, None)])
