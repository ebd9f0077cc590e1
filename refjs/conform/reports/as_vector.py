"""Converts a trace to a test vector that has the same steps and expects the responses of refjs.

A trace sends its steps at fixed times, whereas a test vector waits for responses. If refjs responds to a step
immediately, the generated vector waits for that response instead of sleeping for a fixed time. The generated vector
sleeps only during the pauses in the trace. Messages that arrive during a pause are expected in the order in which refjs
sent them.
"""

import re
from base64 import b64encode
from collections.abc import Iterator, Mapping, Sequence
from hashlib import sha256
from itertools import pairwise
from typing import Final, NamedTuple, final

from refjs.conform.language.matching import Json
from refjs.conform.language.vector import NO_RULE
from refjs.conform.reports.patterns import PREFIX, Patterns
from refjs.conform.traces.builder import Case
from refjs.conform.traces.compare import MEMBER, UNORDERED
from refjs.conform.traces.player import Heard, Recording
from refjs.conform.traces.run import raw_refjs_recording
from refjs.conform.traces.trace import (
    ARCHIVE,
    MARK,
    PERCENT,
    REST,
    Ack,
    Confirm,
    Request,
    Restart,
    Step,
    Subscribe,
    Trace,
    Unsubscribe,
    setups_of,
)
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour
from refjs.core.types.units import MILLISECOND
from refjs.support.frames import decode_utf8_lossless, encode_utf8_lossless

Object = dict[str, Json]

_CREATE: Final = "$JS.API.STREAM.CREATE."
_LOOKS: Final = ("$JS.API.CONSUMER.INFO.", "$JS.API.CONSUMER.MSG.NEXT.")
_EVENTS: Final = "$JS.EVENT."
_FAST: Final = "$FI"
"""The suffix of the reply subject in a fast batch publish.

The reply subject encodes the message's role in the batch.
"""
_NEXT: Final = "$JS.API.CONSUMER.MSG.NEXT."
_MOMENT: Final = re.compile(r"\{@(\d+)\}")
_VARIABLE: Final = re.compile(r"\{\{[A-Za-z][A-Za-z0-9_]*\}\}")
_NO_WORD: Final = re.compile(r"[^A-Za-z0-9_]")
_PACE: Final = 30
"""The longest gap in ms between two steps that is not treated as a pause.

If the trace depends on timers, every gap is treated as a pause.
"""
_AT_ONCE: Final = 5
"""A message counts as an immediate response if it arrives within this many ms after a step."""
_UNHEARD: Final = 60
"""The time in ms to wait after a step that gets no response."""
_MARGIN: Final = 80
"""A generated vector stops checking that no messages arrive this many ms before the next message is due."""
_TOGETHER: Final = 50
_FAR: Final = 60_000
"""A timestamp that is more than this many ms after the end of the trace counts as the distant future."""
_FUTURE: Final = "2099-12-31T23:59:59Z"
_PAST: Final = "2001-01-01T00:00:01Z"
_NUMBERS: Final = 10**9
_CONSUMER_SEQ: Final = 6


class NoVectorError(Exception):
    """A trace cannot be expressed as a vector. The exception message is one sentence."""


class _Due(NamedTuple):
    """A message that refjs sent, with its arrival time in ms and the name of its request or subscription."""

    at: int
    lane: str
    heard: Heard


def convert_to_vector(case: Case, profile: ReleaseBehaviour = DEFAULT) -> Object:
    """Convert a test case to a JSON vector. Raise ``NoVectorError`` if the conversion is impossible.

    ``profile`` selects the nats-server release whose responses are expected.
    """
    trace = case.trace
    if any(_has_catch_all_subject(step) for step in trace.steps):
        raise NoVectorError("A stream in this trace would capture the messages of other vectors.")
    if any(isinstance(step, Confirm) for step in trace.steps):
        raise NoVectorError("Flow control depends on the speed of the client and the server.")
    if any(map(_is_unsupported_in_vector, trace.steps)):
        raise NoVectorError("The trace has steps that only a trace can express.")
    if setups_of(trace):
        raise NoVectorError("The trace configures the server.")
    recording = raw_refjs_recording(trace, PREFIX, profile)
    if recording.errors:
        raise NoVectorError(f"The server sends an error that closes the connection: {recording.errors[0]}.")
    steps = _Writer(trace, recording).build_vector_steps()
    return {
        "id": stable_vector_id(case),
        "title": case.title,
        "requirements": [*dict.fromkeys(case.rules or [NO_RULE])],
        "features": ["headers", "jetstream"],
        "steps": [{"op": "connect"}, *steps],
        "cleanup": _build_cleanup_steps(trace),
    }


