"""The oracle for programs in other languages: one JSON line in, one line out, and a clock that moves on request."""

import json
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.types.units import HOUR, MINUTE, SECOND
from refjs.oracle.asked_server import DEADLINES_MAX
from refjs.oracle.command import Oracle
from refjs.oracle.question import _MESSAGE, _SENT, OPS, SIZE_MAX
from tools.tidy import ROOT

Answer = dict[str, Any]

PAGE: Final = (ROOT / "docs" / "test-an-implementation" / "oracle.md").read_text(encoding="utf-8")
EXTRAS: Final = ("bcrypt", "cryptography", "h11", "jsonschema", "msgspec", "nacl", "rich", "uvloop", "wsproto")


def ask(oracle: Oracle, op: str, **members: object) -> Answer:
    """Return the answer to a question after a round trip through JSON."""
    answer: Answer = json.loads(json.dumps(oracle.respond_to_line(json.dumps({"op": op, **members}).encode())))
    return answer


def connected(*ops: str) -> Oracle:
    """Return an oracle with a connection and a file stream ``S`` on ``s.>``."""
    oracle = Oracle()
    for op in ops or ("connect",):
        ask(oracle, op)
    ask(oracle, "request", subject="$JS.API.STREAM.CREATE.S", json={"name": "S", "subjects": ["s.>"]})
    return oracle


def test_documented_transcript_matches_the_actual_answers() -> None:
    """Each question in the documentation gets the answer that is shown below it."""
    oracle = Oracle()
    pairs = re.findall(r"^> (.*)\n< (.*)$", PAGE, re.MULTILINE)
    assert len(pairs) > 5
    for question, expected in pairs:
        seen = json.dumps(oracle.respond_to_line(question.encode()), separators=(",", ":"))
        assert re.fullmatch(re.escape(expected).replace(r"\.\.\.", ".*"), seen), seen


def test_docs_list_every_operation_and_its_fields() -> None:
    """The table in the documentation lists each op with its fields. ``as`` is the former name of ``release``."""
    reported = dict(re.findall(r"^\| `(\w+)` \| (.*?) \|", PAGE, re.MULTILINE))
    words = {"bytes": _SENT, "headers": ("headers", "header_block")}
    for op, members in OPS.items():
        found = re.findall(r"\w+", reported[op])
        assert {name for word in found for name in words.get(word, (word,))} == set(members) - {"as"}, op
    assert set(_SENT) < set(_MESSAGE)


@pytest.mark.parametrize(
    ("line", "complaint"),
    [
        (b"\n", "The line is empty."),
        (
            b"hello",
            "A question must be a JSON object on one line, but this line is invalid at character 1: Expecting value.",
        ),
        (b"\xff\xfe\xfd", "A question must be a JSON object on one line, but this line is not UTF-8."),
        (b"[" * 100_000, "A question must be a JSON object on one line, but this line is nested too deeply or has "),
        (b"9" * 5000, "A question must be a JSON object on one line, but this line is nested too deeply or has "),
        (b'["connect"]', 'A question must be a JSON object, such as {"op":"connect"}, not ["connect"].'),
        (b"{}", '"op" must be one of new, connect, open, '),
        (b'{"op":"pub","subject":"a","subjct":"b"}', '"pub" has no field "subjct": its fields are on, subject, '),
        (b'{"op":"pub"}', '"pub" needs "subject".'),
        (b'{"op":"pub","subject":7}', '"subject" must be a string, not 7.'),
        (b'{"op":"pub","subject":"\\ud800"}', '"subject" must be a string, not "\\ud800".'),
        (
            b'{"op":"pub","subject":"a","text":"x","json":1}',
            "Give the payload in only one field, not in text and json.",
        ),
        (
            b'{"op":"pub","subject":"a","json":1e999}',
            "Infinity cannot be sent: it contains a number that JSON cannot represent.",
        ),
        (b'{"op":"pub","subject":"a","json":"\\ud800"}', "A string contains an unpaired surrogate."),
        (b'{"op":"pub","subject":"a","base64":"\xc3\xa9"}', '"\\u00e9" is not base64.'),
        (
            b'{"op":"pub","subject":"a","text":"x","repeat":1e9}',
            '"repeat" must be a non-negative integer, not 1000000000.0.',
        ),
        (b'{"op":"pub","subject":"a","text":"x","repeat":999999999}', "One question can send at most 67108864 bytes."),
        (b'{"op":"pub","subject":"a","headers":{"A":1}}', '"headers" must be an object whose values are strings '),
        (
            b'{"op":"pub","subject":"a","on":"d"}',
            'There is no open connection "d": send {"op":"connect","on":"d"} first.',
        ),
        (
            b'{"op":"sub","subject":"a","on":"raw"}',
            'The connection "raw" is raw: to use "sub", open it with "connect".',
        ),
        (b'{"op":"connect"}', 'The connection "c" is already open.'),
        (b'{"op":"unsub","sub":"a"}', 'There is no subscription "a".'),
        (
            b'{"op":"wait","time":"soon"}',
            '"time" must be a duration such as "300ms" or a number of nanoseconds, not "soon".',
        ),
        (b'{"op":"wait","time":-1}', '"time" must be a duration such as "300ms" or a number of nanoseconds, not -1.'),
        (b'{"op":"wait","time":99999999999999999999}', "The server clock cannot go beyond the year 2116."),
        (b'{"op":"new","release":"1.0"}', "There is no release '1.0'; use a nats-server release from 2.10 on"),
    ],
)
def test_invalid_request_gets_an_error_and_changes_nothing(line: bytes, complaint: str) -> None:
    """An invalid question gets only a one-sentence error, and changes nothing."""
    oracle = connected("connect")
    ask(oracle, "open", on="raw")
    answer = oracle.respond_to_line(line)
    assert list(answer) == ["error"]
    assert str(answer["error"]).startswith(complaint)
    assert str(answer["error"]).endswith(".")
    assert ask(oracle, "request", subject="s.a")["sent"][0]["text"] == '{"stream":"S","seq":1}'


