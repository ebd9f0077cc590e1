"""How failures become findings: their rules, IDs, severities and sentences, and what a baseline excuses."""

import json
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from refjs.conform.connections.inprocess import in_process
from refjs.conform.corpus import Entry
from refjs.conform.deviation import Deviation, Severity
from refjs.conform.hunting.fatal import cut_after_fatal_step
from refjs.conform.language.vector import build_vector_from_json
from refjs.conform.reports import baseline
from refjs.conform.reports.failures import failure_from_crash, failures_from_trace_deviation, of_vectors
from refjs.conform.reports.grouping import group_into_findings, merge_crashes_by_stack_trace
from refjs.conform.reports.harm import describe_harm
from refjs.conform.reports.steps import describe_shared_settings, describe_steps_to_failure
from refjs.conform.reports.summary import describe_failure
from refjs.conform.running.run import Report, run
from refjs.conform.traces.builder import Case
from refjs.conform.traces.compare import Mismatch
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.setup import Setup
from refjs.conform.traces.trace import SETTLED, FormCluster, Operate, Request, Restart, Step, Trace
from tests.conform.foreign import HARMFUL, HARMLESS, Change, Disguised, in_info, in_messages, in_responses, replacing
from tests.conform.helpers import disguised, failure_of
from tests.conform.vector_findings import findings_of_vector_run
from tests.support.stream_scenario import Scenario

_RAW = ["PRO-OPS-*", "PRO-CON-*", "PRO-SUB-*"]
_LOWER_CASE, _NO_OK = HARMLESS["lower-case errors"], HARMFUL["no +OK"]


def _harmful(findings: Sequence[Deviation]) -> list[Deviation]:
    return [each for each in findings if each.severity is not Severity.IMITATION]


def _new(accepted: Mapping[str, str], report: Report) -> list[Deviation]:
    findings = baseline.group_and_apply_baseline(accepted, of_vectors(report, {}), report)
    return [each for each in findings if each.excused is None]


def _written(tmp_path: Path, report: Report) -> dict[str, str]:
    baseline.write(tmp_path / "baseline.json", findings_of_vector_run(report))
    return dict(json.loads((tmp_path / "baseline.json").read_text()))


def _state(**changes: int) -> Callable[[list[Any]], object]:
    return lambda heard: heard[0]["json"]["state"].update(changes)


def _purged(**body: int) -> Trace:
    script = Scenario()
    script.publish(3)
    script.api("STREAM.PURGE.%S", body)
    script.api("STREAM.INFO.%S")
    return script.trace()


def _restarted() -> Trace:
    script = Scenario(storage="file")
    script.publish(3)
    script.restart()
    script.api("STREAM.INFO.%S")
    return script.trace()


# ----------------------------------------------------------------------------------------------------- baselines


def test_a_baseline_does_not_hide_another_kind_of_failure(tmp_path: Path) -> None:
    """A missing +OK is new if the baseline was written for lower-case errors."""
    before, after = disguised(_RAW, _LOWER_CASE), disguised(_RAW, _LOWER_CASE, _NO_OK)
    accepted = _written(tmp_path, before)
    assert _harmful(_new(accepted, before)) == []
    assert [each.rules[0] for each in _harmful(_new(accepted, after))] == ["PRO-OPS-009"]


def test_a_baseline_does_not_hide_the_same_failure_in_another_vector(tmp_path: Path) -> None:
    """A written baseline names each vector. A bare ID, as a user would copy it, excuses the whole finding."""
    change = HARMFUL["duplicates not flagged"]
    one, several = disguised(["STR-DUP-001/1"], change), disguised(["STR-DUP-*"], change)
    accepted = _written(tmp_path, one)
    assert _new(accepted, one) == []
    [finding] = _new(accepted, several)
    assert finding.vector != "STR-DUP-001/1"
    assert _new({findings_of_vector_run(one)[0].id: "known"}, several) == []


def test_vector_excused_for_cosmetics_still_fails_for_a_real_bug() -> None:
    """Release 0.2.0 stopped at ``server_id``, so its entry says nothing about ``max_payload``."""
    accepted = {"PRO-INF-001/1": "no Go"}
    assert _new(accepted, disguised(["PRO-INF-001/1"], HARMLESS["another INFO"])) == []
    [finding] = _new(accepted, disguised(["PRO-INF-001/1"], HARMLESS["another INFO"], HARMFUL["no max_payload"]))
    assert describe_failure(finding) == "INFO lacked `max_payload`. It should have been at least 1."
    assert _new(accepted, disguised(["PRO-INF-001/1"], HARMFUL["no max_payload"])) == []


