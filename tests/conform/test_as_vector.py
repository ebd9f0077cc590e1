"""Traces and cases can be converted to vectors that both refjs and nats-server pass."""

import json
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

import pytest

from refjs.conform.check_server import link_factory
from refjs.conform.corpus import Entry
from refjs.conform.language import vector
from refjs.conform.reports import generated
from refjs.conform.reports.as_vector import NoVectorError, convert_to_vector
from refjs.conform.running.run import run
from refjs.conform.traces.builder import Case, TraceBuilder
from refjs.testing.peer import RealServer
from tests.conform.helpers import complaints

_STREAM: Final = {"name": "%S", "subjects": ["%.>"], "storage": "memory"}


def _cases() -> Iterator[Case]:
    """Yield cases that cover each kind of step and response."""
    script = TraceBuilder()
    script.ask("STREAM.CREATE.%S", {**_STREAM, "metadata": {"$odd": "{not} <a> name", "%": "100%"}})
    script.publish("%.a", 'quotes " and \n lines, \udcff and {{u}}', headers={"Who": "é"})
    script.ask("STREAM.MSG.GET.%S", {"seq": 1})
    script.ask("DIRECT.GET.%S", {"seq": 1})
    yield script.case("user-text", "What users write comes back as it is.", "STR-GET-001")
    script = TraceBuilder()
    script.ask("STREAM.CREATE.%S", _STREAM)
    made = script.ask("CONSUMER.CREATE.%S", {"stream_name": "%S", "config": {"ack_policy": "explicit"}})
    script.publish("%.a", "x")
    script.ask(f"CONSUMER.MSG.NEXT.%S.{{{made}}}", {"batch": 3, "expires": 300_000_000})
    script.ack(f"%S.{{{made}}}", 0)
    script.ask(f"CONSUMER.INFO.%S.{{{made}}}")
    script.wait(400)
    yield script.case("unnamed", "A consumer without a name gets one, and delivers.", "CON-PUL-001")
    script = TraceBuilder()
    script.ask("STREAM.CREATE.%S", {**_STREAM, "storage": "file"})
    lane = script.subscribe("%.*", "workers")
    script.publish("%.a", "x")
    script.restart()
    script.publish("%.a", "y")
    script.unsubscribe(lane)
    script.publish("%.a", "z")
    yield script.case("restart", "A stream on a disk outlives its server.", "STR-PUB-001")
    script = TraceBuilder()
    script.subscribe_to_advisories()
    script.ask("STREAM.CREATE.%S", _STREAM)
    config = {"durable_name": "C", "ack_policy": "explicit"}
    script.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": config})
    yield script.case("events", "A new consumer is announced.", "CON-PUL-001")
    script = TraceBuilder()
    script.ask("STREAM.CREATE.%S", _STREAM)
    script.publish("%.a", "x")
    script.ask("STREAM.CREATE.%C", {"name": "%C", "storage": "memory", "sources": [{"name": "%S"}]})
    script.request_info_when_idle("%C")
    script.ask("STREAM.MSG.GET.%C", {"seq": 1})
    yield script.case(
        "source", "A copied message names its source by an identity that is new each time.", "STR-SRC-003"
    )


def _entries(cases: Iterable[Case]) -> list[Entry]:
    """Convert ``cases`` to vectors that fit the schema, skipping cases that a vector cannot express."""
    entries = []
    for case in cases:
        with suppress(NoVectorError):
            text = json.dumps(convert_to_vector(case))
            entries.append(Entry("generated", case.name, vector.parse_vector(text.encode())))
    return entries


def test_refjs_passes_vectors_converted_from_traces() -> None:
    """Each trace converts to a vector that fits the schema and that refjs passes."""
    report = run("refjs", link_factory("in-process"), _entries(_cases()), salt="trace")
    assert not complaints(report)


@pytest.mark.slow
def test_generated_cases_convert_to_passing_vectors_with_unique_ids() -> None:
    """Generated cases convert to vectors that have unique IDs and that refjs passes."""
    entries = _entries(generated.choose(["*"], ())[::17])
    assert len({entry.vector.id for entry in entries}) == len(entries)
    assert not complaints(run("refjs", link_factory("in-process"), entries, salt="families"))


@pytest.mark.peer("2.15.3")
def test_nats_server_passes_vectors_converted_from_traces(nats_server_binary: Path) -> None:
    """nats-server also passes the vectors whose expected responses came from refjs."""
    entries = _entries([*_cases(), *generated.choose(["*"], ())[:400:7], *generated.choose((), ())[:200:7]])
    with RealServer(binary=nats_server_binary) as server:
        report = run("nats-server", link_factory(server.url), entries, salt="trace", jobs=8)
    assert not complaints(report)