_VALUES: Final = st.one_of(
    st.sampled_from(["c", "d", "s.a", "s.>", "a b", "\r\n", "$JS.API.STREAM.INFO.S", "1h", 7, SECOND, HOUR]),
    st.recursive(st.none() | st.booleans() | st.integers() | st.floats() | st.text(), st.lists, max_leaves=3),
)
_QUESTIONS: Final = st.sampled_from(sorted(OPS)).flatmap(
    lambda op: st.fixed_dictionaries({"op": st.just(op)}, optional=dict.fromkeys(OPS[op], _VALUES))
)


@given(st.lists(st.one_of(st.binary(), _QUESTIONS.map(lambda question: json.dumps(question).encode())), max_size=8))
@pytest.mark.long
def test_arbitrary_input_causes_no_internal_error(lines: list[bytes]) -> None:
    """Every line gets a normal answer or an error message, and never reveals a bug in the server."""
    oracle = connected()
    for line in lines:
        answer = json.loads(json.dumps(oracle.respond_to_line(line)))
        assert set(answer) in ({"now", "sent", "next"}, {"error"})
        assert "bug in refjs" not in answer.get("error", "")


def test_messages_are_reported_per_connection_and_subscription() -> None:
    """An answer names the connection and the subscription of each message, with headers, reply and payload."""
    oracle = connected()
    ask(oracle, "connect", on="d")
    ask(oracle, "sub", subject="news.*", on="d", sub="news")
    ask(oracle, "sub", subject="news.a")
    headers = {"A": "1", "B": ["2", "3"]}
    said = ask(oracle, "pub", subject="news.a", reply="r", headers=headers, base64="/w==")
    message = {"subject": "news.a", "reply": "r", "headers": {"A": ["1"], "B": ["2", "3"]}, "base64": "/w=="}
    assert said["sent"] == [
        {"at": 0, "on": "c", "sub": "news.a", **message},
        {"at": 0, "on": "d", "sub": "news", **message},
    ]
    ask(oracle, "unsub", sub="news")
    ask(oracle, "close")
    assert ask(oracle, "pub", subject="news.a", on="d")["sent"] == []


def test_max_payload_violation_reports_the_error_and_the_close() -> None:
    """An oversized payload gives the server's error and closes the connection. Its name can then be reused."""
    oracle = connected()
    assert ask(oracle, "pub", subject="a", text="x", repeat=(1 << 20) + 1)["sent"] == [
        {"at": 0, "on": "c", "error": "Maximum Payload Violation"},
        {"at": 0, "on": "c", "closed": True},
    ]
    assert ask(oracle, "connect") == {"now": 0, "sent": [], "next": None}


def test_a_raw_connection_shows_all_bytes() -> None:
    """A raw connection shows INFO, PONG and PING unchanged. Other connections answer PING automatically."""
    oracle = Oracle()
    ask(oracle, "new", ping_interval="2m")
    ask(oracle, "connect")
    assert ask(oracle, "open", on="r")["sent"][0]["text"].startswith('INFO {"server_id":"N')
    assert ask(oracle, "send", on="r", text="PING\r\n")["sent"] == [{"at": 0, "on": "r", "text": "PONG\r\n"}]
    said = ask(oracle, "wait", time="7m")
    pings = [{"at": at, "on": "r", "text": "PING\r\n"} for at in (2 * MINUTE, 4 * MINUTE)]
    assert said["sent"][:2] == pings
    assert said["sent"][-1] == {"at": 6 * MINUTE, "on": "r", "closed": True}
    assert ask(oracle, "pub", subject="a")["next"] == 8 * MINUTE


