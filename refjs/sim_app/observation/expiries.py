"""Works out from an application's traffic when its keys expired. A server tells no client about that by default."""

from collections import defaultdict
from dataclasses import dataclass
from typing import Any, Final, final

from refjs.core.stream.expiry import parse_ttl
from refjs.core.types.message import Message
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import Nanos, Seq, Subject
from refjs.core.wire import headers
from refjs.explain_rules.phrases import printable
from refjs.sim_app.observation.readers import name_key_removal
from refjs.sim_app.observation.records import AppEvent

_EXPECTED: Final = b"Nats-Expected-Last-Subject-Sequence"


@final
@dataclass(slots=True)
class _Write:
    """A write of a key. ``seq`` is 0 until the application learns that the write was stored."""

    at: Nanos
    is_value: bool = False
    ttl: Nanos = 0
    expected: bytes | None = None
    seq: Seq = 0


@final
class Expiries:
    """The writes of each key, and the TTL of each bucket."""

    def __init__(self) -> None:
        self._writes = defaultdict[Subject, dict[object, _Write]](dict)
        self._ttls: dict[str, Nanos] = {}

    def record_request(self, now: Nanos, message: Message) -> None:
        """Record a request of the application."""
        if message.subject.startswith(b"$KV."):
            block = message.headers()
            is_value, ttl = not name_key_removal(message.subject, block), parse_ttl(headers.get(block, b"Nats-TTL"))
            self._writes[message.subject][message.reply] = _Write(now, is_value, ttl, headers.get(block, _EXPECTED))

    def record_response(self, now: Nanos, request: Message, response: dict[str, Any]) -> None:
        """Record the JSON response to a request, or an empty object for any other response."""
        writes = self._writes.get(request.subject, {})
        match response:
            case {"config": {"name": str(stream), "max_age": int(ttl)}}:
                self._ttls[stream] = ttl
            case {"stream": str(stream), "seq": int(seq)} if seq and request.reply in writes:
                write = writes[request.reply]
                write.seq, write.ttl = seq, write.ttl or self._ttls.get(stream, 0)
            case {"success": True} if request.subject.startswith((b"$JS.API.STREAM.DELETE.", b"$JS.API.STREAM.PURGE.")):
                prefix = b"$KV.%b." % request.subject.rpartition(b".KV_")[2]
                for subject in [each for each in self._writes if each.startswith(prefix)]:
                    self._writes[subject][request.reply] = _Write(now, seq=-1)
            case _:
                writes.pop(request.reply, None)

    def record_delivery(self, stream: str, subject: Subject, seq: Seq) -> None:
        """Record a delivered revision. It shows that the last write was stored, even if its response is lost."""
        latest = reversed(self._writes.get(subject, {}).values())
        write = next(latest, None)
        if write is not None and not write.seq and seq > next((each.seq for each in latest if each.seq), 0):
            write.seq, write.ttl = seq, write.ttl or self._ttls.get(stream, 0)

    def list_events(self, ended_at: Nanos) -> tuple[AppEvent, ...]:
        """Return an event for each value whose TTL has ended before the next write. The TTL counts from the request."""
        events = []
        for subject, writes in self._writes.items():
            following, unanswered_at = _Write(ended_at), ended_at
            for write in reversed(writes.values()):
                if not write.seq:
                    unanswered_at = write.at
                    continue
                at = write.at + write.ttl
                if write.is_value and write.ttl > 0 and at <= following.at and following.expected != b"%d" % write.seq:
                    text = f"{printable(subject)} expires (message {write.seq}, TTL {format_duration(write.ttl)})"
                    doubt = ", unless an unanswered write was stored" if unanswered_at < at else ""
                    events.append(AppEvent(at, "the key", text + doubt, is_unusual=True))
                following, unanswered_at = write, ended_at
        return tuple(sorted(events, key=lambda each: each.at))
