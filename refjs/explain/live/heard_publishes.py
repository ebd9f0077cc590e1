"""Finds out why a stream stored fewer messages than a listener heard. The publish acks are not overheard."""

from contextlib import suppress
from typing import Final, final

from refjs.core.wire import headers
from refjs.core.wire.client import MsgReceived
from refjs.explain.live.live_facts import LiveFacts
from refjs.explain_rules import advice
from refjs.explain_rules.causes import Severity
from refjs.explain_rules.facts import StreamFacts, UnseenError
from refjs.explain_rules.phrases import backtick, describe_duration, printable
from refjs.explain_rules.record import Decision

_EXPECTATIONS: Final = (
    b"Nats-Expected-Last-Subject-Sequence",
    b"Nats-Expected-Last-Sequence",
    b"Nats-Expected-Last-Msg-Id",
)


@final
class HeardPublishes:
    """The publishes to one stream. No payload is kept."""

    def __init__(self, facts: LiveFacts, stream: StreamFacts) -> None:
        self._facts, self._stream = facts, stream
        self._count = 0
        self._suspects: dict[str, Decision] = {}
        self._ids: dict[bytes | None, int] = {}
        with suppress(UnseenError):
            self._ids = {headers.get(each.headers, b"Nats-Msg-Id"): each.at for each in stream.newest_messages}

    def record_publish(self, message: MsgReceived) -> None:
        """Count a publish, and remember it if the stream has a reason to drop it."""
        config, now = self._stream.config, self._facts.now()
        self._count += 1
        msg_id, found = headers.get(message.headers, b"Nats-Msg-Id"), None
        if msg_id and now - self._ids.get(msg_id, 0) < config.duplicate_window:
            said = (
                f"Not stored: the ID {backtick(msg_id)} makes a publish on {backtick(message.subject)} a "
                "duplicate. Stream "
                f"{backtick(config.name)} remembers each ID for {describe_duration(config.duplicate_window)}, whatever "
                "its subject, and even after the message is removed."
            )
            found = Decision("duplicate", said, "STR-DUP-001", "Use a new ID, or shorten the `duplicate_window`.")
        else:
            self._ids[msg_id] = now
            if (objection := self._find_drop_reason(message)) is not None:
                said = (
                    f"Not stored: stream {backtick(config.name)} rejected a message on {backtick(message.subject)}, "
                    f"because {objection[1]}."
                )
                found = Decision("rejected", said, *advice.advice_for_api_error(objection[0]), level=Severity.NOTE)
        if found is not None:
            found.subject, found.at = printable(message.subject), now
            self._suspects[found.cause] = found

    def _find_drop_reason(self, message: MsgReceived) -> tuple[int, str] | None:
        config, block = self._stream.config, message.headers
        if 0 < config.max_msg_size < len(message.body):
            return 10054, f"its {len(message.body):,} bytes exceed `max_msg_size` ({config.max_msg_size:,})"
        if headers.has_header(block, b"Nats-TTL") and not config.allow_msg_ttl:
            return 10166, "it has a `Nats-TTL` header, and the stream lacks `allow_msg_ttl`"
        if headers.has_header(block, b"Nats-Rollup") and not config.allow_rollup_hdrs:
            return 10111, "it has a `Nats-Rollup` header, and the stream lacks `allow_rollup_hdrs`"
        if (expected := headers.get(block, b"Nats-Expected-Stream")) and expected != config.name.encode():
            return 10060, f"it expects the stream {backtick(expected)}"
        for name in _EXPECTATIONS:
            if headers.has_header(block, name):
                return 10071, f"its {backtick(name)} header did not match"
        return None

    def record_inferred_events(self, later: LiveFacts) -> None:
        """Record the suspected publishes, if the stream's last sequence shows that some were not stored."""
        before, after = self._stream, later.stream(later.account, self._stream.config.name)
        if after is None or after.created != before.created:
            return
        stored = after.contents.last_seq - before.contents.last_seq
        if stored >= self._count:
            return
        said = f"Stream {backtick(before.config.name)} did not store every publish."
        unknown = Decision("not_stored", said, "STR-PUB-001", "Wait for each publish ack, and read its error.")
        for each in list(self._suspects.values()) or [unknown]:
            each.account, each.stream = before.account, before.config.name
            later.record.add(
                each.mark_as_inferred(
                    f"The stream stored only {stored:,} of the {self._count:,} publishes that were heard."
                )
            )
