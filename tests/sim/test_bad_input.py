"""Plans, histories and flags that are ambiguous, incomplete or too large, and users' text in the output."""

import re
from pathlib import Path
from typing import get_args
from xml.etree import ElementTree as ET

import pytest
from msgspec import inspect

from refjs.cli.main import main
from sim.faults import Fault, Kill, Quota
from sim.histories.history import BadHistoryError, History, load
from sim.histories.records import Began, Failed
from sim.plans.actions import Action, AddStream, Publish, Update
from sim.plans.plan import BadPlanError, Plan, check, parse_plan
from sim.world.setup import Setup, Weather
from tools.tidy import ROOT

BRIEF = "heal_ms: 1\nend_ms: 2\n"
EXAMPLE = re.findall(
    r"```json\n(.*?)```", (ROOT / "docs" / "study-failures" / "histories.md").read_text(), flags=re.DOTALL
)[0]
BOMB = "a0: &a0 [x], " + ", ".join(f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 9)}]" for n in range(1, 10))
CHAIN = "a0: &a0 [x], " + ", ".join(f"a{n}: &a{n} [*a{n - 1}]" for n in range(1, 200))


def fault(fields: str) -> str:
    """A plan with one fault."""
    return f"{BRIEF}faults:\n- {{at_ms: 0, lasting_ms: 1000000, fault: {fields}}}\n"


def action(fields: str) -> str:
    """A plan with one client action."""
    return f"{BRIEF}clients:\n- {{at_ms: 0, do: {fields}}}\n"


def saved(folder: Path, text: str) -> Path:
    """A history file with this text."""
    path = folder / "history.jsonl"
    path.write_text(text, encoding="utf-8")
    return path


@pytest.mark.parametrize(
    ("text", "says"),
    [
        (BRIEF + "faults: []\nfaults: []", "line 4: duplicate key 'faults' (first used on line 3)"),
        (action("add_stream, config: {a: 1, 'a': 2}"), "line 4: duplicate key 'a'"),
        (action("add_stream, config: {[a]: 1}"), "line 4: a key must be a name"),
        (action("add_stream, config: &a {x: *a}"), "line 4: an alias refers to the value that contains it"),
        (action(f"add_stream, config: {{{BOMB}}}"), "line 4: aliases expand the YAML by more than 1,000,000"),
        (action(f"add_stream, config: {{{CHAIN}}}"), "line 4: the YAML is nested too deeply"),
        (action("add_stream, config: {x: .nan}"), "line 4: .nan is not a finite number"),
        (action("add_stream, config: {x: !!set {a}}"), "line 4: the YAML type 'set' is not supported"),
        (action("add_stream, config: {x: !!bool maybe}"), "line 4: 'maybe' is not a valid bool"),
        (action('add_stream, config: {x: "\\ud800"}'), "line 4: a string contains a surrogate"),
        (action("add_stream, config: {placement: 5}"), "invalid: placement: expected `object | null`"),
        (action("update, config: {max_msgs: many}"), "invalid: max_msgs: expected `int`"),
        (action("update_consumer, config: {ack_wait: 1s}"), "invalid: ack_wait: expected `int`"),
        ("heal_ms: 1\nend_ms: 1:30", "line 2: end_ms: expected `int`, got `str`"),
        (BRIEF + f"seed: 0x{'f' * 5000}", "line 3: a number has more than 100 digits"),
        (action("publish, client: p, count: 1, padding: 10000000000"), "padding: must be at most 1000000"),
        (action("publish, client: p, count: 1, subject: a b"), "subject: expected text without spaces"),
        (action('publish, client: "p\\n", count: 1'), "client: expected a name made of letters"),
        (action('send, client: p, count: 1, headers: {a: "b\\r\\n"}'), "expected text without line breaks"),
        (action("burst, client: p, count: 1, size: 1000000000"), "size: must be at most 100000"),
        (action(f"delete_messages, first: {2**63 - 1}, count: 2"), "goes beyond sequence"),
        (action("ask, request: STREAM.PURGE.S, body: {keep: -1}"), "invalid: keep: must be at least 0"),
        (fault("clock_jump, by_ms: 10000000000000"), "by_ms: must be at most 31536000000"),
        (fault("bit_flips, bits: 10000000000"), "bits: must be at most 100000"),
        (fault("step_down, every_ms: 1"), "repeats more than 100,000 times"),
    ],
    ids=lambda value: value[-40:],
)
def test_an_ambiguous_or_oversized_plan_is_refused(text: str, says: str) -> None:
    """The refusal comes before the run, so the core is not blamed."""
    with pytest.raises(BadPlanError, match=re.escape(says)):
        check(parse_plan(text))


def test_every_number_in_a_plan_has_a_range() -> None:
    """A new field cannot be added without limits."""
    for kind in (Plan, Setup, Weather, *get_args(Fault), *get_args(Action)):
        info = inspect.type_info(kind)
        assert isinstance(info, inspect.StructType)
        for field in info.fields:
            if isinstance(field.type, inspect.IntType):
                assert None not in (field.type.ge, field.type.le), f"{kind.__name__}.{field.name}"


def test_yaml_scalars_are_not_coerced_unexpectedly() -> None:
    """Leading zeros are decimal, ``off`` is a key, ``NO`` is a name, and ``yes`` and merges still work."""
    plan = parse_plan(
        BRIEF + "faults:\n"
        "- &first {fault: kill, at_ms: 07000, lasting_ms: 08_000}\n"
        "- {<<: *first, at_ms: 0x10}\n"
        "- {fault: quota, at_ms: 0, lasting_ms: 1, off: [n1], restart: yes}\n"
        "clients:\n"
        "- {do: add_stream, at_ms: 0, stream: NO, config: {max_msgs: 010, sealed: no, metadata: {on: x}}}\n"
        "- {do: publish, at_ms: 0, client: 089, count: 1}\n"
    )

    assert plan.faults == (Kill(7_000, 8_000), Kill(16, 8_000), Quota(0, 1, off=("n1",), restart=True))
    config: dict[str, object] = {"max_msgs": 10, "sealed": False, "metadata": {"on": "x"}}
    assert plan.clients == (AddStream(0, "NO", config=config), Publish(0, "089", 1))
    assert parse_plan(plan.dump()) == plan


