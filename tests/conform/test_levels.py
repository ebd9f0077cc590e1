"""Feature levels: how tests are assigned to them, how the oracle detects them, and the scorecard."""

import json
import re
import sys
from itertools import islice
from pathlib import Path
from typing import Any, Final
from xml.etree import ElementTree as ET

import pytest

from refjs.cli.main import main
from refjs.conform import corpus
from refjs.conform.connections.inprocess import in_process
from refjs.conform.corpus import Profile
from refjs.conform.deviation import Deviation
from refjs.conform.generator.draft import Option
from refjs.conform.hunting.cases import Need
from refjs.conform.hunting.hunt import Hunt
from refjs.conform.hunting.supply import Supply
from refjs.conform.levels import (
    BASICS,
    Level,
    deviation_sort_key,
    level_of_deviation,
    level_of_vector,
    levels_needed_by_trace,
    needs_global_subjects,
)
from refjs.conform.reports import generated
from refjs.conform.running.run import BLOCKED, NO_LEVEL, Outcome, Report, Verdict
from refjs.conform.running.selection import Selection
from refjs.conform.running.survey import Survey, run_basic_vectors
from refjs.conform.scorecard import Result, scorecard_of
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import Request
from tests.conform import foreign
from tests.conform.foreign import HARMFUL, NO_JETSTREAM, Change, Disguised, in_info, replacing, without_api
from tests.conform.level_entries import ENTRIES

JETSTREAM: Final = set(Level) - {Level.CORE, Level.HEADERS, Level.AUTHENTICATION, Level.CLUSTERING}
NO_HEADERS: Final = Change(in_info(lambda info: {**info, "headers": False}))


def _survey(change: Change, *wanted: Level) -> Survey:
    return run_basic_vectors(lambda: Disguised(in_process()(), change), wanted=wanted)


@pytest.mark.parametrize(
    ("path", "level"),
    [
        ("protocol/wildcards", Level.CORE),
        ("protocol/no_responders", Level.HEADERS),
        ("protocol/hpub_without_headers", Level.HEADERS),
        ("configuration/accounts_apart", Level.AUTHENTICATION),
        ("streams/purge", Level.STREAMS),
        ("consumers/ack", Level.PULL_CONSUMERS),
        ("recovery/push", Level.PUSH_CONSUMERS),
        ("streams/direct_get", Level.KEY_VALUE),
        ("buckets/read_object", Level.OBJECT_STORE),
        ("streams/source", Level.MIRRORS),
        ("clusters/limits", Level.CLUSTERING),
        ("recovery/counter", Level.EXTENSIONS),
    ],
)
def test_a_vector_belongs_to_the_highest_level_that_it_uses(path: str, level: Level) -> None:
    """The level follows from the steps, not from the vector's directory."""
    assert level_of_vector(ENTRIES[path].vector) is level


def test_a_complete_server_has_every_level() -> None:
    """Each level has a basic vector, and refjs passes all that it can run in process."""
    found = _survey(Change())
    assert (found.absent, found.broken) == (set(), [])
    basics = [entry for entry in ENTRIES.values() if entry.area == BASICS]
    assert found.split_pending_and_decided(basics)[0] == []
    assert {level_of_vector(entry.vector) for entry in basics} == set(Level)


