"""The judge that plays a trace on the core and on ``refjs.reference``, and compares the two after every step.

The judge skips a step that cannot change what the reference models, and stops at the first step that the reference has
no rule for. If the core refuses such a step, the judge only checks that nothing has changed, and continues.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, Final

from refjs.api_json import consumer_requests, delivery_requests
from refjs.api_json.stream_config_request import STREAM_CONFIG
from refjs.conform.frames import headers_of, status_of, text_of
from refjs.conform.generator import clients, consumers, publishes, streams
from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import OPERATIONS
from refjs.conform.link import TargetError
from refjs.conform.traces.builder import FULL_INFO
from refjs.conform.traces.trace import Connect, Disconnect, Restart, Send, Step, Subscribe, Trace, Unsubscribe, Upload
from refjs.reference import ConsumerConfig, JetStream, PullRequest, StreamConfig
from refjs.reference.subjects import overlap
from refjs.types.units import MICROSECOND
from refjs.wire.client import MsgReceived
from tests.search.judge import Judge, Verdict
from tests.search.reference_account import (
    CONSUMER_ENVELOPE,
    HEADERS,
    Account,
    Fields,
    Publish,
    Reply,
    describe_consumer,
    describe_stream,
    read_ack_subject,
)
from tests.search.reference_fields import WITHOUT_EFFECT, UnmodelledError, field_types, require
from tests.search.reference_playback import Playback

_LATER_TIMERS: Final = 3
"""The number of timers that the judge lets fire after the trace has ended."""
_HORIZON: Final = 30 * 24 * 3600 * 10**9
"""How far the judge waits for such a timer. The core's periodic timers make a wait of many years take hours."""
_JUST_BEFORE: Final = 100 * MICROSECOND


class DifferenceError(Exception):
    """The core and the reference differ. ``kind`` names the field, without names or numbers."""

    def __init__(self, kind: str, subject: str, core: object, reference: object) -> None:
        super().__init__(f"{kind} of {subject}: the core has {core!r}, and the reference has {reference!r}")
        self.kind = kind


def _compare_fields(kind: str, subject: str, actual: object, expected: object) -> None:
    """Compare the fields that ``expected`` has. A server omits some fields whose value is zero."""
    if isinstance(expected, dict) and isinstance(actual, dict):
        for name, value in expected.items():
            if actual.get(name) != value:
                _compare_fields(f"{kind}.{name}", subject, actual.get(name), value)
    elif actual != expected and (actual is not None or expected):
        raise DifferenceError(kind, subject, actual, expected)


def _is_refusal(replies: Sequence[MsgReceived]) -> bool:
    """Return whether the only reply is an API error, or a status that rejects a pull request as invalid."""
    if len(replies) != 1 or replies[0].reply:
        return False
    status = status_of(replies[0].headers)
    return status[0] in (400, 503) if status else b'"error":{"code"' in replies[0].payload