def test_an_empty_update_survives_saving() -> None:
    """A required field is written even if it is empty."""
    plan = Plan(1, 2, clients=(Update(0, {}),))

    assert parse_plan(plan.dump()) == plan


@pytest.mark.parametrize(
    ("old", "new", "says"),
    [
        ('"seq": 1', '"sequence": 1', "line 3: unknown field 'sequence'; did you mean 'seq'?"),
        ('"value": "a"', '"value": "a", "msgId": "a"', "line 2: unknown field 'msgId'; did you mean 'message_id'?"),
        ('"seq": 1', '"seq": 1, "duplicated": true', "did you mean 'duplicate'?"),
        ('"value": "a"', '"value": "a", "subjcet": "a"', "did you mean 'subject'?"),
        ('"seq": 1', '"offset": 1', "line 3: missing field `seq`"),
        ('"seq": 1', '"seq": 1, "seq": 2', "line 3: duplicate field 'seq'"),
        ('"seq": 1', f'"seq": {2**64}', "line 3: seq: the number does not fit in 64 bits"),
        ('"at": 1000000,', f'"at": {10**400},', "line 2: at: expected nanoseconds"),
        ('"at": 1000000,', '"at": -1,', "line 2: at: expected nanoseconds"),
        ('"unseed": 0}', '"uns', "line 10: the line is cut off"),
    ],
    ids=lambda value: value[-30:],
)
def test_a_history_that_would_be_misread_is_refused(tmp_path: Path, old: str, new: str, says: str) -> None:
    """The refusal names the line and the field."""
    with pytest.raises(BadHistoryError, match=re.escape(says)):
        load(saved(tmp_path, EXAMPLE.replace(old, new)))


def test_extra_fields_in_a_history_are_ignored(tmp_path: Path) -> None:
    """A recorder's own fields are not taken for misspellings, even if they resemble the name of a field."""
    expected = load(saved(tmp_path, EXAMPLE)).records
    extra = '"seq": 1, "sequence": 9, "error_code": 0, "value_size": 1, "host": "a", "req": 4'

    assert load(saved(tmp_path, EXAMPLE.replace('"seq": 1', extra))).records == expected


def test_a_history_that_is_cut_off_is_refused(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The missing lines may hold the evidence of a loss; a simulated run that aborted is not cut off."""
    path = saved(tmp_path, "\n".join(EXAMPLE.splitlines()[:7]))

    assert main(["sim", "check", str(path)]) == 2
    assert "is cut off: it has no `ended` record" in capsys.readouterr().err
    assert main(["sim", "check", str(path), "--partial"]) == 0
    History(records=[Began("x", 0, ("n1",), ()), Failed(1, "time", ("stuck",))]).save(path)
    assert main(["sim", "check", str(path)]) == 1


def test_control_characters_and_markup_in_a_history_are_escaped(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Escape codes, line feeds, markup and dollar signs are shown literally in every kind of output."""
    text = EXAMPLE.replace("my cluster", "$KV.a_b_c and $JS</title>\\u001b").replace("n2", "$a_b_c$\\u0007")
    path = saved(tmp_path, text.replace('"a"', '"\\u001b[2J[/x]\\npassed: all"'))
    picture, report, other = tmp_path / "run.svg", tmp_path / "run.html", tmp_path / "other.jsonl"
    other.write_text(text)

    assert main(["sim", "check", str(path), "-v", "--story", "--picture", str(picture), "--report", str(report)]) == 1
    assert main(["sim", "diff", str(path), str(other)]) == 1
    assert main(["sim", "check", str(saved(tmp_path, '{"type": "\\u001b\\n"}'))]) == 2
    assert main(["sim", "check", "\x1b\n"]) == 2

    out, err = capsys.readouterr()
    assert "\\x1b[2J[/x]\\npassed: all" in out
    assert not re.search(r"[\x07\x1b]|^passed: all", out + err, flags=re.MULTILINE)
    assert "refjs sim: \\x1b\\n: No such file" in err
    ET.parse(picture)
    assert " ($KV.a_b_c and $JS&lt;/title&gt;\\x1b, seed 0)</title>" in report.read_text("utf-8")


@pytest.mark.parametrize(
    ("words", "says"),
    [
        ("campaign raft_group --seeds 10000000000", "from 1 to 10,000,000"),
        ("campaign raft_group --jobs 10000000000", "from 1 to 1,024"),
        (f"explore --budget {10**400}m", "at most 8760h"),
        (f"campaign raft_group --seed {2**63} --out runs.parquet", "Parquet stores seeds as signed 64-bit integers"),
        ("campaign raft_group --scheduler tcp://me:secret@127.0.0.1:1", "cannot contain a user name or password"),
    ],
    ids=["seeds", "jobs", "minutes", "first", "scheduler"],
)
def test_a_flag_beyond_its_limit_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], words: str, says: str
) -> None:
    """Nothing runs, and no file is written."""
    monkeypatch.chdir(tmp_path)

    assert main(["sim", *words.split()]) == 2
    refusal = capsys.readouterr().err
    assert says in refusal
    assert "secret" not in refusal
    assert not list(tmp_path.iterdir())