def test_another_trace_of_a_known_cause_is_excused_unless_it_is_worse() -> None:
    """Two hunts find different traces for the same bug."""
    longer = Scenario(max_msgs=9)
    longer.publish(3)
    longer.api("STREAM.PURGE.%S", {"keep": 1})
    longer.api("STREAM.INFO.%S")
    known, other = (failure_of(each, _state(messages=3)) for each in (_purged(keep=1), longer.trace()))
    accepted = {f"{known.id}@trace": "known"}
    assert [each.excused for each in baseline.group_and_apply_baseline(accepted, [known, other], None)] == ["known"]
    worse = replace(other, severity=Severity.DATA)
    assert [each.excused for each in baseline.group_and_apply_baseline(accepted, [known, worse], None)] == [None]


# ------------------------------------------------------------------------------------------------ IDs and groups


def test_finding_ids_are_stable() -> None:
    """Users keep these IDs in their baselines. They do not depend on values, titles or the ranking of rules."""
    ids = [
        each.id for each in findings_of_vector_run(disguised(["PRO-OPS-009/1", "PRO-OPS-011/1"], _LOWER_CASE, _NO_OK))
    ]
    trace = _purged(keep=1)
    ids += [failure_of(trace, _state(messages=3)).id]
    assert ids == ["recv-value-21345e82", "protocol-error-text-6ebdb69f", "stream-state.messages-76e958d7"]
    assert failure_of(_purged(keep=2), _state(messages=9), Case("a", "b", ("STR-PRG-001",), trace)).id == ids[-1]


def test_restart_loss_and_purge_loss_are_separate_findings() -> None:
    """The same wrong field is no evidence of a common cause, but a test that contains a simpler one is."""
    longer = Scenario(max_msgs=9)
    longer.publish(3)
    longer.api("STREAM.PURGE.%S", {"keep": 1})
    longer.api("STREAM.INFO.%S")
    lost = [failure_of(trace, _state(messages=0)) for trace in (longer.trace(), _purged(keep=1), _restarted())]
    findings = group_into_findings(lost)
    assert [[each.trace for each in finding.failures] for finding in findings] == [
        [lost[1].trace, lost[0].trace],
        [lost[2].trace],
    ]
    assert len({each.id for each in findings}) == 2


def test_refused_config_and_wrong_state_are_separate_findings() -> None:
    """The server accepted the same settings in the minimal trace, so its bug does not explain the refusal."""
    script = Scenario(max_msgs=9)
    refused = script.trace()
    script.api("STREAM.INFO.%S")
    case = Case("a", "b", ("STR-LIM-001",), refused)
    wrong_state = replace(failure_of(script.trace(), _state(messages=3), case), minimal=True)
    refusal = failure_of(refused, lambda heard: heard[0].update(json=_GONE), case)
    assert len(group_into_findings([wrong_state, refusal])) == 2


def test_wrong_creation_times_of_one_kind_of_object_are_one_finding() -> None:
    """No setting affects a creation time, so tests with unrelated settings show the same bug."""
    late = [
        failure_of(trace, lambda heard: heard[0]["json"].update(created="@5000"))
        for trace in (_purged(keep=1), _restarted())
    ]
    [finding] = group_into_findings(late)
    assert len(finding.failures) == 2
    assert (
        describe_failure(late[1])
        == "After a restart, the time in `created` was 5 s too late in the response to STREAM.INFO."
    )


def test_an_empty_message_is_described_in_words() -> None:
    """A sentence about an empty payload has no gap where the value would be."""
    failure = failure_of(_purged(), list.clear)
    silent = replace(failure, expected=[{"text": ""}])
    assert describe_failure(silent).endswith("got no response. It should have received an empty message.")
    other = replace(failure, place="[0].json", expected={"val": "2"}, came="")
    assert describe_failure(other).endswith(
        'payload was empty in the response to STREAM.INFO. It should have been {"val": "2"}.'
    )


