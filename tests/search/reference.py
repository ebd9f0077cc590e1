"""The judge that plays a trace on the core and on ``refjs.reference``, and compares the two after every step.

The judge skips a step that cannot change what the reference models, and stops at the first step that the reference has
no rule for. If the core refuses such a step, the judge only checks that nothing has changed, and continues.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, Final

from refjs.conform.connections.link import TargetError
from refjs.conform.generator import clients, streams
from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import OPERATIONS
from refjs.conform.traces.builder import FULL_INFO
from refjs.conform.traces.trace import (
    MARK,
    Confirm,
    Connect,
    Disconnect,
    Restart,
    Send,
    Step,
    Subscribe,
    Trace,
    Unsubscribe,
    Upload,
)
from refjs.core.api_json import consumer_requests
from refjs.core.api_json.stream_config_request import STREAM_CONFIG
from refjs.core.types.time_text import parse_time
from refjs.core.types.units import MICROSECOND
from refjs.core.wire.client import MsgReceived
from refjs.reference import SECOND, ConsumerConfig, JetStream, PullRequest, Server, StreamConfig
from refjs.reference.pubsub import FlowRequest, Subscription
from refjs.reference.subjects import overlap
from refjs.support.frames import decode_utf8_lossless, parse_headers, parse_status
from tests.search.judge import Judge, Verdict
from tests.search.reference_account import CONSUMER_ENVELOPE, Account, Publish, Reply, read_ack_subject
from tests.search.reference_expiry import CHECK_INTERVAL, PacedServer
from tests.search.reference_fields import WITHOUT_EFFECT, UnmodelledError, field_types, require
from tests.search.reference_playback import Playback
from tests.search.reference_replies import (
    Fields,
    describe_consumer,
    describe_content,
    describe_received,
    describe_status,
    describe_stream,
)

_LATER_TIMERS: Final = 3
"""The number of timers that the judge lets fire after the trace has ended."""
_HORIZON: Final = 30 * 24 * 3600 * SECOND
"""How far the judge waits for such a timer. The core's periodic timers make a wait of many years take hours."""
_HORIZON_OF_COPIES: Final = 20 * SECOND
"""The same for a server with a mirror or a source, which sends a heartbeat every second."""
_JUST_BEFORE: Final = 100 * MICROSECOND
_RELEASE: Final = 1_100_000_000
"""The time within which the core lets an interest stream or a work queue remove a copied message."""
_RETRY: Final = 75 * SECOND
"""The time within which the core resumes copying after an origin was missing or a destination was full."""
_VIOLATORS: Final = "change to limits violates consumers: "
_COPY_CONSUMER: Final = re.compile(r"\b(JS_MIRROR|JS_SRC)_[\w-]+")
"""The name of the consumer of a mirror or source. The part after the prefix is random (CON-SRC-002)."""
_TIME: Final = re.compile(r"20\d\d-[01]\d-[0-3]\dT[0-2]\d:[0-5]\d:[0-5]\d(?:\.\d+)?Z")
_NANOSECONDS: Final = re.compile(r"\.\d{7,9}Z")
_WITH_COUNTS: Final = ("408 Request Timeout", "409 Message Size", "409 Batch Completed", "423 Nats-Wrong")
"""The statuses that report the unused part of a pull request (CON-PUL-004)."""


class DifferenceError(Exception):
    """The server and the reference differ. ``kind`` names the field, without names or numbers."""

    def __init__(self, kind: str, subject: str, server: object, reference: object) -> None:
        super().__init__(
            f"{kind} of {subject}: the server has {server!r:.900}, and the reference has {reference!r:.900}"
        )
        self.kind = kind


def _round_time(kind: str, value: object) -> object:
    """Round timestamps to microseconds. The messages of one step are 1 ns apart, but not in the reference."""
    if isinstance(value, int):
        return round(value, -3) if kind == "timestamp" else value
    if isinstance(value, list):
        return [_round_time(kind, each) for each in value]
    return _TIME.sub(lambda time: str(round(parse_time(time[0]), -3)), value) if isinstance(value, str) else value