class Comparison:
    """Judges one trace. ``seen`` counts the outcomes and states that were compared."""

    def __init__(self, trace: Trace) -> None:
        self.seen: Counter[str] = Counter()
        self.stopped_by = ""
        """What the reference lacks for the step at which the comparison stopped, if there was such a step."""
        self._trace = trace
        self._core = Playback(trace)
        self._account = Account(self._core.now)
        self._judged: list[Step] = []
        self._pulls: dict[str, tuple[Step, PullRequest]] = {}
        self._compared: dict[str, tuple[int, int, str]] = {}
        """How far each pull request had got on both sides when it was last compared."""
        self._lanes: set[str] = set()

    def decide(self) -> Verdict:
        """Play the trace, and return the first difference."""
        failure = kind = where = ""
        try:
            for step in self._trace.steps:
                where = f"before the step at {step.at} ms"
                self._pass_timers(self._core.due())
                where = f"after the step at {step.at} ms"
                self._play(step)
            where = "after the last step"
            self._pass_timers(self._core.due())
            self._compare_state()
            for _ in range(_LATER_TIMERS):
                self._pass_timers(min((self._account.next_deadline() or 0) + 1, self._core.now + _HORIZON))
        except UnmodelledError as error:
            self.stopped_by = str(error)
        except DifferenceError as error:
            failure, kind = f"{error} ({where})", error.kind
        except TargetError as error:
            failure, kind = f"{error} ({where})", re.sub(r"\d+", "N", str(error))
        return Verdict(Trace(steps=self._judged, end=self._trace.end), failure, kind)

    def _pass_timers(self, until: int) -> None:
        """Compare the state just before and just after each timer of the reference that is due before ``until``."""
        while (due := self._account.next_deadline()) is not None and due < until:
            for time in (due - _JUST_BEFORE, due):
                self._core.wait_until(time)
                self._compare_state()

    def _play(self, step: Step) -> None:
        self._check_supported(step)
        # If a request is waiting, how many copies are stored before its first delivery is a race in nats-server.
        for messages in self._core.play_next(separately=bool(self._find_waiting())):
            self._apply(step, messages)

    def _find_waiting(self) -> list[Step]:
        """Return the steps whose pull requests are still waiting."""
        return [step for step, pull in self._pulls.values() if not pull.status and pull.remaining()]

    def _apply(self, step: Step, messages: Sequence[Publish]) -> None:
        self._account.advance_to(self._core.now)
        replies = self._core.received(messages[-1].inbox) if messages else []
        try:
            answers = [self._account.answer(message) for message in messages]
        except UnmodelledError:
            # Only the last copy of a message has a reply, so the earlier copies may have been accepted.
            if len(messages) > 1 or not _is_refusal(replies):
                raise
            answers = [None]
        if answers and answers[-1] is not None:
            if not self._judged or self._judged[-1] is not step:
                self._judged.append(step)
            self._compare_reply(step, messages[-1], answers[-1], replies)
        if any(".INFO." not in message.subject for message in messages):
            self._compare_state()

    def _check_supported(self, step: Step) -> None:
        """Raise ``UnmodelledError`` if a step changes the server, the protocol or the interest in an inbox."""
        if isinstance(step, Restart | Send | Upload) or step.account:
            raise UnmodelledError(type(step).__name__)
        waiting = self._find_waiting()
        if isinstance(step, Unsubscribe):
            require(all(getattr(each, "lane", "") != step.lane for each in waiting), "loss of interest")
            return
        if isinstance(step, Connect | Disconnect):
            require(all(each.client != step.client for each in waiting), "loss of interest")
            require(isinstance(step, Disconnect) or not step.options, "CONNECT options")
        elif isinstance(step, Subscribe):
            require(not any(overlap(step.subject, each) for each in ("_INBOX.>", "$JS.API.>", "$JS.ACK.>")), "SUB")
        require(not step.lane or step.lane not in self._lanes, "a reused inbox")
        self._lanes.add(step.lane)

    def _compare_reply(self, step: Step, message: Publish, expected: Reply, replies: Sequence[MsgReceived]) -> None:
        if isinstance(expected, PullRequest):
            self._pulls[message.inbox] = step, expected
        elif expected is not None and message.inbox:
            kind = " ".join(["reply to", *re.findall(r"(?<=\.)[A-Z]{3,}(?=\.)", message.subject)])
            _compare_fields(f"{kind}: count", message.inbox, len(replies), 1)
            _compare_fields(kind, message.inbox, json.loads(replies[0].payload or b"{}"), expected)
            self.seen[str((expected.get("error") or {}).get("err_code", "accepted"))] += 1
            self.seen["duplicate"] += expected.get("duplicate", False)

    def _compare_state(self) -> None:
        """Compare everything that a client can observe."""
        requests: dict[str, Any] = {}
        for name, js in self._account.streams.items():
            requests[f"STREAM.INFO.{name}"] = dict(FULL_INFO)
            requests |= dict.fromkeys(f"CONSUMER.INFO.{name}.{consumer}" for consumer in js.queues)
        responses = self._core.inspect(requests)
        self._account.advance_to(self._core.now)
        for lane, (_, pull) in self._pulls.items():
            self._compare_pull(lane, pull)
        for name, js in self._account.streams.items():
            _compare_stream(name, js, responses[f"STREAM.INFO.{name}"])
            for consumer in js.consumers():
                info = responses[f"CONSUMER.INFO.{name}.{consumer.name}"]
                _compare_fields("consumer", consumer.name, info, describe_consumer(js, consumer.name))
                self.seen["exhausted"] += bool(consumer.exhausted)
                self.seen["paced"] += consumer.replay_wait_until > js.now
                self.seen["full"] += consumer.is_full()
                self.seen["redelivered"] += consumer.num_redelivered() > 0

    def _compare_pull(self, lane: str, pull: PullRequest) -> None:
        received, js = self._core.received(lane), self._account.pulls[pull]
        progress = len(received), len(pull.messages), pull.status
        if self._compared.get(lane) == progress:
            return
        self._compared[lane] = progress
        delivered = [each for each in received if each.reply]
        deliveries = [read_ack_subject(text_of(each.reply))[1] for each in delivered]
        _compare_fields("deliveries", lane, deliveries, pull.messages)
        statuses = ["{} {}".format(*status_of(each.headers) or (0, "")).strip() for each in received if not each.reply]
        _compare_fields("statuses", lane, statuses, [pull.status] if pull.status else [])
        self.seen[pull.status] += 1
        for actual, delivery in zip(delivered, deliveries, strict=True):
            message = self._account.messages[js, delivery.stream_seq]
            for pin in headers_of(actual.headers).get("Nats-Pin-Id", ()):
                self._account.pins.setdefault(pin, (js.queues.get(delivery.consumer), pull.id))
            content = text_of(actual.subject), actual.payload, int(actual.reply.split(b".")[-2])
            _compare_fields("message", lane, content, (message.subject, message.payload, message.timestamp))