def test_every_failed_vector_is_in_a_finding_that_cites_its_own_rule() -> None:
    """Several unrelated faults give one finding each, in the order of their levels."""
    names = ("wrong code for a wrong stream", "no max_payload", "duplicates not flagged", "no +OK")
    report = disguised(
        ["PRO-INF-*", "PRO-OPS-009/*", "PRO-CON-*", "STR-DUP-*", "STR-EXP-*"], *map(HARMFUL.__getitem__, names)
    )
    findings = findings_of_vector_run(report)
    assert {each.rules[0] for each in findings[:2]} == {"PRO-INF-002", "PRO-OPS-009"}
    assert {each.rules[0] for each in findings[2:]} == {"STR-DUP-001", "STR-EXP-001"}
    assert len(findings) == len(names)
    failed = {each.entry.vector.id for each in report.outcomes if each.failure}
    assert {vector for each in findings for vector in each.vectors} == failed


def test_a_widespread_failure_does_not_absorb_a_rare_one() -> None:
    """A wrong byte count in every response says nothing about a wrong purge that happens to follow one."""

    def edit(value: dict[str, Any]) -> dict[str, Any]:
        changed = {"state": {**value["state"], "bytes": 1}} if "state" in value else {}
        return {**value, **changed, **({"purged": 9} if "purged" in value else {})}

    def vector(rule: str, *requests: tuple[str, dict[str, Any]]) -> Entry:
        steps = [
            {
                "op": "request",
                "subject": f"$JS.API.STREAM.{name}.S",
                "json": {"name": "S"} if name == "CREATE" else {},
                "expect": {"json": expected},
            }
            for name, expected in requests
        ]
        described = {"id": f"{rule}/1", "title": "", "requirements": [rule], "steps": [{"op": "connect"}, *steps]}
        return Entry("", rule, build_vector_from_json(described))

    create = ("CREATE", {"state": {"bytes": 0}})
    entries = [vector("STR-CRT-001", create), vector("STR-PRG-001", create, ("PURGE", {"purged": 0}))]
    report = run("", lambda: Disguised(in_process()(), Change(in_responses(edit))), entries, salt="")
    assert sorted(each.place for each in findings_of_vector_run(report)) == [
        "[0].json.purged",
        "[0].json.state.bytes",
    ]


def test_wrong_server_id_finding_cites_the_rule_of_its_vector() -> None:
    """A vector's own rules rank above rules whose text is only similar."""
    report = disguised(["PRO-INF-*"], Change(in_info(lambda info: {**info, "server_id": ""})))
    assert [each.rules[0] for each in findings_of_vector_run(report)] == ["PRO-INF-002"]


def test_extra_response_field_is_the_only_difference_reported() -> None:
    """A counter in a repeated step is compared with its value at that step, not with its last value."""
    change = Change(in_responses(lambda value: {**value, "duplicate": True} if value.get("seq") == 1 else None))
    assert {each.place for each in of_vectors(disguised(["STR-LIM-00[12]/*"], change), {})} == {"[0].json"}
    report = disguised(["STR-DUP-*", "STR-LIM-00[12]/*"], HARMLESS["explicit defaults"])
    [finding] = findings_of_vector_run(report)
    assert (finding.severity, finding.came) == (Severity.IMITATION, {"duplicate": False})


def test_reworded_errors_are_one_finding() -> None:
    """Reworded errors have one cause, whatever their codes are."""
    [finding] = findings_of_vector_run(disguised(["ERR-100[0-5]*"], HARMLESS["wording"]))
    assert finding.severity is Severity.IMITATION
    assert finding.explains > 5


def test_trace_cites_no_rule_unless_its_own_rule_mentions_the_symptom() -> None:
    """A random trace has no rule, and a case can shrink to a trace that is unrelated to its own rule."""
    trace = _purged(keep=1)
    cited = [
        failure_of(trace, _state(messages=3), Case("", "", rules, trace)).rules
        for rules in ((), ("CON-PAU-001",), ("CON-PAU-001", "STR-PRG-006"))
    ]
    assert cited == [[], [], ["STR-PRG-006"]]


# ---------------------------------------------------------------------------------------- severity and sentences


def _stored() -> Trace:
    script = Scenario()
    script.publish(text="x")
    script.api("STREAM.MSG.GET.%S", {"seq": 1})
    return script.trace()


def _wrong_pin() -> Trace:
    script = Scenario()
    script.consumer(priority_groups=["g"], priority_policy="pinned_client")
    script.pull(body={"batch": 1, "id": "nobody"})
    return script.trace()


def _advised() -> Trace:
    script = Scenario()
    script.listen("events", "$JS.EVENT.ADVISORY.STREAM.DELETED.>")
    script.wait(3000)
    script._builder.request("", "$JS.API.STREAM.DELETE.%S")
    return script.trace()


