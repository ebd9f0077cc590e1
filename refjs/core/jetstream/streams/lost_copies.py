"""Fetches a damaged message of a mirror or a source from its origin again, if no other replica has it (STR-SRC-016).

The index still has the message's sequence, subject, time and size, so only its body is replaced. A wrong body would be
worse than a reported loss. The message is therefore given up unless its original is certain.
"""

from collections.abc import Callable
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.api_json.source_requests import decode_original
from refjs.core.engine.engine import Engine
from refjs.core.engine.timers import Timer
from refjs.core.jetstream.consumers.consumer_host import StreamGroup
from refjs.core.replica.outcomes import GroupOutcome
from refjs.core.replica.replica import Replica
from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.stream import compaction
from refjs.core.stream.copied import MIRROR
from refjs.core.stream.entries import MessageLost
from refjs.core.stream.origins import parse_source_header, with_source_header, without_origin_headers
from refjs.core.types.log_line import Level
from refjs.core.types.message import LostMessage, Message, StoredMessage
from refjs.core.types.units import SECOND, Nanos, Seq, Subject

_RETRY: Final[Nanos] = 2 * SECOND
_PATIENCE: Final[Nanos] = 30 * SECOND
"""How long the consumers wait at a damaged message for an origin that does not respond."""
_RUN_MAX: Final = 1024
"""The number of damaged messages that are read in each direction to find an intact neighbour."""


@final
class Origin:
    """The origin stream ``key``. The two functions are the methods of its ``SourceReader``."""

    def __init__(
        self, key: str, request_original: Callable[[Seq, Subject], None], subject_of_copy: Callable[[Subject], Subject]
    ) -> None:
        self.key = key
        self.request_original = request_original
        self.subject_of_copy = subject_of_copy


@final
class _Wanted:
    """A damaged message. ``seq`` and ``identity`` name its original, and ``seq`` is 0 if that is unknown."""

    __slots__ = ("identity", "reason", "seq")

    def __init__(self, seq: Seq, identity: bytes, reason: str) -> None:
        self.seq = seq
        self.identity = identity
        self.reason = reason