def _compare_stream(name: str, js: JetStream, info: Fields) -> None:
    _compare_fields("stream", name, info, describe_stream(js))
    state, stored = info["state"], js.stored()
    seqs = range(state["first_seq"], state["last_seq"] + 1) if state["messages"] else ()
    _compare_fields("stored sequences", name, [seq for seq in seqs if seq not in state.get("deleted", ())], stored)
    subjects = Counter(message.subject for message in js.stream.messages)
    _compare_fields("stored subjects", name, sorted(state.get("subjects", {}).items()), sorted(subjects.items()))


def _list_unmodelled_features() -> Iterator[str]:
    """Yield the generator's names for the features that the reference has no rule for."""
    yield from (Option.COPIES, Option.CORE, Option.BACKUP, Option.RESTARTS, Option.ACCOUNTS)
    yield from ("push", "ephemeral", "pull heartbeats", "republished messages", "advisories", "reads after deletes")
    tables = (
        (STREAM_CONFIG, {*field_types(StreamConfig), "subjects"}),
        (consumer_requests.CONSUMER_CONFIG, {*field_types(ConsumerConfig), *CONSUMER_ENVELOPE} - {"priority_groups"}),
        (consumer_requests.CREATE, {"action"}),
        (delivery_requests.PULL, {*field_types(PullRequest), "group"}),
    )
    for table, known in tables:
        yield from (f"{table.go_type} {name}" for name in table.fields if name not in {*known, *WITHOUT_EFFECT})
    yield from (name for name in publishes.HEADERS if name.startswith("Nats-") and name not in HEADERS)
    operations = (
        *(publishes.publish_atomic_batch, publishes.publish_fast_batch, publishes.publish_schedule),
        *(clients.publish_header_block, streams.get_account_info),
        *(streams.get_message, streams.get_directly, streams.list_streams, streams.ask_cluster),
        *(consumers.list_consumers, consumers.answer_flow_control, consumers.unsubscribe),
    )
    yield from (each.feature for each in OPERATIONS if each.perform in operations)


def decide(trace: Trace, _seed: int) -> Verdict:
    """Compare the core with the reference on ``trace``. This judge makes no random choices."""
    return Comparison(trace).decide()


JUDGE: Final = Judge("reference", {**dict.fromkeys(_list_unmodelled_features(), False), Option.JETSTREAM: True}, decide)