def _earlier(heard: list[Any]) -> None:
    heard[0]["at"] = f"@{int(heard[0]['at'][1:]) - 2000}"


_KEPT_TOO_MANY = (
    "After STREAM.PURGE with keep 1, `state.messages` was 3 in the response to STREAM.INFO. It should have been 1."
)
_NOT_REFUSED = (
    "A pull request with id nobody received the message `a`. It should only have been refused with 400 Bad Request -"
    " Priority Group missing."
)
_GONE = {"error": {"code": 404, "err_code": 10059, "description": "stream not found"}}


@pytest.mark.parametrize(
    ("trace", "edit", "severity", "words"),
    [
        (
            _purged(keep=1),
            _state(messages=3),
            Severity.APPLICATION,
            _KEPT_TOO_MANY,
        ),
        (
            _restarted(),
            lambda heard: heard[0].update(json=_GONE),
            Severity.DATA,
            "After a restart, STREAM.INFO failed with 10059 stream not found. It should have succeeded.",
        ),
        (
            _purged(keep=1),
            lambda heard: heard[0]["json"]["state"].pop("bytes"),
            Severity.CLIENTS,
            "After STREAM.PURGE with keep 1, the response to STREAM.INFO lacked `state.bytes`. It should have been 29.",
        ),
        (
            _stored(),
            lambda heard: heard[0]["json"]["message"].update(hdrs="NATS/1.0 503\r\n\r\n"),
            Severity.DATA,
            "The stored message has the header block `NATS/1.0 503`. It should have no headers.",
        ),
        (
            _wrong_pin(),
            lambda heard: heard.append({"at": "@90", "subject": "%.a", "text": "a"}),
            Severity.APPLICATION,
            _NOT_REFUSED,
        ),
        (_advised(), _earlier, Severity.APPLICATION, "The advisory arrived 2 s too early."),
        (_stored(), list.clear, Severity.CLIENTS, None),
    ],
)
def test_failure_gets_a_severity_and_a_plain_description(
    trace: Trace, edit: Callable[[list[Any]], object], severity: Severity, words: str | None
) -> None:
    """The sentence says what happened and what should have happened, without internal names or encodings."""
    failure = failure_of(trace, edit)
    assert failure.severity is severity
    assert describe_failure(failure) == words or (words is None and "got no response" in describe_failure(failure))


def test_missing_second_info_is_not_rated_as_breaking_clients() -> None:
    """No client waits for it. The sentence describes the expected line in words, not as a JSON pattern."""
    [finding] = findings_of_vector_run(
        disguised(["PRO-INF-006/1"], Change(replacing(rb"\AINFO .*connect_info.*\n", b"")))
    )
    assert finding.severity is Severity.APPLICATION
    assert describe_failure(finding).startswith("After the input `CONNECT ")
    assert "the server sent nothing. It should have sent text matching INFO" in describe_failure(finding)


def test_a_crash_comes_first_in_its_level() -> None:
    """A crash is listed first, followed by lost data and then by smaller differences."""
    found = [failure_of(_purged(keep=1), _state(messages=3)), failure_of(_restarted(), _state(messages=0))]
    crash = failure_from_crash(_purged(seq=1), "", "The process exited with code 2.")
    assert [each.id for each in group_into_findings([*found, crash])] == [crash.id, found[1].id, found[0].id]
    assert describe_failure(crash) == "The server crashed after STREAM.INFO."
    assert describe_failure(replace(crash, log="")) == "The server crashed or hung after STREAM.INFO."


def test_crashes_with_the_same_stack_trace_are_one_finding() -> None:
    """Addresses, process IDs and times differ between two crashes. Without a stack trace, there is no evidence."""
    log = "Exited with code 2.\n[{0}] 2027/01/08 14:05:0{0}.7 panic: nil\ngoroutine {0} [running]:\nserver.{1}(0x{0}f)"
    logs = [log.format(1, "purge"), log.format(2, "purge"), log.format(1, "restore"), "Exited.", "Exited."]
    crashes = [group_into_findings([failure_from_crash(_restarted(), "", each)])[0] for each in logs]
    assert [len(each.failures) for each in merge_crashes_by_stack_trace(crashes)] == [2, 1, 1, 1]


