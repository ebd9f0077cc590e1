"""Reports about faulty servers name the real fault, its input and its severity."""

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from itertools import count
from typing import Any, Final

import pytest
from msgspec import structs
from rich.console import Console

from refjs.conform import corpus
from refjs.conform.connections.inprocess import in_process
from refjs.conform.connections.link import Link
from refjs.conform.corpus import Entry, Profile
from refjs.conform.deviation import Deviation
from refjs.conform.hunting import reproduction
from refjs.conform.language.vector import Need, Operation
from refjs.conform.levels import Level
from refjs.conform.owned.server import HUNG
from refjs.conform.reports import baseline
from refjs.conform.reports.failures import of_vectors
from refjs.conform.reports.grouping import group_into_findings
from refjs.conform.reports.report import print_scorecard_and_skips
from refjs.conform.reports.steps import describe_steps_to_failure, plain
from refjs.conform.reports.summary import describe_failure
from refjs.conform.running.interpreter import NOTHING_RECEIVED, Failure
from refjs.conform.running.run import Outcome, Report, Verdict, run
from refjs.conform.running.survey import Survey
from refjs.conform.scorecard import scorecard_of
from refjs.conform.traces.builder import Case
from refjs.core.wire.client import MsgReceived
from tests.conform.foreign import HARMFUL, Change, Disguised, in_messages, in_responses, replacing
from tests.conform.helpers import disguised, failure_of
from tests.conform.vector_findings import findings_of_vector_run
from tests.support.stream_scenario import Scenario

_NO_ERRORS: Final = Change(replacing(rb"\A-ERR .*\r\n", b""))


def _entries(*paths: str) -> list[Entry]:
    return corpus.load_vectors([corpus.VECTORS / f"{path}.json" for path in paths])


def _ignoring_settings(*changes: Change) -> Link:
    """Return a link to a server that accepts every configuration and applies none."""

    def operate(_operation: Operation) -> None:
        pass

    def grants(_need: Need) -> bool:
        return True

    link = Disguised(in_process()(), *changes)
    vars(link).update(operate=operate, grants=grants)
    return link


def _findings(paths: Sequence[str], *changes: Change) -> list[Deviation]:
    return findings_of_vector_run(run("", lambda: _ignoring_settings(*changes), _entries(*paths), salt=""))


# ------------------------------------------------------------------------------------------------------- crashes


@pytest.mark.parametrize("responds", [True, False])
def test_server_refusing_clients_is_hung_only_if_no_connection_responds(
    monkeypatch: pytest.MonkeyPatch, *, responds: bool
) -> None:
    """A server at its connection limit may refuse the liveness probe without sending INFO."""
    pongs = count()
    hangs = Change(replacing(rb"\APONG\r\n", lambda pong: pong[0] if responds or not next(pongs) else b""))

    class Pool:
        def connect(self, _vector: object) -> Link:
            return _ignoring_settings(hangs)

        def crash_log(self) -> str:
            return HUNG

    @contextmanager
    def reached(*_target: object) -> Iterator[object]:
        yield in_process(), Pool()

    monkeypatch.setattr(reproduction, "open_target_server", reached)
    vector = json.loads((corpus.VECTORS / "configuration/max_connections.json").read_text())
    attempt = reproduction.run_reproduction_once(
        {"vector": vector, "symptom": ["recv", "value", "", "-ERR", ""]}, None, "server"
    )
    assert (attempt.result, attempt.log) == (reproduction.Result.SHOWN, None if responds else HUNG)


# -------------------------------------------------------------------------------------------------- queue groups


@pytest.mark.parametrize("vector", ["PRO-DLV-002/1", "PRO-DLV-002/3", "CON-PSH-002/2"])
def test_vectors_detect_a_queue_group_that_stops_after_21_messages(vector: str) -> None:
    """Each subscription loses messages only after it has received 21."""
    received: dict[bytes, int] = {}

    def lose(message: MsgReceived) -> MsgReceived | None:
        received[message.sid] = received.get(message.sid, 0) + 1
        return message if received[message.sid] <= 21 else None

    assert disguised([vector]).count(Verdict.PASSED) == 1
    assert disguised([vector], Change(in_messages(lose))).count(Verdict.FAILED) == 1