def test_restart_keeps_file_streams_and_drops_memory_streams() -> None:
    """A restart closes connections, keeps a file stream, drops a memory stream and advances the clock."""
    oracle = connected()
    ask(oracle, "request", subject="s.a")
    ask(oracle, "request", subject="$JS.API.STREAM.CREATE.M", json={"name": "M", "storage": "memory"})
    said = ask(oracle, "restart", time="1h", kill=True)
    assert said == {"now": HOUR, "sent": [{"at": HOUR, "on": "c", "closed": True}], "next": None}
    ask(oracle, "connect")
    names = json.loads(ask(oracle, "request", subject="$JS.API.STREAM.NAMES")["sent"][0]["text"])
    assert names["streams"] == ["S"]
    assert json.loads(ask(oracle, "request", subject="s.a")["sent"][0]["text"])["seq"] == 2


def test_named_servers_have_independent_clocks_and_releases() -> None:
    """Each name refers to its own server. ``new`` replaces it with an empty server of the chosen release."""
    oracle = connected()
    ask(oracle, "new", server="old", **{"as": "2.10.25"})
    info = json.loads(ask(oracle, "open", server="old")["sent"][0]["text"].removeprefix("INFO "))
    assert info["version"] == "2.10.25"
    assert ask(oracle, "wait", time=SECOND, server="old")["now"] == SECOND
    assert ask(oracle, "wait")["now"] == 0
    assert ask(oracle, "new") == {"now": 0, "sent": [], "next": None}
    ask(oracle, "connect")
    assert ask(oracle, "request", subject="s.a")["sent"][0]["status"] == 503


@pytest.mark.long
def test_wait_stops_early_after_too_many_timers() -> None:
    """Too many heartbeats end a wait early, and the clock shows how far it advanced."""
    oracle = connected()
    config = {"durable_name": "C", "ack_policy": "none", "deliver_subject": "d", "idle_heartbeat": SECOND}
    ask(oracle, "sub", subject="d")
    ask(oracle, "request", subject="$JS.API.CONSUMER.CREATE.S.C", json={"stream_name": "S", "config": config})
    said = ask(oracle, "wait", time="20000h")
    assert said["now"] == DEADLINES_MAX * SECOND
    assert said["next"] == said["now"] + SECOND
    assert len(said["sent"]) == DEADLINES_MAX


# -- the command -------------------------------------------------------------------------------------------------------


@contextmanager
def running(*words: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run the command without the packages that the extras install."""
    program = (
        f"import sys; sys.modules.update(dict.fromkeys({EXTRAS})); from refjs.cli.main import main; sys.exit(main())"
    )
    command = [sys.executable, "-W", "error", "-c", program, "oracle", *words]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env={"PYTHONPATH": str(ROOT)}
    ) as process:
        yield process


def test_command_answers_each_line_without_buffering() -> None:
    """Each line, even an overlong one, is answered before the next is written. The command exits at end of input."""
    with running("--release", "2.12.8") as process:
        assert process.stdin is not None
        assert process.stdout is not None
        questions = (b'{"op":"open"}', b"nonsense", b" " * (SIZE_MAX + 5), b'{"op":"pub","subject":"a","on":"d"}')
        answers = []
        for question in questions:
            process.stdin.write(question + b"\n")
            process.stdin.flush()
            answers.append(json.loads(process.stdout.readline()))
        assert '"version":"2.12.8"' in answers[0]["sent"][0]["text"]
        assert [set(answer) for answer in answers[1:]] == [{"error"}] * 3
        assert answers[2] == {"error": f"A line must not be longer than {SIZE_MAX} bytes."}
        out, err = process.communicate(b'{"op":"wait"}')  # The last line needs no newline.
        assert (json.loads(out)["now"], err, process.returncode) == (0, b"", 0)


def test_ctrl_c_exits_without_a_traceback() -> None:
    """Ctrl-C ends the command without a traceback."""
    signal.signal(signal.SIGINT, signal.default_int_handler)  # Background jobs of a shell ignore SIGINT.
    with running() as process:
        assert process.stdin is not None
        assert process.stdout is not None
        process.stdin.write(b'{"op":"connect"}\n')
        process.stdin.flush()
        process.stdout.readline()
        process.send_signal(signal.SIGINT)
        assert process.communicate() == (b"", b"")
        assert process.returncode == 130


def test_unknown_release_is_rejected() -> None:
    """The command rejects a release before 2.10 with a one-line error."""
    with running("--release", "2.9") as process:
        _, err = process.communicate()
    assert process.returncode == 2
    assert err.startswith(b"refjs oracle: there is no release '2.9'; use ")