def test_steps_and_settings_are_in_plain_words() -> None:
    """Durations have units, and names have no placeholders."""
    script = Scenario(max_age=90 * 10**9)
    script.publish(headers={"Nats-Msg-Id": "1"})
    script.wait(500)
    script.api("STREAM.INFO.%S")
    failure = failure_of(script.trace(), _state(messages=0))
    assert describe_steps_to_failure(failure) == [
        'Create stream S in memory with subjects ["test.>"], max_age 90 s.',
        "Publish `x` to test.a with Nats-Msg-Id: 1, without a reply subject.",
        "Wait 515 ms.",
        "Get the info of stream S.",
    ]
    assert describe_shared_settings(failure) == "stream max_age 90 s, header Nats-Msg-Id 1"


# ---------------------------------------------------------------------------------------- one bug, one finding


def _lower_limit(*events: Step, **config: object) -> Trace:
    """Return a trace that lowers a limit, and then passes through ``events``."""
    stream = {"name": "%S", "subjects": ["%.>"], **config}
    steps = [
        Request(at=0, lane="c", subject="$JS.API.STREAM.CREATE.%S", json=stream),
        Request(at=0, lane="p", subject="%.a"),
        Request(at=0, lane="u", subject="$JS.API.STREAM.UPDATE.%S", json={**stream, "max_msgs_per_subject": 1}),
        *events,
        Request(at=0, lane="i", subject="$JS.API.STREAM.INFO.%S"),
    ]
    return Trace(steps=steps, end=0)


def _differ(trace: Trace, field: str, *, minimal: bool = True) -> Deviation:
    """Return a failure in which a number in the last response is 2 instead of 1."""
    mismatch = Mismatch("i", f"[0].json.state.{field}", 1, 2)
    ours, theirs = ({"i": [{"json": {"state": {field: each}}}]} for each in (1, 2))
    deviation = TraceDeviation(trace, mismatch, ours, theirs)
    return failures_from_trace_deviation(deviation, Case("", "", (), trace), minimal=minimal)[0]


def test_bug_that_several_environments_show_in_different_fields_is_one_finding() -> None:
    """None of the traces contains another. A bug that needs only the restart stays apart."""
    lead = Operate(at=0, lane="l", action="lead", stream="%S", server="n2")
    failures = [
        _differ(_lower_limit(Restart(at=0, kill=True), compression="s2"), "messages"),
        _differ(_lower_limit(Restart(at=0, setup=Setup(key="k"))), "bytes"),
        _differ(_lower_limit(lead, num_replicas=3), "last_seq"),
    ]
    [finding] = group_into_findings(failures)
    assert describe_harm(finding).endswith(" (max_msgs_per_subject).")
    purged = replace(failure_of(_purged(keep=1), _state(messages=3)), minimal=True)
    assert sorted(len(each.failures) for each in group_into_findings([*failures, purged])) == [1, 3]


def test_trace_that_was_not_shrunk_joins_one_finding_and_escapes_its_baseline() -> None:
    """It contains the triggers of two bugs, and has the symptom of neither."""
    purge = Request(at=0, lane="g", subject="$JS.API.STREAM.PURGE.%S", json={"keep": 1})
    known = [_differ(_lower_limit(), "messages"), failure_of(_purged(keep=1), _state(messages=3))]
    failures = [*known, _differ(_lower_limit(purge, max_age=9), "bytes", minimal=False)]
    assert sorted(len(each.failures) for each in group_into_findings(failures)) == [1, 2]
    findings = baseline.group_and_apply_baseline({f"{each.id}@trace": "known" for each in known}, failures, None)
    assert {len(each.failures): each.excused for each in findings} == {1: "known", 2: None}


def _answer_publish(headers: dict[str, str], expected: int, actual: int) -> Deviation:
    """Return a failure in which a publish gets another error code. The code 0 stands for a success."""
    trace = Trace(steps=[Request(at=0, lane="p", subject="%.a", headers=headers)], end=0)
    ours, theirs = ({"json": {"error": {"err_code": each}} if each else {"seq": 1}} for each in (expected, actual))
    deviation = TraceDeviation(
        trace, Mismatch("p", "[0].json", ours["json"], theirs["json"]), {"p": [ours]}, {"p": [theirs]}
    )
    return failures_from_trace_deviation(deviation, Case("", "", (), trace))[0]