# ------------------------------------------------------------------------------------------------------ security


@pytest.mark.parametrize(
    "path",
    [
        "configuration/accounts_apart",
        "configuration/denied_in_queue",
        "configuration/publish_permission",
        "configuration/second_login_publishes",
        "reload/user_removed",
    ],
)
def test_a_server_without_access_control_gets_a_security_finding_first(path: str) -> None:
    """The finding precedes those of the core level, and its headline names the situation."""
    first, *others = _findings(["protocol/verbose", path], HARMFUL["no +OK"])
    assert (first.severity, [each.severity for each in others]) == ("security", ["breaks-clients"])
    assert _entries(path)[0].vector.title in describe_failure(first)


def test_a_lost_message_between_accounts_is_not_a_security_finding() -> None:
    """A server that grants too little exposes nothing."""
    [finding] = _findings(["configuration/stream_import"])
    assert finding.severity == "breaks-clients"


# ------------------------------------------------------------------------------------------------------ grouping


def _on_release(version: str) -> Report:
    """Return a report in which two vectors with different fixes have the same symptom."""
    change = Change(in_responses(lambda value: {**value, "purged": 99} if "purged" in value else None))
    report = disguised(["STR-PRG-004/3", "STR-PRG-004/2"], change)
    return replace(report, profile=replace(report.profile, version=version))


@pytest.fixture
def _different_fixes(monkeypatch: pytest.MonkeyPatch) -> None:
    record = {"STR-PRG-004/2": ("2.10.25 to 2.12.8",), "STR-PRG-004/3": ("2.10.25 to 2.14.1",)}
    monkeypatch.setattr("refjs.conform.releases._record", lambda: record)


@pytest.mark.usefixtures("_different_fixes")
def test_bugs_that_different_releases_fixed_are_separate_findings() -> None:
    """The history of nats-server says nothing about another server, whose failures stay together."""
    findings = findings_of_vector_run(_on_release("2.12.0"))
    assert sorted(each.vectors for each in findings) == [["STR-PRG-004/2"], ["STR-PRG-004/3"]]
    assert len({each.id for each in findings}) == 2
    assert len(findings_of_vector_run(_on_release("0.1.0"))) == 1


@pytest.mark.usefixtures("_different_fixes")
def test_old_baseline_id_excuses_both_parts_of_a_split_finding() -> None:
    """The baseline was written when both vectors were in one finding."""
    report = _on_release("2.12.0")
    first, second = [each for each in of_vectors(report, {}) if each.place.endswith("purged")][:2]
    failures = [first, structs.replace(second, id="another-id")]
    assert [each.excused for each in baseline.group_and_apply_baseline({first.id: "known"}, failures, report)] == [
        "known"
    ] * 2


def _wrong_floor(rule: str, **config: object) -> Deviation:
    script = Scenario()
    script.publish(3)
    script.consumer(**config)

    def edit(heard: list[Any]) -> None:
        heard[0]["json"]["ack_floor"]["stream_seq"] = 0

    return failure_of(script.trace(), edit, Case("", "", (rule,), script.trace()))


def test_a_wrong_initial_ack_floor_is_one_finding_for_all_start_positions() -> None:
    """Each shrunk trace keeps the setting that moves its start position."""
    failures = [
        _wrong_floor("CON-POS-002", deliver_policy="last"),
        _wrong_floor("CON-POS-003", deliver_policy="new"),
        _wrong_floor("CON-POS-004", deliver_policy="by_start_sequence", opt_start_seq=2),
    ]
    assert [len(each.failures) for each in group_into_findings(failures)] == [3]