@pytest.mark.parametrize(
    ("change", "absent"),
    [
        (NO_HEADERS, {Level.HEADERS}),
        (NO_JETSTREAM, {Level.STREAMS}),
        (Change(inward=without_api("CONSUMER.")), {Level.PULL_CONSUMERS, Level.PUSH_CONSUMERS}),
        (Change(inward=without_api("CONSUMER.MSG.NEXT.")), {Level.PULL_CONSUMERS}),
        (Change(inward=replacing(rb'"deliver_subject"', b'"deliver_subjecx"')), {Level.PUSH_CONSUMERS}),
        (Change(inward=without_api("DIRECT.GET.")), {Level.KEY_VALUE}),
        (Change(inward=replacing(rb"Nats-Rollup: sub", b"Nats-Rollup: bus")), {Level.OBJECT_STORE}),
        (Change(inward=replacing(rb'"mirror"', b'"mirrox"')), {Level.MIRRORS}),
        (Change(inward=replacing(rb'"allow_msg_ttl"', b'"allow_msg_ttx"')), {Level.EXTENSIONS}),
    ],
    ids=lambda value: ",".join(sorted(value)) if isinstance(value, set) else "",
)
def test_a_missing_level_is_detected(change: Change, absent: set[Level]) -> None:
    """No vector of a level that the server lacks runs, and no other level is blocked."""
    found = _survey(change)
    assert (found.absent, found.broken) == (absent, [])
    left, _ = found.split_pending_and_decided(ENTRIES.values())
    assert absent.isdisjoint(level_of_vector(entry.vector) for entry in left)


def test_failing_level_that_is_announced_or_requested_counts_as_broken() -> None:
    """Detection cannot hide a total failure of a level that INFO announces or that the user asks for."""
    assert [each.name for each in _survey(Change(inward=without_api(""))).broken] == ["streams"]
    found = _survey(Change(inward=without_api("DIRECT.GET.")), Level.KEY_VALUE)
    assert (found.absent, [each.name for each in found.broken]) == (set(), ["key_value"])


def test_cluster_member_skips_standalone_only_tests() -> None:
    """A cluster accepts replicas and orders some checks differently, which is no finding."""
    member = Change(in_info(lambda info: {**info, "cluster": "c", "connect_urls": ["a:1", "b:1"]}))
    found = _survey(member)
    assert not found.tests_worth_running.includes_jetstream
    assert found.tests_worth_running.fixed_trace_options()[Option.JETSTREAM] is False
    assert corpus.reason_to_skip(ENTRIES["streams/create_replicas"].vector, found.profile) == corpus.STANDALONE


def test_a_broken_echo_blocks_only_the_vectors_that_rely_on_it() -> None:
    """Vectors with two connections, and streams, are still tested."""
    found = _survey(HARMFUL["inverted echo"])
    left, decided = found.split_pending_and_decided(ENTRIES.values())
    blocked = {each.entry.path for each in decided if each.reason == f"{BLOCKED}PRO-DLV-003/2"}
    assert {"protocol/blanks_and_case", "protocol/split_bytes", "protocol/wildcards"} <= blocked
    assert {"protocol/headers_dropped", "streams/purge"} <= {entry.path for entry in left}
    assert not found.tests_worth_running.is_empty


def test_findings_are_sorted_by_level_with_basic_failures_first() -> None:
    """Findings are ordered by level, and a missing STREAM.DELETE precedes the other findings about streams."""
    paths = ["protocol/verbose", "basics/stream_delete", "streams/purge", "consumers/ack", "recovery/counter"]
    findings = [Deviation(rules=[], title=path, vector=ENTRIES[path].vector.id) for path in reversed(paths)]
    assert [each.title for each in sorted(findings, key=deviation_sort_key)] == paths


@pytest.mark.parametrize("level", sorted(JETSTREAM - {Level.STREAMS, Level.OBJECT_STORE} | {Level.HEADERS}))
def test_random_traces_drop_only_steps_for_unsupported_levels(level: Level) -> None:
    """A random trace keeps most of its steps, and none of them needs the missing level."""
    drawn = [islice(Supply(need, 1, corpus=()), 150) for need in (Need.NOTHING, Need.TIME)]
    cases = [
        case for some in drawn for case in islice((c for c in some if level in levels_needed_by_trace(c.trace)), 2)
    ]
    reduced = list(Selection(frozenset({level})).strip_unselected_features(cases))
    assert any(level in levels_needed_by_trace(case.trace) for case in cases)
    assert all(level not in levels_needed_by_trace(case.trace) for case in reduced)
    assert sum(len(case.trace.steps) for case in reduced) > sum(len(case.trace.steps) for case in cases) / 2