def test_missing_check_is_one_finding_whichever_error_takes_its_place() -> None:
    """The trace that lacks one check and fails the other does not join the two bugs."""
    lacking = [_answer_publish({name: "1"}, 10060, code) for name, code in (("A", 0), ("B", 10165), ("C", 10070))]
    added = [_answer_publish({name: "1"}, code, 10077) for name, code in (("D", 0), ("E", 10197), ("F", 10060))]
    findings = group_into_findings([*lacking, *added])
    assert sorted(map(describe_harm, findings)) == [
        "A publish is accepted although it should be refused (expected 10060).",
        "A publish is refused although it is valid (10077).",
    ]


def test_crashes_on_one_field_of_different_requests_are_one_finding() -> None:
    """The stack traces differ. A crash with another panic message has another cause."""
    crashes = [
        failure_from_crash(
            Trace(steps=[Request(at=0, lane="a", subject=f"$JS.API.{name}", json={"offset": offset})], end=0),
            "",
            f"Exited.\npanic: {panic}\n\n{name}()",
        )
        for name, offset, panic in (("STREAM.LIST", -1, "bounds"), ("STREAM.NAMES", -5, "bounds"), ("INFO", -1, "nil"))
    ]
    assert sorted(len(each.failures) for each in group_into_findings(crashes)) == [1, 2]


@pytest.mark.parametrize("position", [0, 1, 17, 29])
def test_crash_is_blamed_on_the_fatal_request_although_the_trace_was_not_shrunk(position: int) -> None:
    """Publishes precede and follow the request."""
    fatal = Request(at=position, lane="i", subject="$JS.API.STREAM.INFO.%S", json={"offset": -1})
    trace = Trace(steps=[fatal if at == position else Request(at=at, subject="%.a") for at in range(30)], end=99)
    short = cut_after_fatal_step(trace, lambda traces: fatal in traces[0].steps)
    assert (
        describe_harm(failure_from_crash(short, "", "Exited."))
        == "The server crashed after STREAM.INFO with offset -1."
    )


def test_publish_that_overtook_the_fatal_request_does_not_get_the_blame_alone() -> None:
    """The request crashes the server only if the stream has a message by the time that it is served."""
    fatal = Request(at=0, lane="i", subject="$JS.API.STREAM.INFO.%S", json={"offset": -1})
    crash = failure_from_crash(Trace(steps=[fatal, Request(at=3, subject="%.a")], end=9), "", "Exited.")
    assert describe_harm(crash) == "The server crashed after STREAM.INFO with offset -1, followed by a publish."


def _diverge(fields: str, *filters: str) -> Deviation:
    """Return a failure in which replicas differ after a consumer of an interest stream has had ``filters``."""
    create = Request(at=0, subject="$JS.API.STREAM.CREATE.%S", json={"retention": "interest", "num_replicas": 3})
    consumers = [
        Request(at=0, subject="$JS.API.CONSUMER.CREATE.%S.C", json={"config": {"filter_subject": each}})
        for each in filters
    ]
    compare = Operate(at=0, lane="r", action="compare", stream="%S")
    trace, said = (
        Trace(steps=[FormCluster(at=0), create, *consumers, compare], end=0),
        f"The replicas differ in {fields}.",
    )
    deviation = TraceDeviation(
        trace, Mismatch("r", "[0].text", SETTLED, said), {"r": [{"text": SETTLED}]}, {"r": [{"text": said}]}
    )
    return failures_from_trace_deviation(deviation, Case("", "", (), trace))[0]


def test_follower_that_ignores_a_changed_filter_is_one_finding() -> None:
    """It has the wrong setting and loses messages. A difference that needs no update has another cause."""
    setting = _diverge("consumer config.filter_subject, stream messages", "%.a", "%.b")
    loss = _diverge("stream bytes, stream messages", "%.a", "%.b")
    first, second = group_into_findings([setting, loss, _diverge("stream num_deleted")])
    assert (len(first.failures), first.severity, first.rules) == (2, Severity.DATA, [])
    assert describe_harm(first).startswith("Replicas differ in ")
    assert (
        describe_failure(second)
        == "The replicas kept reporting different values for stream num_deleted. They should have agreed."
    )


def test_fault_in_every_delivery_is_one_finding_whatever_else_the_vectors_set() -> None:
    """The vectors have different rules and settings, and miss their messages in different ways."""
    change = Change(in_messages(lambda message: None if message.reply.startswith(b"$JS.ACK.") else message))
    chosen = ["CON-PUL-006/?", "CON-PUL-01[23]/1", "CON-POS-00[346]/1", "CON-PSH-00[15]/1", "CON-PRI-002/1"]
    [finding] = findings_of_vector_run(disguised(chosen, change))
    assert finding.explains > 7
