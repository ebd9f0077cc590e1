"""Converts a deviation to JSON for machine-readable reports."""

from __future__ import annotations

import json
from collections.abc import Mapping

from refjs.conform.deviation import Deviation
from refjs.conform.matching import Json
from refjs.conform.reports import rules
from refjs.conform.reports.scripts import Scripts
from refjs.conform.reports.summary import identity, sentence
from refjs.conform.traces import trace


def deviation_json(deviation: Deviation, excused: Mapping[str, str], scripts: Mapping[str, Scripts]) -> dict[str, Json]:
    """Return a deviation as a JSON object.

    ``excused`` maps the IDs of accepted deviations to reasons, and ``scripts`` maps deviation IDs to reproduction
    scripts.
    """
    name = identity(deviation)
    written = scripts.get(name)
    return {
        "id": name,
        "sentence": sentence(deviation),
        "title": deviation.title,
        "rules": [{"id": rule, "text": rules.text_of(rule)} for rule in deviation.rules],
        "vector": deviation.vector,
        "lane": deviation.lane,
        "place": deviation.place,
        "also": list(deviation.also),
        "expected": deviation.expected,
        "came": deviation.came,
        "reference": list(deviation.reference),
        "answer": list(deviation.answer),
        "explains": deviation.explains,
        "releases": list(deviation.releases),
        "missing": deviation.missing,
        "fatal": deviation.fatal,
        "needs": deviation.needs,
        "seconds": deviation.seconds,
        "excused": excused.get(name),
        "scripts": None if written is None else written._asdict(),
        "trace": None if deviation.trace is None else json.loads(trace.encode(deviation.trace)),
    }