def _is_refusal(replies: Sequence[MsgReceived]) -> bool:
    """Return whether the only reply is an API error, or a status that rejects a request as invalid."""
    if len(replies) != 1 or replies[0].reply:
        return False
    status = parse_status(replies[0].headers)
    return status[0] in (400, 412, 503) if status else b'"error":{"code"' in replies[0].payload


def _is_read(message: Publish) -> bool:
    return bool(re.match(r"\$JS\.API\.(DIRECT|\w+\.(INFO|NAMES|LIST|MSG\.GET))", message.subject))


class Comparison:
    """Judges one trace on the core. ``seen`` counts the outcomes and states that were compared."""

    def __init__(self, trace: Trace, playback: Playback | None = None, server: type[Server] = PacedServer) -> None:
        self.seen: Counter[str] = Counter()
        self.stopped_by = ""
        """What the reference lacks for the step at which the comparison stopped, if there was such a step."""
        self.played = 0
        """The number of steps that the server has received."""
        self._trace = trace
        self._playback = playback or Playback(trace)
        self._reference = server(self._playback.now)
        self._account = Account(self._reference)
        self._judged: list[Step] = []
        self._pulls: dict[str, tuple[Step, PullRequest]] = {}
        self._subscriptions: dict[str, tuple[Step, Subscription]] = {}
        self._compared: dict[str, object] = {}
        """How far each pull request and subscription had got on both sides when it was last compared."""
        self._lanes: set[str] = set()
        self._copied: dict[object, tuple[object, object, bool]] = {}
        """The origin and the position of each mirror and source after the previous step, and whether it was stuck."""
        self._has_late_copies = False
        """Whether the server has sourced a message later than the reference, and so with another timestamp."""

    def decide(self) -> Verdict:
        """Play the trace, and return the first difference."""
        failure = kind = where = ""
        try:
            for step in self._trace.steps:
                where = f"before the step at {step.at} ms"
                self._pass_timers(self._playback.due())
                where = f"after the step at {step.at} ms"
                self._play(step)
            where = "after the last step"
            self._finish()
        except UnmodelledError as error:
            self.stopped_by = str(error)
        except DifferenceError as error:
            failure, kind = f"{error} ({where})", error.kind
        except TargetError as error:
            failure, kind = f"{error} ({where})", re.sub(r"\d+", "N", str(error))
        return Verdict(Trace(steps=self._judged, end=self._trace.end), failure, kind)

    # -- time ---------------------------------------------------------------------------------------------------

    def _pass_timers(self, until: int) -> None:
        """Wait until ``until``, and compare the state just before and just after each timer of the reference."""
        while (due := self._reference.next_deadline()) is not None and due < until:
            self._check_expiry_race(due)
            self._playback.wait_until(due - _JUST_BEFORE)
            self._compare_state()
            race = self._find_timer_race(due)
            self._playback.wait_until(due)
            try:
                self._settle()
            except DifferenceError:
                require(not race, race)  # The order rarely has an effect, so the comparison stops only if it does.
                raise
        self._playback.wait_until(until)

    def _find_timer_race(self, due: int) -> str:
        """Describe two timers that are due at ``due`` and that no rule orders, or return "" if there are none."""
        if any(js.scheduler.timer == js.stream.next_deadline() == due for js in self._reference.streams.values()):
            return "a race between a schedule and an expiry"
        for copier in self._reference.copiers.values():
            if (origin := copier.origin) and any(
                due in each.deadlines() for each in copier.destination.queues.values()
            ):
                may_store_marker = (
                    origin.stream.config.subject_delete_marker_ttl and origin.stream.next_deadline() == due
                )
                if may_store_marker or origin.scheduler.timer == due:
                    return "a race between a copy and a consumer's timer"
        return ""

    def _check_expiry_race(self, due: int) -> None:
        """Stop if a stream and its copy both expire a message at ``due``, and the origin then stores a marker.

        The copy stores a marker of its own only if its timer fires before the origin's marker arrives. In that
        order, the copy is also briefly empty, so its next check is not delayed.
        """
        for copier in self._reference.copiers.values():
            if copier.origin and copier.origin.stream.config.subject_delete_marker_ttl:
                deadlines = copier.origin.stream.next_deadline(), copier.destination.stream.next_deadline()
                config = copier.destination.stream.config
                shows_order = config.subject_delete_marker_ttl or 0 < config.max_age < CHECK_INTERVAL
                require(not shows_order or deadlines != (due, due), "a race with a delete marker")

    def _finish(self) -> None:
        self._pass_timers(self._playback.due())
        self._compare_state()
        for _ in range(0 if self._has_late_copies else _LATER_TIMERS):
            horizon = _HORIZON_OF_COPIES if self._reference.copiers else _HORIZON
            self._pass_timers(min((self._reference.next_deadline() or 0) + 1, self._playback.now + horizon))

    def _settle(self) -> None:
        """Wait for the server's mirrors and sources, which copy at once in the reference. Then compare the state."""
        self._account.advance_to(self._playback.now)
        if lag := self._find_copying_lag():
            end = self._playback.now + lag
            require((self._reference.next_deadline() or end) >= end, "a timer that races with a mirror or source")
            self._playback.wait_until(end)
        self._compare_state()

    def _find_copying_lag(self) -> int:
        lag, fed = 0, list[object]()
        for key, copier in self._reference.copiers.items():
            is_stuck = bool(copier.consumer and copier.consumer.undelivered())
            last_copy = copier.copied_from, copier.last_copied  # A recreated origin uses the same sequences again.
            state = copier.origin, last_copy, is_stuck
            # Whether the copies before the refused one have been acknowledged yet depends on flow control.
            is_acked = is_stuck and (
                copier.consumer.config.durable or copier.origin.stream.config.retention != "limits"
            )
            require(not is_acked, "the acks of a stuck mirror or source")
            # A retry applies the start time again, and skips whatever was published before the retry (STR-SRC-012).
            starts_later = not copier.last_copied and (copier.source.opt_start_time or 0) > self._reference.now
            require(not (is_stuck and starts_later), "the retry of a copy whose start time is in the future")
            origin, position, was_stuck = self._copied.get(key, (copier.origin, (None, 0), False))
            self._copied[key], has_copied = state, position != last_copy
            if copier.origin and (origin is not copier.origin or (was_stuck and state != (origin, position, True))):
                lag = _RETRY
                is_late = has_copied and not copier.is_mirror
                shows_timestamp = copier.destination.queues or copier.destination.stream.config.republish
                require(not (is_late and shows_timestamp), "the timestamp of a late copy")
                self._has_late_copies |= is_late
            elif copier.consumer and has_copied and copier.consumer.config.durable:
                lag = max(lag, _RELEASE)
            if has_copied:
                require(copier.destination not in fed, "a race between two sources")
                fed.append(copier.destination)
            self.seen["copied"] += has_copied
        return lag

    # -- steps --------------------------------------------------------------------------------------------------

    def _play(self, step: Step) -> None:
        require(not self._has_late_copies, "the timestamp of a late copy")
        self._check_supported(step)
        self.played += 1
        if isinstance(step, Restart):
            self._restart(step)
            return
        # If a client is waiting, how many copies are stored before its first delivery is a race in nats-server.
        queues = [queue for js in self._reference.streams.values() for queue in js.queues.values()]
        is_racy = bool(self._reference.copiers) or any(queue.has_client() for queue in queues)
        for messages in self._playback.play_next(separately=is_racy):
            self._account.advance_to(self._playback.acted)
            if messages:
                names_exact_time = "{time " in repr(step) and _NANOSECONDS.search(repr(messages))
                require(not names_exact_time, "the timestamp of a message that is not the first of its step")
                self._apply(step, messages)
            elif self._change_interest(step):
                self._judged.append(step)
                self._settle()

    def _check_supported(self, step: Step) -> None:
        """Raise ``UnmodelledError`` if a step changes the server's settings or the protocol."""
        if isinstance(step, Send | Upload) or step.account or getattr(step, "setup", None):
            raise UnmodelledError(type(step).__name__)
        if isinstance(step, Unsubscribe):
            require(not step.max, "UNSUB with a limit")
        elif not isinstance(step, Restart | Confirm):
            require(not step.lane or step.lane not in self._lanes, "a reused inbox")
            self._lanes.add(step.lane)
        if isinstance(step, Connect):
            require(not step.options, "CONNECT options")
        elif isinstance(step, Subscribe):
            require(not any(overlap(step.subject, each) for each in ("_INBOX.>", "$JS.API.>", "$JS.ACK.>")), "SUB")
            # A server may choose any member of a queue group. Members with different subjects do not compete.
            active = [
                owner for owner, each in self._subscriptions.values() if each in self._reference.pubsub.subscriptions
            ]
            members = [each for each in active if step.queue and each.queue == step.queue]
            require(not any(overlap(each.subject, step.subject) for each in members), "a queue group")

    def _change_interest(self, step: Step) -> bool:
        """Apply a step that subscribes or unsubscribes, and return whether it has an effect in the reference."""
        if isinstance(step, Subscribe) and not step.subject.startswith("$"):
            subscription = self._reference.subscribe(step.subject.replace(MARK, self._playback.prefix), step.queue)
            self._subscriptions[step.lane] = step, subscription
            return True
        if not isinstance(step, Unsubscribe | Connect | Disconnect):
            return False
        for lane, (owner, receiver) in (self._pulls | self._subscriptions).items():
            if owner.client == step.client and (lane == step.lane or not isinstance(step, Unsubscribe)):
                if isinstance(receiver, PullRequest):
                    self._account.pulls[receiver].abandon(receiver)
                elif receiver in self._reference.pubsub.subscriptions:
                    self._reference.unsubscribe(receiver)
        return True

    def _restart(self, step: Restart) -> None:
        self._account.advance_to(self._playback.now)
        self._compare_deliveries()
        self._pulls.clear()  # A client that has lost its connection does not receive the final status.
        self._reference.restart(self._playback.restart())
        self._judged.append(step)
        self.seen["restart"] += 1
        self._settle()

    def _apply(self, step: Step, messages: Sequence[Publish]) -> None:
        try:
            answers = [self._account.answer(message) for message in messages]
        except UnmodelledError:
            # Only the last copy of a message has a reply, so the earlier copies may have been accepted.
            self._await_replies(messages[0].inbox, 1)
            is_refused = len(messages) == 1 and _is_refusal(self._playback.received(messages[0].inbox))
            # A refused message still advances or ends its batch.
            is_batched = messages[0].inbox.endswith("$FI") or "Nats-Batch-Id" in messages[0].headers
            if (is_batched or not is_refused) and not _is_read(messages[0]):
                raise
            answers = [None]
        if answers[-1] is not None:
            if not self._judged or self._judged[-1] is not step:
                self._judged.append(step)
            self._compare_reply(step, messages[-1], answers[-1])
        if not _is_read(messages[0]):
            self._settle()

    def _await_replies(self, lane: str, count: int) -> None:
        """Wait for the replies to a step. The core replies at once."""

    # -- comparisons --------------------------------------------------------------------------------------------

    def _compare_fields(self, kind: str, subject: str, actual: object, expected: object) -> None:
        """Compare the fields that ``expected`` has. A server omits some fields whose value is zero."""
        if isinstance(expected, dict) and isinstance(actual, dict):
            for name, value in expected.items():
                if actual.get(name) != value:
                    self._compare_fields(f"{kind}.{name}", subject, actual.get(name), value)
        elif (
            kind.endswith("$last_stream")
            and isinstance(actual, int)
            and isinstance(expected, int)
            and actual > expected
        ):
            pass  # How far a server has searched past messages that do not match is not specified (CON-PUL-010).
        elif isinstance(actual, str) and actual.startswith(_VIOLATORS):  # The names come in any order (STR-CFG-028).
            names = _COPY_CONSUMER.sub(r"\1", actual.removeprefix(_VIOLATORS)).split(", ")
            if _VIOLATORS + ", ".join(sorted(names)) != expected:
                raise DifferenceError(kind, subject, actual, expected)
        elif _round_time(kind, actual) != _round_time(kind, expected) and (actual is not None or expected):
            raise DifferenceError(kind, subject, actual, expected)

    def _compare_messages(
        self, kind: str, lane: str, actual: Sequence[MsgReceived], expected: Sequence[Fields]
    ) -> None:
        described = [describe_received(each) for each in actual]
        if len(described) != len(expected):
            raise DifferenceError(f"{kind}: count", lane, described, expected)
        for one, other in zip(described, expected, strict=True):
            self._compare_fields(kind, lane, one, other)

    def _compare_reply(self, step: Step, message: Publish, expected: Reply) -> None:
        if isinstance(expected, PullRequest):
            self._pulls[message.inbox] = step, expected
        elif expected is not None and message.inbox:
            kind = " ".join(["reply to", *re.findall(r"(?<=\.)[A-Z]{3,}(?=\.)", message.subject)])
            self._await_replies(message.inbox, len(expected))
            self._compare_messages(kind, message.inbox, self._playback.received(message.inbox), expected)
            for each in expected:
                self.seen[str((each.get("error") or {}).get("err_code", each.get("$status", "accepted")))] += 1
                self.seen.update(name for name in ("duplicate", "batch", "val") if each.get(name))

    def _compare_state(self) -> None:
        """Compare everything that a client can observe."""
        self._account.advance_to(self._playback.now)
        requests: dict[str, Any] = {}
        for name, js in self._reference.streams.items():
            requests[f"STREAM.INFO.{name}"] = dict(FULL_INFO)
            requests |= dict.fromkeys(f"CONSUMER.INFO.{name}.{consumer}" for consumer in js.queues)
        responses = self._playback.inspect(requests)
        self._account.advance_to(self._playback.now)
        self._compare_deliveries()
        for name, js in self._reference.streams.items():
            self._compare_stream(name, js, responses[f"STREAM.INFO.{name}"])
            self.seen.update({"marker" for message in js.stream.messages if message.header("Nats-Marker-Reason")})
            self.seen.update({"fired" for message in js.stream.messages if message.header("Nats-Scheduler")})
            for consumer in (queue.consumer for queue in js.queues.values()):
                info = responses[f"CONSUMER.INFO.{name}.{consumer.name}"]
                self._compare_fields("consumer", consumer.name, info, describe_consumer(js, consumer.name))
                self.seen["exhausted"] += bool(consumer.exhausted)
                self.seen["paced"] += consumer.replay_wait_until > js.now
                self.seen["full"] += consumer.is_full()
                self.seen["redelivered"] += consumer.num_redelivered() > 0

    def _compare_stream(self, name: str, js: JetStream, info: Fields) -> None:
        self._compare_fields("stream", name, info, describe_stream(js))
        state, stored = info["state"], js.stored()
        seqs = range(state["first_seq"], state["last_seq"] + 1) if state["messages"] else ()
        self._compare_fields("stored sequences", name, sorted(set(seqs) - set(state.get("deleted", ()))), stored)
        subjects = Counter(message.subject for message in js.stream.messages)
        self._compare_fields(
            "stored subjects", name, sorted(state.get("subjects", {}).items()), sorted(subjects.items())
        )

    def _compare_deliveries(self) -> None:
        for lane, (_, receiver) in (self._pulls | self._subscriptions).items():
            received = self._playback.received(lane)
            is_pull = isinstance(receiver, PullRequest)
            statuses = _list_pull_statuses(receiver) if is_pull else _list_push_statuses(receiver)
            if self._compared.get(lane) == (progress := (len(received), len(receiver.contents), len(statuses))):
                continue
            delivered = [each for each in received if not parse_status(each.headers)]
            deliveries = [read_ack_subject(decode_utf8_lossless(each.reply))[1] for each in delivered if each.reply]
            self._compare_fields("deliveries", lane, deliveries, receiver.messages)
            self._compare_messages("message", lane, delivered, [describe_content(each) for each in receiver.contents])
            for actual, content in zip(delivered, receiver.contents, strict=True):
                self._compare_fields("subject", lane, decode_utf8_lossless(actual.subject), content.subject)
                if actual.reply:
                    self._compare_fields("timestamp", lane, int(actual.reply.split(b".")[-2]), content.timestamp)
            self._compare_messages("status", lane, [each for each in received if parse_status(each.headers)], statuses)
            self._note_server_names(receiver, received)
            self._compared[lane] = progress
            self.seen.update(each["$status"] for each in statuses)
            self.seen["pushed" if receiver.messages else "republished"] += not is_pull and bool(delivered)

    def _note_server_names(self, receiver: PullRequest | Subscription, received: Sequence[MsgReceived]) -> None:
        """Remember the pin IDs and flow control subjects that the server has chosen, for the steps that use them."""
        if isinstance(receiver, Subscription):
            subjects = [decode_utf8_lossless(each.reply) for each in received if each.reply.startswith(b"$JS.FC.")]
            requests = [each for each in receiver.controls if isinstance(each, FlowRequest)]
            self._account.flow_requests.update(zip(subjects, requests, strict=False))
            return
        queues = self._account.pulls[receiver].queues
        for actual, delivery, content in zip(
            (m for m in received if m.reply), receiver.messages, receiver.contents, strict=True
        ):
            for pin in parse_headers(actual.headers).get("Nats-Pin-Id", ()):
                self._account.pins.setdefault(pin, (queues.get(delivery.consumer), content.header("Nats-Pin-Id")))