def stable_vector_id(case: Case) -> str:
    """Return a stable vector ID, which consists of the main rule's ID and a hash of the case name."""
    number = int.from_bytes(sha256(case.name.encode("utf-8", "surrogatepass")).digest()[:8]) % _NUMBERS + _NUMBERS
    return f"{case.rules[0] if case.rules else NO_RULE}/{number}"


def _substitute_name_prefix(text: str, prefix: str) -> str:
    return text.replace(MARK, prefix).replace(PERCENT, "%")


def _build_cleanup_steps(trace: Trace) -> list[Json]:
    subjects = [step.subject for step in trace.steps if isinstance(step, Request) and step.subject.startswith(_CREATE)]
    gone = dict.fromkeys(
        _substitute_name_prefix(subject.replace(".CREATE.", ".DELETE."), "{{u}}") for subject in subjects
    )
    return [{"op": "connect", "on": "end"}, *({"op": "request", "on": "end", "subject": subject} for subject in gone)]


@final
class _Writer:
    """Builds the steps of one vector from a trace and the responses that refjs sent to that trace."""

    def __init__(self, trace: Trace, recording: Recording) -> None:
        self._trace = trace
        self._recording = recording
        self._patterns = Patterns(recording)
        self._written: list[Json] = []
        self._open: dict[str, Object] = {}
        """The open subscriptions, which are recreated after a restart."""
        self._replies: dict[bytes, str] = {}
        """Maps each reply subject that a later step publishes to, such as an ack subject, to the vector variable that
        holds it.
        """
        self._moments = self._assign_timestamp_variables()
        self._noted: dict[int, None] = {}
        heard = [_Due(each.at // MILLISECOND, lane, each) for lane, all_ in recording.lanes.items() for each in all_]
        self._due = sorted(heard, key=lambda due: due.heard.at)
        self._targets = self._map_and_name_reply_subjects()
        self._pace = 0 if self._is_time_dependent() else _PACE

    def build_vector_steps(self) -> Sequence[Json]:
        """Return the steps of the vector."""
        times = [*self._recording.times, self._recording.ended]
        for number, step in enumerate(self._trace.steps):
            due = self._pop_messages_before(times[number + 1], last=number + 1 == len(self._trace.steps))
            left = self._convert_step(number, step, due)
            answered = next((each.at for each in due if each not in left), times[number])
            self._add_expects_and_waits(answered, times[number + 1], left)
            self._add_server_time_captures(times[number], times[number + 1])
        if self._open:
            self._add_step("silent", sub=[*self._open])
        return self._written

    def _is_time_dependent(self) -> bool:
        """Return whether the trace has a pause, or a message that was not an immediate response to a step."""
        times = self._recording.times
        if any(later - earlier > _PACE for earlier, later in pairwise(times)):
            return True
        return any(not any(0 <= due.at - time <= _AT_ONCE for time in times) for due in self._due)

    def _add_step(self, op: str, **members: Json) -> None:
        if "sub" in members:
            members["sub"] = _sanitize_sub_names(members["sub"])
        self._written.append({"op": op, **members})

    def _pop_messages_before(self, until: int, *, last: bool) -> list[_Due]:
        """Remove and return the messages that arrived before ``until``."""
        count = len(self._due) if last else sum(due.at < until for due in self._due)
        taken, self._due = self._due[:count], self._due[count:]
        return taken

    # -- steps --------------------------------------------------------------------------------------------------

    def _convert_step(self, number: int, step: Step, due: list[_Due]) -> list[_Due]:
        """Write the vector steps for one trace step, and return the messages that the vector does not check yet."""
        match step:
            case Request():
                return self._convert_request(step, due)
            case Subscribe():
                # Wait before subscribing, because advisories from earlier steps may still be in flight.
                if step.subject.startswith(_EVENTS):
                    self._add_step("wait", time=f"{_UNHEARD}ms")
                queue: Object = {"queue": self._convert_text_placeholders(step.queue)} if step.queue else {}
                self._add_subscription(step.lane, {"subject": self._convert_text_placeholders(step.subject), **queue})
            case Unsubscribe():
                if step.lane in self._open:
                    self._add_step("unsub", sub=step.lane)
                    del self._open[step.lane]
            case Ack() | Confirm():
                return self._convert_ack(number, step, due)
            case Restart():
                self._add_step("restart", **({"kill": True} if step.kill else {}))
                self._add_step("connect")
                for lane, members in self._open.items():
                    self._add_step("sub", sub=lane, **members)
            case _:
                raise NoVectorError("The trace has steps that only a trace can express.")
        return due

    def _add_subscription(self, lane: str, members: Object) -> None:
        self._add_step("sub", sub=lane, **members)
        self._open[lane] = members

    def _convert_request(self, step: Request, due: list[_Due]) -> list[_Due]:
        if step.subject.startswith(_LOOKS) and self._written and not _is_wait_step(self._written[-1]):
            # Wait briefly, because a newly stored message becomes visible to consumers only after a short delay.
            self._add_step("wait", time=f"{_PACE}ms")
        members: Object = {"subject": self._convert_text_placeholders(step.subject)}
        if step.headers:
            members["headers"] = {name: self._convert_text_placeholders(value) for name, value in step.headers.items()}
        members |= self._payload_fields_of_step(step)
        return self._add_publish_or_request_step(step, members, due)

    def _add_publish_or_request_step(self, step: Request | Ack, members: Object, due: list[_Due]) -> list[_Due]:
        if not step.lane:
            self._add_step("pub", **members)
            return due
        answers = self._recording.lanes[step.lane]
        if len(answers) == 1 and any(each.heard is answers[0] for each in due) and _expects_one_response(step):
            expected = self._build_message_pattern(answers[0])
            again: Object = {"eventually": "20s"} if step.lane.startswith(REST) else {}
            self._add_step("request", **members, **({"expect": expected} if expected else {}), **again)
            return [each for each in due if each.heard is not answers[0]]
        inbox = f"_INBOX.{{{{u}}}}.{step.lane.replace(' ', '_')}"
        self._add_subscription(step.lane, {"subject": inbox})
        self._add_step("pub", **members, reply=inbox)
        return due

    def _payload_fields_of_step(self, step: Request) -> Object:
        if step.json is not None:
            return {"json": self._convert_json_placeholders(step.json)}
        if not step.text:
            return {}
        if _VARIABLE.search(step.text) or not _is_utf8_encodable(step.text):
            return {"base64": b64encode(encode_utf8_lossless(_substitute_name_prefix(step.text, PREFIX))).decode()}
        return {"text": self._convert_text_placeholders(step.text)}

    # -- placeholders in a trace ----------------------------------------------------------------------------------

    def _convert_json_placeholders(self, value: Json) -> Json:
        if isinstance(value, dict):
            return {
                self._convert_text_placeholders(key): self._convert_json_placeholders(each)
                for key, each in value.items()
            }
        if isinstance(value, list):
            return [self._convert_json_placeholders(each) for each in value]
        return self._convert_text_placeholders(value) if isinstance(value, str) else value

    def _convert_text_placeholders(self, text: str) -> str:
        if _VARIABLE.search(text):
            raise NoVectorError(f"A vector would read part of this text as a variable: {text}.")
        text = self._patterns.placeholders_to_variables(text)
        return _substitute_name_prefix(_MOMENT.sub(self._replace_timestamp, text), "{{u}}")

    def _assign_timestamp_variables(self) -> Mapping[int, str]:
        """Assign a variable name to each timestamp placeholder that refers to a time during the trace.

        Only times between the first stream creation and the end of the trace get a variable.
        """
        found = {int(each) for step in self._trace.steps for each in _MOMENT.findall(str(step))}
        created = [step.at for step in self._trace.steps if _is_stream_create_request(step)]
        inside = (moment for moment in sorted(found) if created and created[0] <= moment <= self._trace.end)
        return {moment: f"time{number}" for number, moment in enumerate(inside, 1)}

    def _replace_timestamp(self, found: re.Match[str]) -> str:
        moment = int(found[1])
        if moment not in self._moments:
            return _FUTURE if moment > self._trace.end + _FAR else _PAST
        if moment not in self._noted:
            raise NoVectorError("The trace refers to a time in the near future.")
        return f"{{{{{self._moments[moment]}}}}}"

    def _add_server_time_captures(self, since: int, until: int) -> None:
        """Add steps that save the server's current time in a variable, if a later step uses that timestamp."""
        for moment, name in self._moments.items():
            if since <= moment < until:
                created = [
                    step for step in self._trace.steps if isinstance(step, Request) and _is_stream_create_request(step)
                ]
                subject = self._convert_text_placeholders(created[0].subject.replace(".CREATE.", ".INFO."))
                self._add_step("wait", time=f"{_PACE}ms")
                self._add_step("request", subject=subject, expect={"json": {"ts": {"$as": name}}})
                self._add_step("wait", time=f"{_PACE}ms")
                self._noted[moment] = None

    # -- replying to received messages ----------------------------------------------------------------------------

    def _convert_ack(self, number: int, step: Ack | Confirm, due: list[_Due]) -> list[_Due]:
        target = self._targets.get(number)
        if target is None:
            return due
        subject = f"{{{{{self._replies[target]}}}}}"
        if isinstance(step, Ack):
            return self._add_publish_or_request_step(
                step, {"subject": subject, "text": self._convert_text_placeholders(step.text)}, due
            )
        headers = {
            name: self._substitute_sequence_numbers(number, step.lane, value) for name, value in step.headers.items()
        }
        self._add_step("pub", subject=subject, **({"headers": headers} if headers else {}))
        return due

    def _map_and_name_reply_subjects(self) -> Mapping[int, bytes]:
        """Map the index of each ack or flow-control step to the reply subject that the step publishes to.

        Each reply subject is also assigned the name of the vector variable that will hold it.
        """
        targets: dict[int, bytes] = {}
        for number, step in enumerate(self._trace.steps):
            if not isinstance(step, Ack | Confirm):
                continue
            replies = (
                self._ack_subjects_before_step(number, step)
                if isinstance(step, Ack)
                else self._flow_control_subjects(number, step.lane)
            )
            if replies:
                targets[number] = replies[step.nth % len(replies)] if isinstance(step, Ack) else replies[-1]
                self._replies.setdefault(targets[number], f"reply{len(self._replies) + 1}")
        return targets

    def _messages_before_step(self, number: int) -> Iterator[_Due]:
        return (due for due in self._due if due.at < self._recording.times[number])

    def _ack_subjects_before_step(self, number: int, step: Ack) -> Sequence[bytes]:
        """Return the ack subjects of a consumer's deliveries so far, sorted by consumer sequence."""
        consumer = _substitute_name_prefix(step.consumer, PREFIX)
        for lane, name in self._recording.names.items():
            consumer = consumer.replace(f"{{{lane}}}", name)
        beginning = encode_utf8_lossless(f"$JS.ACK.{consumer}.")
        replies = dict.fromkeys(due.heard.message.reply for due in self._messages_before_step(number))
        return sorted((each for each in replies if each.startswith(beginning)), key=_consumer_seq_from_ack_subject)

    def _flow_control_subjects(self, number: int, lane: str) -> Sequence[bytes]:
        replies = [due.heard.message.reply for due in self._messages_before_step(number) if due.lane == lane]
        return [reply for reply in replies if reply.startswith(b"$JS.FC.")]

    def _substitute_sequence_numbers(self, number: int, lane: str, value: str) -> str:
        replies = [due.heard.message.reply for due in self._messages_before_step(number) if due.lane == lane]
        newest = [decode_utf8_lossless(reply).split(".") for reply in replies if reply.startswith(b"$JS.ACK.")][-1:]
        stream, consumer = (newest[0][_CONSUMER_SEQ - 1], newest[0][_CONSUMER_SEQ]) if newest else ("0", "0")
        return value.replace("{consumer}", consumer).replace("{stream}", stream)

    # -- expected messages ----------------------------------------------------------------------------------------

    def _add_expects_and_waits(self, now: int, until: int, due: Sequence[_Due]) -> None:
        """Add vector steps that expect the messages that arrived between two trace steps, and that wait out pauses."""
        heard = bool(due) or _step_waits_for_response(self._written[-1])
        while due:
            together = [each for each in due if each.at <= due[0].at + _TOGETHER]
            self._add_silence_and_wait_steps(due[0].at - now, silent=due[0].at - now - _MARGIN)
            for lane in dict.fromkeys(each.lane for each in together):
                self._add_expect_step(lane, [each.heard for each in together if each.lane == lane])
            now = together[-1].at
            due = due[len(together) :]
        coming = self._due[0].at if self._due else until + _MARGIN
        left = max(until - now, 0 if heard or not self._pace else _UNHEARD)
        self._add_silence_and_wait_steps(left, silent=min(left, coming - now - _MARGIN))

    def _add_expect_step(self, lane: str, heard: Sequence[Heard]) -> None:
        order: Object = {"order": "any"} if lane.startswith(UNORDERED) and len(heard) > 1 else {}
        self._add_step("expect", sub=lane, messages=[self._build_message_pattern(each) for each in heard], **order)

    def _add_silence_and_wait_steps(self, time: int, *, silent: int) -> None:
        """Add a wait of ``time`` ms that expects no messages during the first ``silent`` ms."""
        if time <= self._pace:
            return
        if self._open and silent > _PACE:
            self._add_step("silent", sub=[*self._open], wait=f"{silent}ms")
            time -= silent
        if time > 0:
            self._add_step("wait", time=f"{time}ms")

    def _build_message_pattern(self, heard: Heard) -> Object:
        pattern = self._patterns.build_message_pattern(heard.message)
        if heard.message.reply in self._replies:
            reply = pattern["reply"]
            assert isinstance(reply, dict | str)
            kept = reply if isinstance(reply, dict) else {}
            pattern["reply"] = {**kept, "$as": self._replies[heard.message.reply]}
        return pattern


def _has_catch_all_subject(step: Step) -> bool:
    """Return whether a step gives a stream a wildcard subject that would capture other traces' messages."""
    body = step.json if isinstance(step, Request) else None
    subjects = body.get("subjects") if isinstance(body, dict) else None
    return isinstance(subjects, list) and any(str(subject).startswith((">", "*")) for subject in subjects)


def _is_unsupported_in_vector(step: Step) -> bool:
    """Return whether a step uses another client, repetition, a backup, a queue group's union or a stored timestamp."""
    if isinstance(step, Request):
        return bool(step.client) or step.repeat > 1 or step.copies > 1 or "{time " in str(step.json)
    is_special = isinstance(step, Subscribe) and (step.lane.startswith(ARCHIVE) or MEMBER in step.lane)
    return bool(step.client) or is_special or (isinstance(step, Unsubscribe) and step.max > 0)


def _is_wait_step(written: Json) -> bool:
    return isinstance(written, dict) and written["op"] == "wait"


def _is_stream_create_request(step: Step) -> bool:
    return isinstance(step, Request) and step.subject.startswith(_CREATE)


def _is_utf8_encodable(text: str) -> bool:
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True


def _sanitize_sub_names(lanes: Json) -> Json:
    """Turn the names that a trace gives its subscriptions into valid names for a vector, using underscores."""
    return [_sanitize_sub_names(lane) for lane in lanes] if isinstance(lanes, list) else _NO_WORD.sub("_", str(lanes))


def _step_waits_for_response(written: Json) -> bool:
    return isinstance(written, dict) and written["op"] in {"request", "sub", "connect"}


def _expects_one_response(step: Request | Ack) -> bool:
    """Return whether a step expects exactly one response."""
    if isinstance(step, Ack):
        return not step.text.startswith("+NXT ")
    if not step.subject.startswith(_NEXT):
        return _FAST not in step.lane
    asked = step.json if step.json is not None else {} if step.text in {"", "1"} else None
    return isinstance(asked, dict) and asked.get("batch", 1) == 1


def _consumer_seq_from_ack_subject(reply: bytes) -> int:
    return int(reply.split(b".")[_CONSUMER_SEQ])