def test_unsupported_fields_are_removed_from_consumer_create() -> None:
    """Only the unsupported field is removed from a request."""
    builder = TraceBuilder()
    builder.ask("CONSUMER.CREATE.S.C", {"config": {"deliver_subject": "d", "pause_until": "x"}, "pedantic": True})
    [case] = Selection(frozenset({Level.EXTENSIONS, Level.PULL_CONSUMERS})).strip_unselected_features(
        [builder.case("", "")]
    )
    [step] = case.trace.steps
    assert isinstance(step, Request)
    assert step.json == {"config": {"deliver_subject": "d"}}


def test_hunt_skips_traces_with_a_stream_on_all_subjects() -> None:
    """A stream on ``>`` would capture the messages of the traces that run beside it."""
    builder = TraceBuilder()
    builder.create(subjects=[">"])
    assert needs_global_subjects(builder.trace())
    assert list(Selection().select_generated_cases([builder.case("", "")])) == []


@pytest.fixture(name="core_only")
def core_only_target(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the target ``in-process`` a server without JetStream, and fail if any test is generated for it."""
    foreign.disguise_in_process(monkeypatch, NO_JETSTREAM)
    monkeypatch.setattr(generated, "choose", None)
    monkeypatch.setattr(sys.modules[Hunt.__module__], "search", None)


@pytest.mark.usefixtures("core_only")
@pytest.mark.parametrize("command", ["run", "hunt"])
def test_a_core_only_server_gets_a_short_scorecard(
    command: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The terminal, the Markdown file, the badge and the JSON report give the same score."""
    files = {name: tmp_path / name for name in ("markdown", "badge", "json")}
    assert main(["conform", command, "in-process", *(f"--{name}={path}" for name, path in files.items())]) == 0
    shown = capsys.readouterr().out
    assert len(shown.splitlines()) <= 24
    [summary] = re.findall(
        r"Passed 2 of 11 levels \(2 not tested\) and (\d+) of \1 applicable vectors \(100 %\)\.", shown
    )
    assert f"{summary} of {summary} applicable" in files["markdown"].read_text()
    assert "| streams | not supported |" in files["markdown"].read_text()
    assert "2 of 11 levels, 100%" in "".join(ET.parse(files["badge"]).getroot().itertext())
    reported = json.loads(files["json"].read_text())
    results: dict[str, Any] = {row["level"]: row["result"] for row in reported["scorecard"]["levels"]}
    assert {level for level, result in results.items() if result == "not supported"} == JETSTREAM
    assert reported["deviations"] == []


@pytest.mark.usefixtures("core_only")
def test_level_option_fails_the_run_if_the_server_lacks_the_level(capsys: pytest.CaptureFixture[str]) -> None:
    """``--level`` limits the run to some levels, and fails it if the server lacks one of them."""
    assert main(["conform", "run", "in-process", "--level", "headers"]) == 0
    assert "Passed 1 of 1 levels" in capsys.readouterr().out
    assert main(["conform", "run", "in-process", "--level", "headers,key-value"]) == 1
    assert re.search(r"key-value\W+missing", capsys.readouterr().out)
    assert main(["conform", "run", "in-process", "--level", "kv"]) == 2
    assert "must be one or more of core, headers" in capsys.readouterr().err


@pytest.mark.usefixtures("core_only")
@pytest.mark.parametrize(("levels", "failed"), [("headers", []), ("headers,key-value", ["level key-value"])])
def test_missing_level_is_a_failure_in_the_junit_file(levels: str, failed: list[str], tmp_path: Path) -> None:
    """A CI system that reads only the JUnit file reaches the same verdict as the exit code."""
    path = tmp_path / "verdicts.xml"
    assert main(["conform", "run", "in-process", "--level", levels, "--junit", str(path)]) == len(failed)
    assert [each.get("name") for each in ET.parse(path).iterfind(".//testcase[failure]")] == failed
    assert sum(int(each.attrib["failures"]) for each in ET.parse(path).getroot()) == len(failed)


@pytest.mark.usefixtures("core_only")
@pytest.mark.parametrize(("level", "rule"), [("streams", "STR-DUP-001"), ("key-value", "KV-GET-001")])
def test_level_option_fails_a_selection_if_jetstream_is_off(
    level: str, rule: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """Every selected vector is skipped, which is inconclusive if no level is required."""
    assert main(["conform", "run", "in-process", "--requirement", rule]) == 6
    assert main(["conform", "run", "in-process", "--requirement", rule, "--level", level]) == 1
    assert re.search(rf"{level}\W+missing", capsys.readouterr().out)


def test_a_level_that_stops_working_fails_the_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The exit code is 1 until a baseline excuses the missing feature."""
    foreign.disguise_in_process(monkeypatch, Change(inward=without_api("DIRECT.GET.")))
    some = [entry for entry in ENTRIES.values() if entry.area == BASICS or entry.path == "streams/direct_get"]
    monkeypatch.setattr("refjs.conform.command.corpus.choose", lambda *_: some)
    file, run = tmp_path / "known.json", ["conform", "run", "in-process"]
    assert main([*run, f"--write-baseline={file}"]) == 1
    assert re.search(r"key-value\W+missing.*The server lacks key-value\.", capsys.readouterr().out, re.DOTALL)
    assert main([*run, f"--baseline={file}"]) == 0
    assert re.search(r"key-value\W+not supported", capsys.readouterr().out)
    assert main([*run, "--level=core,headers,streams"]) == 0
    file.write_text(json.dumps({"STR-DUP-001/1": "known"}))
    assert main([*run, f"--baseline={file}"]) == 1


def _card_of(*verdicts: tuple[Verdict, str], target: str = "server") -> Report:
    outcomes = [Outcome(ENTRIES["protocol/verbose"], verdict, reason) for verdict, reason in verdicts]
    return Report(target, Profile("1", "1", frozenset()), outcomes)


@pytest.mark.parametrize(
    ("verdict", "reason", "result", "percent"),
    [
        (Verdict.DEVIATES, "", Result.PASS, 100),
        (Verdict.SKIPPED, f"{NO_LEVEL}headers", Result.PASS, 100),
        (Verdict.FAILED, "", Result.FAIL, 99),
        (Verdict.EXPECTED, "known", Result.EXCUSED, 99),
        (Verdict.SKIPPED, f"{BLOCKED}PRO-DLV-003/2", Result.BLOCKED, 99),
    ],
)
def test_one_failed_vector_keeps_the_score_below_100(
    verdict: Verdict, reason: str, result: Result, percent: int
) -> None:
    """One failed, excused or blocked vector among a thousand keeps a level from passing and the score below 100."""
    card = scorecard_of(_card_of(*[(Verdict.PASSED, "")] * 999, (verdict, reason)), [])
    assert (card.rows[0].result, card.percent_passed) == (result, percent)


def test_a_finding_of_a_trace_fails_its_level() -> None:
    """A level whose vectors all pass still fails if a hunt finds a bug in it."""
    builder = TraceBuilder()
    builder.create(mirror={"name": "O"})
    card = scorecard_of(_card_of((Verdict.PASSED, "")), [Deviation(rules=[], title="", trace=builder.trace())])
    assert [(row.level, row.result) for row in card.rows] == [(Level.CORE, Result.PASS), (Level.MIRRORS, Result.FAIL)]


def test_crash_without_a_known_trace_counts_against_the_streams_level() -> None:
    """Every trace uses streams, so such a crash belongs to that level."""
    assert level_of_deviation(Deviation(rules=[], title="", fatal=True)) is Level.STREAMS


def test_server_name_is_escaped_in_markdown() -> None:
    """A target or a version cannot add links, HTML or lines to the Markdown file."""
    text = scorecard_of(_card_of((Verdict.PASSED, ""), target="<b>[x](y)\n# z"), []).as_markdown()
    assert "Server: \\<b\\>\\[x\\](y)\\\\n\\# z, version 1\n" in text
