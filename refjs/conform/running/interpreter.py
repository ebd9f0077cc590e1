"""Runs the steps of one test vector against a server over a ``Link`` and collects the failures.

A step that expects a response waits for it and fails at the first difference from the expected pattern. The interpreter
gets the time and all network data from the ``Link``, so it never blocks if the ``Link`` uses virtual time.
"""

import base64
import json
import re
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import field, replace
from itertools import count
from typing import Final, assert_never, final

from refjs.conform.connections.link import Link, TargetError
from refjs.conform.connections.login import AUTH_REQUIRED, add_credentials_to_connect
from refjs.conform.connections.redaction import REDACTED, Secrets
from refjs.conform.connections.session import Session, Subscription
from refjs.conform.language.differences import FieldDifference, diff_received_message, diff_value_against_pattern
from refjs.conform.language.imitation import Imitation, classify_error_line
from refjs.conform.language.limits import is_nested_too_deeply
from refjs.conform.language.matching import (
    ABSENT,
    Difference,
    PatternError,
    Scope,
    find_mismatch,
    format_for_report,
    pair_patterns_to_values,
    substitute_in_text,
    substitute_variables,
)
from refjs.conform.language.message import Received, first_pattern_mismatch, summarize_message
from refjs.conform.language.vector import (
    Close,
    Closed,
    Connect,
    Expect,
    Flush,
    Message,
    Open,
    Operation,
    Pub,
    Recv,
    Reload,
    Repeat,
    Request,
    Restart,
    Send,
    Silent,
    Single,
    Start,
    Step,
    Stop,
    Sub,
    Unsub,
    Vector,
    Wait,
    check_step_size,
    parse_duration,
)
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire import client
from refjs.core.wire.client import MsgReceived, ProtocolError
from refjs.support.frames import decode_utf8_lossless, encode_header_block, encode_utf8_lossless

STANDARD_OPTIONS: Final[dict[str, object]] = {
    "verbose": False,
    "pedantic": False,
    "echo": True,
    "headers": True,
    "no_responders": True,
    "protocol": 0,
}
"""The CONNECT options that a ``connect`` step uses by default."""

NOTHING_RECEIVED: Final = "no response before the timeout"
CLOSED: Final = "the server closed the connection"
_STEP: Final = re.compile(r"steps\[(\d+)\]")
_STATUS: Final = b"NATS/1.0 "
_ERROR: Final = b'"error":'
_ERROR_LINE: Final = re.compile(rb"-ERR [^\r\n]*\r\n")
_MOST: Final = 64 << 20
"""The limit on bytes received per connection, which stops a faulty server from exhausting the test runner's memory."""
_LONGEST_INFO: Final = 1 << 20
_FAILURES: Final = 20
"""A vector stops after this number of failures, not counting those that no client acts on."""
TIMEOUT: Final = 5 * SECOND
_ASK_AGAIN: Final = 50 * MILLISECOND
_ROUTING: Final = 10 * SECOND
"""The time that a cluster may take to form and to pass a subscription from one server to another."""
_TRANSCRIPT_LINE: Final = 400


@final
@dataclass(slots=True)
class Failure:
    """A failed step of a vector, with the expected and the actual result."""

    location: str
    step: str
    expected: str
    actual: str
    asked: Single | None = None
    """The step that failed."""
    wanted: Message | None = None
    """The pattern that the received message did not match, or None if no message arrived."""
    received_message: MsgReceived | None = None
    differences: Sequence[FieldDifference] = ()
    """Every difference in the message, INFO or error line that the step received, if it received one."""

    @property
    def is_imitation(self) -> bool:
        """Whether the step differed from nats-server only in ways that no official client acts on."""
        return bool(self.differences) and all(each.imitation for each in self.differences)

    @property
    def lets_go_on(self) -> bool:
        """Whether the vector can continue after this failure.

        A vector continues after a difference that no client acts on. It also continues if the mismatched response
        arrived and was neither a status message nor an error.
        """
        return self.is_imitation or (
            self.received_message is not None
            and not self.received_message.headers.startswith(_STATUS)
            and _ERROR not in self.received_message.payload
        )