def test_rule_not_mentioning_the_wrong_field_is_not_cited() -> None:
    """The rule of the generated case shares only a setting with the trace."""
    [finding] = group_into_findings([_wrong_floor("CON-POS-004", deliver_policy="by_start_sequence", opt_start_seq=2)])
    assert finding.rules == []
    [finding] = group_into_findings([_wrong_floor("CON-POS-008", deliver_policy="new")])
    assert finding.rules == ["CON-POS-008"]


def test_rule_about_the_failed_request_is_cited() -> None:
    """The rule describes a reset, although it does not mention every field of the response."""
    script = Scenario()
    script.publish(3)
    script.consumer()
    script.api("CONSUMER.RESET.%S.C", {"seq": 3})
    case = Case("", "", ("CON-RST-001",), script.trace())
    [finding] = group_into_findings(
        [failure_of(case.trace, lambda got: got[0]["json"]["ack_floor"].update(stream_seq=0), case)]
    )
    assert finding.rules == ["CON-RST-001"]


# ----------------------------------------------------------------------------------------------------- sentences


def _with_default(name: str, *, value: bool) -> Change:
    def add(connect: re.Match[bytes]) -> bytes:
        return connect[1] + json.dumps({name: value, **json.loads(connect[2])}, separators=(",", ":")).encode()

    return Change(inward=replacing(rb"(?i)(CONNECT )(\{[^\r]*\})(?=\r)", add))


def test_a_wrong_default_for_echo_gives_one_finding_that_names_echo() -> None:
    """Vectors about other rules set the option, so they still pass."""
    [finding] = findings_of_vector_run(disguised(["protocol/*"], _with_default("echo", value=False)))
    assert (finding.rules[0], len(finding.vectors)) == ("PRO-CON-002", 1)
    assert "`echo`" in describe_failure(finding)
    assert "without echo" in describe_steps_to_failure(finding)[0]


def test_steps_show_the_connect_options_after_the_80th_character() -> None:
    """The user decides the account, and comes last in the options."""
    [finding] = _findings(["configuration/accounts_apart"])
    assert '"user": "b"' in describe_steps_to_failure(finding)[2]


def test_each_missing_protocol_error_names_its_input() -> None:
    """Several vectors expect the same error for different input."""
    failures = of_vectors(disguised(["protocol/*"], _NO_ERRORS), {})
    sentences = {each.vector: describe_failure(each) for each in failures}
    assert len(set(sentences.values())) == len(sentences) > 7
    assert all(each.startswith("After ") for each in sentences.values())


@pytest.mark.parametrize(
    ("text", "readable"),
    [
        ("%.>.>", "test.>.>"),
        ("%..a", "test..a"),
        ("`a.{{u}}.*`", "`a.test.*`"),
        ("subscribe to %", "subscribe to test"),
        ("$JS.API.STREAM.INFO.%S", "$JS.API.STREAM.INFO.S"),
        ("S{{u}}.C", "S.C"),
        ("{{u}}-in", "in"),
    ],
)
def test_placeholder_prefix_is_replaced_without_dropping_tokens(text: str, readable: str) -> None:
    """A subject with fewer tokens would match other messages, or would not be valid."""
    assert plain(text) == readable


def test_a_cluster_that_does_not_form_is_reported_with_its_settings() -> None:
    """The server may support clustering with other settings than those that were tried."""
    [entry] = _entries("basics/routing")
    failure = Failure("steps[3]", "flush", "a message from the connection a", NOTHING_RECEIVED)
    found = Survey(Profile("0.1.0", "2.15.4", frozenset()), frozenset())
    found.record_outcome(Outcome(entry, Verdict.FAILED, failure=failure, failures=[failure]), ())
    report = Report("it", found.profile, found.split_pending_and_decided([entry])[1])
    card, console = scorecard_of(report, []), Console(record=True)
    print_scorecard_and_skips(console, report, card)
    assert (found.absent, of_vectors(report, {}), card.missing_levels) == ({Level.CLUSTERING}, [], [])
    for text in (console.export_text(), card.as_markdown(), json.dumps(card.as_json())):
        assert all(word in text for word in ("CLU-RTE-001/1", "port", "routes", NOTHING_RECEIVED))