@final
class LostCopies:
    """The damaged messages of one stream, which are requested one at a time.

    ``on_finished`` is called after the last of them has been restored or given up.
    """

    def __init__(self, engine: Engine, account: Account, group: StreamGroup, on_finished: Callable[[], None]) -> None:
        self._engine = engine
        self._account = account
        self._group = group
        self._on_finished = on_finished
        self._origin: Origin | None = None
        self._wanted: dict[Seq, _Wanted] = {}
        self._inbox: Subscription | None = None
        self._timer = Timer(self._request_next)
        self._heard_at: Nanos = 0

    def add(self, loss: LostMessage, origin: Origin | None) -> None:
        """Restore or give up a damaged message. ``origin`` is None unless all messages come from one origin."""
        if loss.seq in self._wanted:
            return
        if not self._wanted:
            self._origin, self._heard_at = origin, self._engine.now
            self._engine.timers.set(self._timer, self._engine.now)
        self._wanted[loss.seq] = _Wanted(0, b"", str(loss))
        config = self._group.replica.stream.config
        if origin is not None and not (config.allow_msg_counter or config.subject_delete_marker_ttl):  # They rewrite.
            self._wanted.update(_find_originals(self._group.replica, origin.key, loss))

    def stop(self) -> None:
        """Forget the damaged messages. The next leader or the next read finds them again."""
        self._wanted = {}
        self._close_inbox()
        self._engine.timers.set(self._timer, None)

    def _close_inbox(self) -> None:
        if self._inbox is not None:
            self._account.unsubscribe(self._inbox)
            self._inbox = None

    def _request_next(self, now: Nanos) -> None:
        self._close_inbox()
        seq, wanted = next(iter(self._wanted.items()))
        if self._origin is None or not wanted.seq or now - self._heard_at >= _PATIENCE:
            self._give_up(seq)
            return
        self._inbox = Subscription(b"$JSC.R." + self._engine.rng.token(8), sink=self._receive_original)
        self._account.add_subscriptions([self._inbox])
        self._engine.timers.set(self._timer, now + _RETRY)
        self._origin.request_original(wanted.seq, self._inbox.subject)

    def _receive_original(self, response: Message) -> bool:
        original = decode_original(response.payload())
        if self._origin is None or original is None:  # The origin is unavailable, so the timer asks again.
            return True
        self._close_inbox()
        self._heard_at = self._engine.now
        seq, wanted = next(iter(self._wanted.items()))
        store = self._group.replica.stream.store
        damaged = store.get(seq)
        self._engine.timers.set(self._timer, None)
        body = None if damaged is None else self._rebuild_body(self._origin, damaged, original, wanted)
        if body is None or store.body_store is None:
            self._give_up(seq)
            return True
        store.body_store.mark_all_unused_as_stray()  # A later secure delete must find every remnant.
        compaction.replace_unreadable_body(store, seq, body)
        self._engine.log(Level.WARN, f"{self._label()}: message {seq} was damaged, and is restored from its origin")
        self._finish(seq)
        return True

    def _rebuild_body(
        self, origin: Origin, damaged: StoredMessage, original: StoredMessage, wanted: _Wanted
    ) -> bytes | None:
        """Return the body that the copy had, or None if ``original`` is not the message that was copied."""
        if origin.key == MIRROR:
            is_same = original.ts == damaged.ts
            header_size, body = without_origin_headers(original.header_size, original.body)
        else:  # A message that is younger than the copy has a reused sequence.
            is_same = original.ts <= damaged.ts and origin.subject_of_copy(original.subject) == damaged.subject
            subject = original.subject if self._engine.profile.source_reports_subject else b""
            header_size, body = with_source_header(
                origin.key, wanted.seq, subject, wanted.identity, original.header_size, original.body
            )
        is_same = is_same and (original.seq, header_size, len(body)) == (wanted.seq, damaged.header_size, damaged.size)
        return body if is_same else None

    def _give_up(self, seq: Seq) -> None:
        def finish(_: GroupOutcome) -> None:
            self._finish(seq)

        if seq in self._group.replica.stream.store:
            self._engine.log(Level.ERROR, f"{self._label()}: {self._wanted[seq].reason}")
        self._group.propose(MessageLost(seq, self._group.timestamp(), rules=self._engine.cluster_view.rules), finish)

    def _finish(self, seq: Seq) -> None:
        self._wanted.pop(seq, None)
        if self._wanted:
            self._engine.timers.set(self._timer, self._engine.now + 1)
        else:
            self._on_finished()

    def _label(self) -> str:
        return f"JetStream stream '{self._account.name} > {self._group.name}'"


def _find_originals(replica: Replica, key: str, loss: LostMessage) -> dict[Seq, _Wanted]:
    """Return the original of a damaged message and, in a source, those of the damaged messages next to it.

    A source has lost the headers that name them. They are certain if the intact copies on both sides are as far apart
    as their originals.
    """
    position = replica.positions.copied_position(key)
    if position is None:
        return {}
    if key == MIRROR:
        return {loss.seq: _Wanted(max(loss.seq - position.offset, 0), b"", str(loss))}
    run = {loss.seq: loss}
    try:
        before, after = _find_intact_neighbour(replica, run, -1), _find_intact_neighbour(replica, run, 1)
    except UnreadableMessage:
        return {}
    last = (key, position.seq - position.offset + 1, position.identity)
    high = last if max(run) == replica.stream.store.last_seq else after
    low = (key, 0, high[2]) if min(run) == 1 and high is not None else before
    if low is None or high is None or low != (key, high[1] - len(run) - 1, high[2]) or high[0] != key:
        return {seq: _Wanted(0, b"", str(each)) for seq, each in run.items()}
    shift = low[1] + 1 - min(run)
    return {seq: _Wanted(seq + shift, low[2], str(each)) for seq, each in run.items()}


def _find_intact_neighbour(replica: Replica, run: dict[Seq, LostMessage], step: int) -> tuple[str, Seq, bytes] | None:
    """Extend ``run`` by the adjacent damaged messages in one direction, and return the next one's source header."""
    seq = max(run) if step > 0 else min(run)
    for _ in range(_RUN_MAX):
        seq += step
        message = replica.stream.store.get(seq)
        if message is None:
            break
        loss = message.find_loss()
        if loss is None:
            return parse_source_header(message.headers())
        run[seq] = loss
    return None