class _StepFailedError(Exception):
    """The server's behaviour did not match a step's expectation."""

    def __init__(
        self,
        difference: Difference,
        wanted: Message | None = None,
        actual: MsgReceived | None = None,
        fields: Sequence[FieldDifference] = (),
    ) -> None:
        super().__init__(difference)
        self.difference = difference
        self.wanted = wanted
        self.actual = actual
        self.fields = fields


def step_index_from_location(location: str) -> int | None:
    """Return the step index in a failure's ``location``, or None if the location is not in ``steps``."""
    found = _STEP.match(location)
    return None if found is None else int(found[1])


@final
@dataclass(slots=True)
class VectorRun:
    """Runs the steps of one test vector. ``scope`` holds the values of the vector's ``{{name}}`` variables."""

    link: Link
    scope: Scope
    timeout: Nanos = TIMEOUT
    """The maximum time to wait for a response."""
    transcript: list[str] = field(default_factory=list)
    failures: list[Failure] = field(default_factory=list)
    """All failures that occurred in the vector's steps."""
    _sessions: dict[str, Session] = field(default_factory=dict)
    _subscriptions: dict[str, Subscription] = field(default_factory=dict)
    _first: str = ""
    _logs_in: bool = True
    """Whether a CONNECT on a raw connection gets the target's credentials."""
    _sids: int = 0
    _order: Iterator[int] = field(default_factory=count)
    _secrets: Secrets = field(default_factory=Secrets)
    _tolerated: list[_StepFailedError] = field(default_factory=list)
    """The differences in the current step that no client acts on, and that therefore did not end the step."""

    def __post_init__(self) -> None:
        self._secrets = Secrets(value for name, value in self.link.login.items() if name not in {"user", "nkey"})

    def run(self, vector: Vector) -> Failure | None:
        """Run the vector's main steps and its cleanup steps, and return the first failure.

        A failure that no client acts on is returned only if the vector has no other failure.

        The vector keeps running after a response that does not match its pattern, unless the response is an error. The
        ``failures`` attribute collects every failure. Raises ``PatternError`` if a step uses a variable that no earlier
        step saves.
        """
        self._first = vector.servers[0] if vector.servers else ""
        self._logs_in = AUTH_REQUIRED not in vector.features
        try:
            self._run_steps(vector.steps, "steps")
        except PatternError:  # An earlier failed step may have left a variable unset.
            if all(each.is_imitation for each in self.failures):
                raise
        found = list(self.failures)
        self._run_steps(vector.cleanup, "cleanup")
        self.failures = found
        return min(found, key=lambda each: each.is_imitation, default=None)

    def fetch_server_info(self) -> dict[str, object]:
        """Connect and return the INFO object. Raise ``TargetError`` if the target is not a NATS server."""
        try:
            session = self._open_session(Open(on="probe"), raw=True)
        except _StepFailedError as failed:
            raise TargetError(
                f"The target is not a NATS server: expected INFO, got {failed.difference.actual}."
            ) from failed
        return dict(json.loads(session.info))

    def login_refusal_reason(self) -> str:
        """Log in on a new connection. Return how the server refused the login, or an empty string if it did not."""
        try:
            self._run_connect_step(Connect(on="login", options={"verbose": False}))
        except _StepFailedError as failed:
            refusal = failed.difference.actual
            return "" if refusal == NOTHING_RECEIVED else self._secrets.redact(refusal)
        except ProtocolError:
            pass  # The vectors report invalid protocol data.
        return ""

    def is_server_responsive(self) -> bool:
        """Return whether the server answers a PING on any connection that the vector has left open."""

        def pongs() -> int:
            return sum(each.pongs + each.received.count(b"PONG\r\n") for each in self._sessions.values())

        before = pongs()
        connected = [name for name, each in self._sessions.items() if not each.closed]
        with suppress(TargetError, ProtocolError):
            for conn in connected:
                self._send(conn, client.PING)
            self._wait_until(
                lambda: pongs() > before or all(each.closed for each in self._sessions.values()), self.timeout
            )
        return pongs() > before

    def _run_steps(self, steps: list[Step], location: str) -> bool:
        """Run ``steps`` and return whether the vector can continue."""
        return all(
            self._run_step_and_record_failure(step, f"{location}[{number}]") for number, step in enumerate(steps)
        )

    def _run_step_and_record_failure(self, step: Step, location: str) -> bool:
        if isinstance(step, Repeat):
            return self._run_repeat_step(step, location)
        failure = self._run_step_catching_failure(step, location)
        tolerated, self._tolerated = self._tolerated, []
        if tolerated and sum(each.is_imitation for each in self.failures) < _FAILURES:
            self.failures += [self._build_failure(each, step, location) for each in tolerated[:_FAILURES]]
        if failure is None:
            return True
        self.failures.append(failure)
        return failure.lets_go_on and sum(not each.is_imitation for each in self.failures) < _FAILURES

    def _run_step_catching_failure(self, step: Single, location: str) -> Failure | None:
        try:
            self._dispatch_step(step)
        except _StepFailedError as failed:
            return self._build_failure(failed, step, location)
        except (TargetError, ProtocolError) as error:
            return Failure(
                location, _summarize_step(step), "valid NATS protocol", self._secrets.redact(str(error)), step
            )
        return None

    def _build_failure(self, failed: _StepFailedError, step: Single, location: str) -> Failure:
        different = failed.difference
        at = f" at {different.location}" if different.location else ""
        described, actual = f"{different.expected}{at}", different.actual
        actual = actual if actual in {NOTHING_RECEIVED, CLOSED} else self._secrets.redact(actual)
        return Failure(
            location, _summarize_step(step), described, actual, step, failed.wanted, failed.actual, failed.fields
        )

    def _fail_unless_tolerated(self, failed: _StepFailedError) -> None:
        """End the current step with ``failed``, unless no client acts on any of its differences."""
        if not failed.fields or not all(each.imitation for each in failed.fields):
            raise failed
        self._tolerated.append(failed)

    def _run_repeat_step(self, step: Repeat, location: str) -> bool:
        for number in range(1, step.times + 1):
            self.scope[step.counter] = number
            if not self._run_steps(step.steps, f"{location} #{number}"):
                return False
        return True

    def _dispatch_step(self, step: Single) -> None:  # noqa: C901, PLR0912 (one case per step type)
        match step:
            case Request():
                self._run_request_step(step)
            case Pub():
                self._send(step.on, self._encode_publish(step, substitute_in_text(step.reply, self.scope)))
            case Expect():
                self._expect_messages(step)
            case Silent():
                self._expect_silence(step)
            case Sub():
                self._run_subscribe_step(step)
            case Unsub():
                self._run_unsubscribe_step(step)
            case Connect():
                self._run_connect_step(step)
            case Open():
                self._open_session(step, raw=True)
            case Close():
                self._close_session(step.on)
            case Send():
                self._send_raw_with_credentials(step.on, self._build_payload(step))
            case Recv():
                self._expect_raw_data(step)
            case Closed():
                self._expect_closed(step)
            case Flush():
                self._flush_with_ping(step.on)
                if step.peer:
                    self._wait_for_interest_propagation(step.on, step.peer)
            case Wait():
                self._sleep_while_receiving(parse_duration(step.time))
            case Restart() | Stop() | Start() | Reload():
                self._run_server_lifecycle_step(step)
            case _:
                assert_never(step)

    # ------------------------------------------------------------------------------------------- connections

    def _open_session(self, step: Open | Connect, *, raw: bool) -> Session:
        server = substitute_in_text(step.server, self.scope) or self._first
        if step.on in self._sessions:
            self._close_session(step.on)
        self.link.open(step.on, server)
        session = self._sessions[step.on] = Session(raw=raw, server=server)
        self._wait_until(lambda: bool(session.greeting) or session.closed, self.timeout)
        if not session.greeting.startswith("INFO {") or not _is_json(session.info):
            raise _StepFailedError(
                Difference(
                    "",
                    "INFO",
                    format_for_report(session.greeting) if session.greeting else _describe_closed_or_silent(session),
                )
            )
        if step.info is not ABSENT:
            self._check_server_info_matches(substitute_variables(step.info, self.scope), json.loads(session.info))
        return session

    def _run_connect_step(self, step: Connect) -> None:
        info = json.loads(self._open_session(step, raw=False).info)
        # Like an official client, ask for headers only if the server offers them.
        standard = STANDARD_OPTIONS | ({} if info.get("headers") else {"headers": False, "no_responders": False})
        options = standard if step.options is None else substitute_variables(step.options, self.scope)
        assert isinstance(options, dict), "the schema requires an object"
        credentials = self.link.credentials(step.on)
        hidden = dict.fromkeys(credentials, REDACTED)
        self._add_to_transcript(f"{step.on} < ", client.connect(_encode_compact_json({**options, **hidden})))
        self.link.send(step.on, client.connect(_encode_compact_json({**options, **credentials})))
        self._flush_with_ping(step.on)

    def _run_server_lifecycle_step(self, step: Operation) -> None:
        """Start, stop, restart or reload a server. A stop or restart closes all connections to that server."""
        server = substitute_in_text(step.server, self.scope) or self._first
        self.transcript.append(f"({_summarize_step(step)})")
        operation = replace(step, server=server)
        if isinstance(operation, Restart | Reload) and operation.config is not None:
            operation = replace(operation, config=self._substitute_in_settings(operation.config))
        try:
            self.link.operate(operation)
        except TargetError as error:
            raise _StepFailedError(Difference("", "the operation to succeed", str(error))) from error
        if isinstance(step, Restart | Stop):
            for conn in [name for name, session in self._sessions.items() if session.server == server]:
                self._close_session(conn)

    def _substitute_in_settings(self, config: Mapping[str, object]) -> dict[str, object]:
        return {
            substitute_in_text(name, self.scope): substitute_variables(value, self.scope)
            for name, value in config.items()
        }

    def _close_session(self, conn: str) -> None:
        self._get_session(conn)
        self.link.close(conn)
        del self._sessions[conn]
        self._subscriptions = {name: each for name, each in self._subscriptions.items() if each.conn != conn}

    def _flush_with_ping(self, conn: str) -> None:
        session = self._get_session(conn)
        if session.raw:
            raise _StepFailedError(Difference("", "a connection opened with `connect`", f"{conn} is a raw connection"))
        wanted = session.pongs + 1
        self._send(conn, client.PING)
        self._wait_until(lambda: session.pongs >= wanted or session.closed, self.timeout)
        if session.errors:
            raise _StepFailedError(Difference("", "no error from the server", session.errors[0]))
        if session.pongs < wanted:
            raise _StepFailedError(Difference("", "PONG", _describe_closed_or_silent(session)))

    def _wait_for_interest_propagation(self, conn: str, peer: str) -> None:
        """Publish on ``peer`` until a new subscription on ``conn`` receives a message."""
        inbox = encode_utf8_lossless(f"_INBOX.{self.scope['u']}.{self._sids + 1}")
        subscription, deadline = self._register_subscription(conn, ""), self.link.now() + _ROUTING
        self._send(conn, client.sub(inbox, subscription.sid))
        self._send(peer, client.pub(inbox, b""))
        while not subscription.waiting:
            if self.link.now() >= deadline:
                raise _StepFailedError(Difference("", f"a message from the connection {peer}", NOTHING_RECEIVED))
            self._wait_until(lambda: bool(subscription.waiting), _ASK_AGAIN)
            self.link.send(peer, client.pub(inbox, b""))
        self._send(conn, client.unsub(subscription.sid))

    def _expect_raw_data(self, step: Recv) -> None:
        session = self._get_session(step.on)
        if step.line is not ABSENT:
            self._expect_protocol_line(session, substitute_variables(step.line, self.scope), step.within)
            return
        wanted = self._bytes_from_text_or_base64(step.text, step.base64)
        if _ERROR_LINE.fullmatch(wanted):  # An error with different wording has a different length.
            self._expect_protocol_line(session, decode_utf8_lossless(wanted.removesuffix(b"\r\n")), step.within)
            return
        self._wait_until(lambda: len(session.received) >= len(wanted) or session.closed, parse_duration(step.within))
        got = session.received[: len(wanted)]
        if got != wanted:
            raise _StepFailedError(
                Difference("", format_for_report(decode_utf8_lossless(wanted)), _describe_received(session, got))
            )
        session.received = session.received[len(wanted) :]

    def _expect_protocol_line(self, session: Session, pattern: object, within: str) -> None:
        self._wait_until(lambda: b"\r\n" in session.received or session.closed, parse_duration(within))
        line, found, rest = session.received.partition(b"\r\n")
        if not found:
            raise _StepFailedError(Difference("", format_for_report(pattern), _describe_received(session, line)))
        difference = find_mismatch(pattern, decode_utf8_lossless(line), self.scope)
        if difference is not None:
            self._fail_unless_tolerated(
                _StepFailedError(
                    difference._replace(location=""),
                    fields=_find_harmless_error_wording_diff(pattern, decode_utf8_lossless(line)),
                )
            )
        session.received = rest

    def _expect_closed(self, step: Closed) -> None:
        session = self._get_session(step.on)
        self._wait_until(lambda: session.closed, parse_duration(step.within))
        if session.received:
            raise _StepFailedError(
                Difference("", "no more data", format_for_report(decode_utf8_lossless(session.received)))
            )
        if not session.closed:
            raise _StepFailedError(Difference("", "a closed connection", "an open connection"))

    # -------------------------------------------------------------------------------- subscriptions and messages

    def _run_subscribe_step(self, step: Sub) -> None:
        subscription = self._register_subscription(step.on, step.sub)
        self._send(
            step.on,
            client.sub(
                self._substitute_and_encode(step.subject), subscription.sid, self._substitute_and_encode(step.queue)
            ),
        )
        self._flush_with_ping(step.on)

    def _register_subscription(self, conn: str, name: str) -> Subscription:
        self._sids += 1
        subscription = Subscription(conn, b"%d" % self._sids)
        self._get_session(conn).by_sid[subscription.sid] = subscription
        self._subscriptions[name] = subscription
        return subscription

    def _run_unsubscribe_step(self, step: Unsub) -> None:
        subscription = self._get_subscription(step.sub)
        self._send(subscription.conn, client.unsub(subscription.sid, step.max))
        self._flush_with_ping(subscription.conn)

    def _encode_publish(self, step: Pub | Request, reply: str) -> bytes:
        subject, block, payload = (
            self._substitute_and_encode(step.subject),
            self._build_header_block(step),
            self._build_payload(step),
        )
        if block:
            return client.hpub(subject, block, payload, encode_utf8_lossless(reply))
        return client.pub(subject, payload, encode_utf8_lossless(reply))

    def _run_request_step(self, step: Request) -> None:
        if step.eventually is None:
            self._send_request_and_check_reply(step)
            return
        deadline = self.link.now() + parse_duration(step.eventually)
        while True:
            try:
                self._send_request_and_check_reply(step)
            except _StepFailedError:
                if self.link.now() >= deadline:
                    raise
                self._sleep_while_receiving(_ASK_AGAIN)
            else:
                return

    def _send_request_and_check_reply(self, step: Request) -> None:
        inbox = f"_INBOX.{self.scope['u']}.{self._sids + 1}"
        session, subscription = self._get_session(step.on), self._register_subscription(step.on, "")
        question = client.sub(encode_utf8_lossless(inbox), subscription.sid) + self._encode_publish(step, inbox)
        self._send(step.on, question)
        self._wait_until(lambda: bool(subscription.waiting or session.errors or session.closed), self.timeout)
        self._send(step.on, client.unsub(subscription.sid))
        if session.errors:
            raise _StepFailedError(Difference("", "no error from the server", session.errors[0]))
        if not subscription.waiting:
            raise _StepFailedError(Difference("", "a response", _describe_closed_or_silent(session)))
        self._check_message(step.expect, subscription.waiting.popleft()[1])
        if subscription.waiting:
            raise _StepFailedError(
                Difference("", "one response", f"a second one: {summarize_message(subscription.waiting[0][1])}")
            )

    def _expect_messages(self, step: Expect) -> None:
        subscriptions = self._get_subscriptions(step.sub)
        wanted = len(step.messages)
        within = (
            parse_duration(step.within)
            if self.timeout == TIMEOUT
            else min(parse_duration(step.within), 2 * self.timeout)
        )
        self._wait_until(lambda: sum(len(each.waiting) for each in subscriptions) >= wanted, within)
        taken = _pop_earliest_messages(subscriptions, wanted)
        if step.order == "any" and len(taken) == wanted:
            self._expect_in_any_order(step.messages, taken)
            return
        for number, (pattern, message) in enumerate(zip(step.messages, taken, strict=False)):
            self._check_message(pattern, message, f"messages[{number}].")
        if len(taken) < wanted:
            got = ", ".join(summarize_message(message) for message in taken)
            raise _StepFailedError(Difference("", f"{wanted} messages", f"{len(taken)}: {got}" if got else "none"))

    def _expect_in_any_order(self, patterns: list[Message], taken: list[MsgReceived]) -> None:
        def fits(pattern: int, message: int) -> bool:
            return self._diff_message_against_pattern(patterns[pattern], taken[message], dict(self.scope)) is None

        def nearly_fits(pattern: int, message: int) -> bool:
            fields = diff_received_message(
                patterns[pattern], self._attach_subscription_name(taken[message]), dict(self.scope)
            )
            return fits(pattern, message) or (bool(fields) and all(each.imitation for each in fields))

        chosen = pair_patterns_to_values(len(patterns), len(taken), fits) or pair_patterns_to_values(
            len(patterns), len(taken), nearly_fits
        )
        if chosen is None:
            got = ", ".join(summarize_message(message) for message in taken)
            raise _StepFailedError(Difference("", f"{len(patterns)} messages in any order", got))
        for pattern, message in enumerate(chosen):
            self._check_message(patterns[pattern], taken[message])

    def _expect_silence(self, step: Silent) -> None:
        if step.wait is not None:
            self._sleep_while_receiving(parse_duration(step.wait))
        if step.sub is None:
            self._expect_silent_connection(step.on)
            return
        subscriptions = self._get_subscriptions(step.sub)
        for conn in dict.fromkeys(each.conn for each in subscriptions):
            self._flush_with_ping(conn)
        left = _pop_earliest_messages(subscriptions, 1)
        if left:
            raise _StepFailedError(Difference("", "no message", summarize_message(left[0])))

    def _expect_silent_connection(self, conn: str) -> None:
        session = self._get_session(conn)
        if not session.raw:
            self._flush_with_ping(conn)
            return
        self._send(conn, client.PING)
        self._wait_until(lambda: session.received.endswith(b"PONG\r\n") or session.closed, self.timeout)
        if session.received != b"PONG\r\n":
            raise _StepFailedError(Difference("", "only PONG", _describe_received(session, session.received)))
        session.received = b""

    # ------------------------------------------------------------------------------------------------- helpers

    def _check_message(self, pattern: Message, message: MsgReceived, location: str = "") -> None:
        difference = self._diff_message_against_pattern(pattern, message, self.scope, location)
        if difference is not None:
            described = difference._replace(actual=f"{difference.actual}, in {summarize_message(message)}")
            fields = diff_received_message(pattern, self._attach_subscription_name(message), self.scope)
            self._fail_unless_tolerated(_StepFailedError(described, pattern, message, fields))

    def _diff_message_against_pattern(
        self, pattern: Message, message: MsgReceived, scope: Scope, location: str = ""
    ) -> Difference | None:
        return first_pattern_mismatch(pattern, self._attach_subscription_name(message), scope, location)

    def _attach_subscription_name(self, message: MsgReceived) -> Received:
        return Received(message, self._subscription_name(message.sid))

    def _check_server_info_matches(self, pattern: object, info: object) -> None:
        difference = find_mismatch(pattern, info, self.scope)
        if difference is not None:
            self._fail_unless_tolerated(
                _StepFailedError(difference, fields=list(diff_value_against_pattern(pattern, info, "info", self.scope)))
            )

    def _get_session(self, conn: str) -> Session:
        session = self._sessions.get(conn)
        if session is None:
            raise _StepFailedError(Difference("", f"a connection named {conn}", "no such connection"))
        return session

    def _get_subscription(self, name: str) -> Subscription:
        subscription = self._subscriptions.get(name)
        if subscription is None:
            raise _StepFailedError(Difference("", f"a subscription named {name}", "no such subscription"))
        return subscription

    def _get_subscriptions(self, names: str | list[str]) -> list[Subscription]:
        return [self._get_subscription(name) for name in ([names] if isinstance(names, str) else names)]

    def _subscription_name(self, sid: bytes) -> str:
        return next((name for name, each in self._subscriptions.items() if each.sid == sid), "")

    def _substitute_and_encode(self, text: str) -> bytes:
        return encode_utf8_lossless(substitute_in_text(text, self.scope))

    def _build_payload(self, step: Send | Pub | Request) -> bytes:
        is_json = step.json is not ABSENT
        data = (
            _encode_compact_json(substitute_variables(step.json, self.scope))
            if is_json
            else self._bytes_from_text_or_base64(step.text, step.base64)
        )
        # Check the payload size again, because substituting variables can increase it.
        check_step_size(len(data) * step.repeat)
        return data * step.repeat

    def _bytes_from_text_or_base64(self, text: str | None, encoded: str | None) -> bytes:
        if encoded is not None:
            return base64.b64decode(encoded)
        return b"" if text is None else self._substitute_and_encode(text)

    def _build_header_block(self, step: Pub | Request) -> bytes:
        if step.header_block is not None:
            return self._substitute_and_encode(step.header_block)
        if not step.headers:
            return b""
        filled = {
            substitute_in_text(name, self.scope): substitute_variables(value, self.scope)
            for name, value in step.headers.items()
        }
        return encode_header_block({name: _to_string_list(value) for name, value in filled.items()})

    def _send(self, conn: str, data: bytes) -> None:
        self._get_session(conn)
        self._add_to_transcript(f"{conn} < ", data)
        self.link.send(conn, data)

    def _send_raw_with_credentials(self, conn: str, data: bytes) -> None:
        session = self._get_session(conn)
        credentials = self.link.credentials(conn) if self._logs_in else {}
        self._add_to_transcript(
            f"{conn} < ", add_credentials_to_connect(session.unfinished, data, dict.fromkeys(credentials, REDACTED))
        )
        self.link.send(conn, add_credentials_to_connect(session.unfinished, data, credentials))
        session.unfinished = (session.unfinished + data).rpartition(b"\n")[2][:_TRANSCRIPT_LINE]

    def _sleep_while_receiving(self, time: Nanos) -> None:
        self._wait_until(lambda: False, time)

    def _wait_until(self, done: Callable[[], bool], timeout: Nanos) -> None:
        """Process incoming data until ``done`` returns True or the timeout expires."""
        deadline = self.link.now() + timeout
        while not done():
            arrivals = self.link.arrivals(deadline)
            for conn, data in arrivals:
                self._receive_connection_data(conn, data)
            if not arrivals and self.link.now() >= deadline:
                return

    def _receive_connection_data(self, conn: str, data: bytes | None) -> None:
        session = self._sessions.get(conn)
        if session is None:
            return
        if data is None:
            session.closed = True
            self._add_to_transcript(f"{conn} > ", b"(closed)")
            return
        self._add_to_transcript(f"{conn} > ", data)
        session.size += len(data)
        most = _MOST if session.greeting else _LONGEST_INFO
        if session.size > most:
            self.link.close(conn)
            raise TargetError(f"The server sent more than {most >> 20} MiB of unexpected data.")
        answer = (session.process_server_data if session.greeting else session.read_initial_info)(data, self._order)
        if answer:
            self._send(conn, answer)

    def _add_to_transcript(self, prefix: str, data: bytes) -> None:
        # Redact secrets before truncating the text, because truncation could cut a secret in half and hide it from
        # redaction.
        text = self._secrets.redact(decode_utf8_lossless(data[: 4 * _TRANSCRIPT_LINE]))
        shown = text[:_TRANSCRIPT_LINE].encode("unicode_escape").decode()
        self.transcript.append(prefix + shown + ("..." if len(text) > _TRANSCRIPT_LINE else ""))