def _describe_heartbeat(consumer_seq: int, stream_seq: int, *, stalled: bool = False) -> Fields:
    position = {"$last_consumer": consumer_seq, "$last_stream": stream_seq, "$stalled": stalled}
    return {**describe_status("100 Idle Heartbeat"), **position}


def _list_pull_statuses(pull: PullRequest) -> list[Fields]:
    counts = zip(("Nats-Pending-Messages", "Nats-Pending-Bytes"), pull.report_unused(), strict=True)
    last = describe_status(pull.status, counts if pull.status.startswith(_WITH_COUNTS) else None)
    return [*(_describe_heartbeat(*each) for each in pull.heartbeats), *[last] * bool(pull.status)]


def _list_push_statuses(subscription: Subscription) -> list[Fields]:
    flow = describe_status("100 FlowControl Request")
    return [
        flow if isinstance(each, FlowRequest) else _describe_heartbeat(*each.last, stalled=each.stalled)
        for each in subscription.controls
    ]


def _list_unmodelled_features() -> Iterator[str]:
    """Yield the generator's names for the features that the reference has no rule for."""
    yield from (Option.CORE, Option.BACKUP, Option.ACCOUNTS, "advisories")
    tables = (
        (STREAM_CONFIG, {*field_types(StreamConfig)}),
        (consumer_requests.CONSUMER_CONFIG, {*field_types(ConsumerConfig), *CONSUMER_ENVELOPE}),
        (consumer_requests.CREATE, {"action"}),
    )
    for table, known in tables:
        known |= {name for name, values in WITHOUT_EFFECT.items() if any(values)}
        yield from (f"{table.go_type} {name}" for name in table.fields if name not in known)
    operations = (clients.publish_header_block, streams.get_account_info, streams.ask_cluster)
    yield from (each.feature_name for each in OPERATIONS if each.perform in operations)


def decide(trace: Trace, _seed: int) -> Verdict:
    """Compare the core with the reference on ``trace``. This judge makes no random choices."""
    return Comparison(trace).decide()


JUDGE: Final = Judge("reference", {**dict.fromkeys(_list_unmodelled_features(), False), Option.JETSTREAM: True}, decide)