def _find_harmless_error_wording_diff(pattern: object, line: str) -> list[FieldDifference]:
    """Return the difference between two ``-ERR`` lines if no client acts on it, or else an empty list."""
    match pattern:
        case str() if classify_error_line(pattern, line):
            return [FieldDifference("line", pattern, line, Imitation.PROTOCOL_ERROR)]
        case {"$regex": str(regex)} if regex.startswith("-ERR ") and classify_error_line(regex, line):
            return [FieldDifference("line", regex, line, Imitation.PROTOCOL_ERROR)]
        case _:
            return []


def _pop_earliest_messages(subscriptions: list[Subscription], count: int) -> list[MsgReceived]:
    """Remove and return up to ``count`` messages from several subscriptions, in order of arrival."""
    taken: list[MsgReceived] = []
    while len(taken) < count:
        filled = [each.waiting for each in subscriptions if each.waiting]
        if not filled:
            break
        taken.append(_queue_with_oldest_message(filled).popleft()[1])
    return taken


def _queue_with_oldest_message(queues: list[deque[tuple[int, MsgReceived]]]) -> deque[tuple[int, MsgReceived]]:
    return min(queues, key=lambda queue: queue[0][0])


def _to_string_list(value: object) -> list[str]:
    return [str(each) for each in value] if isinstance(value, list) else [str(value)]


def _is_json(text: str) -> bool:
    try:
        return not is_nested_too_deeply(json.loads(text))
    except ValueError, RecursionError:
        return False


def _encode_compact_json(value: object) -> bytes:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode(errors="backslashreplace")


def _describe_closed_or_silent(session: Session) -> str:
    return CLOSED if session.closed else NOTHING_RECEIVED


def _describe_received(session: Session, data: bytes) -> str:
    return format_for_report(decode_utf8_lossless(data)) if data else _describe_closed_or_silent(session)


def _summarize_step(step: Step) -> str:
    """Return a short description of a step for a report."""
    words = [type(step).__name__.lower()]
    for name in ("subject", "sub", "server"):
        value: object = getattr(step, name, None)
        if value:
            words.append(", ".join(value) if isinstance(value, list) else str(value))
    return " ".join(words)
