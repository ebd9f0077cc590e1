"""States that are large in one or two directions.

Every state has the stream ``S`` with the consumers ``EACH`` and ``ALL``, which are named after their ack policies. Its
first message is on ``s.first.x``, and its last one is on ``s.last.x``.
"""

import json
import random
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Final

from refjs.core.engine.turn import TurnLimits
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from tests.growth.servers import Servers
from tests.growth.settings import SETTINGS

ACK_WAIT: Final = 20 * SECOND
DUPLICATE_WINDOW: Final = 15 * SECOND
BODY_SIZE: Final = 16 << 10
GROUP: Final = "/S-"
"""The part of a Raft group's name that identifies the stream. The names of other groups have random letters."""
_PER_READ: Final = 20
FILTERED: Final = 3
"""The number of consumers in the direction ``filters``."""
FILTER_SHARE: Final = 10
"""Each of them has one filter for this many keys."""


@dataclass(frozen=True)
class Setup:
    """The directions in which a state is large, the kind of its stream, and the name of the server's settings."""

    directions: tuple[str, ...]
    replicas: int = 1
    storage: str = "file"
    retention: str = "limits"
    settings: str = "defaults"

    def __str__(self) -> str:
        return f"{' and '.join(self.directions)} | R{self.replicas} {self.storage} {self.retention} | {self.settings}"


class State:
    """Running servers with a client. ``size`` is the number of things in each direction of the ``setup``."""

    def __init__(self, setup: Setup, size: int, limits: TurnLimits, sizes: Sizes, compact_entries: int) -> None:
        self.setup, self.size = setup, size
        settings = SETTINGS[setup.settings](size)
        self.net = Servers(setup.replicas, limits, sizes, compact_entries, settings)
        if setup.replicas > 1:
            self.net.elect()
            self.net.run(2 * SECOND)
        self.client = self.net.connect("n1")
        if settings.watched:
            self.net.connect("n1").sub(settings.watched)
        self.config = {
            "name": "S", "subjects": ["s.>"], "storage": setup.storage, "retention": setup.retention,
            "num_replicas": setup.replicas, "duplicate_window": DUPLICATE_WINDOW, "allow_direct": True,
            "allow_rollup_hdrs": True, "allow_atomic": True, "allow_batched": True,
            "allow_msg_ttl": "ttls" in setup.directions, "max_consumers": 1_000_000, **settings.stream,
        }  # fmt: skip
        if "keys" in setup.directions:
            self.config["max_msgs_per_subject"] = 1
        self.require("STREAM.CREATE.S", self.config)
        if setup.replicas > 1:
            self.net.crown("n1", GROUP)
        self.client.sub("inbox")
        for name, policy in (("EACH", "explicit"), ("ALL", "all")):
            self.add_consumer(name, ack_policy=policy)
        self.publish([("s.first.x", b"", b"first")])
        for direction in setup.directions:
            DIRECTIONS[direction](self)
        self.publish([("s.last.x", b"", b"last")])
        self.net.run(10 * MILLISECOND)

    def api(self, endpoint: str, body: object = None) -> Any:  # noqa: ANN401 - JSON
        """Send an API request. Followers that were cut off return right after it, so it meets the uncommitted tail."""
        inbox = self.client.ask(f"$JS.API.{endpoint}", b"" if body is None else json.dumps(body).encode())
        return json.loads(self.await_answer(inbox).payload)

    def await_answer(self, inbox: bytes) -> wire.MsgReceived:
        """Let time pass until the request of ``inbox`` has its response."""
        self.run_until(lambda: self.client.answer(inbox) is not None)
        answer = self.client.answer(inbox)
        assert answer is not None
        return answer

    def run_until(self, is_done: Callable[[], bool]) -> None:
        """Let time pass until ``is_done``, which must happen."""
        self.net.heal()
        assert self.net.run_until(is_done, 30 * SECOND), "the operation has not finished"

    def require(self, endpoint: str, body: object = None) -> Any:  # noqa: ANN401 - JSON
        """Send an API request that must succeed."""
        answer = self.api(endpoint, body)
        assert "error" not in answer, (endpoint, answer)
        return answer

    def add_consumer(self, name: str, **config: object) -> Any:  # noqa: ANN401 - JSON
        """Create or update a durable consumer of ``S``."""
        config = {"durable_name": name, "ack_policy": "explicit", "ack_wait": ACK_WAIT, "max_ack_pending": -1} | config
        return self.require(f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": config})

    def publish(self, messages: Iterable[tuple[str, bytes, bytes]]) -> None:
        """Publish subjects, header blocks and payloads, a few per read. Time passes between the reads."""
        frames = [
            wire.hpub(subject.encode(), block, payload) if block else wire.pub(subject.encode(), payload)
            for subject, block, payload in messages
        ]
        per_read = 1 if len(frames[0]) > BODY_SIZE else _PER_READ
        for start in range(0, len(frames), per_read):
            self.client.send(b"".join(frames[start : start + per_read]))
            self.net.run(MILLISECOND // 4 if self.net.cut else 2 * MILLISECOND)

    def pull(self, consumer: str, count: int, **request: object) -> list[wire.MsgReceived]:
        """Fetch ``count`` messages with one request."""
        self.client.messages = []
        self.client.pub(
            f"$JS.API.CONSUMER.MSG.NEXT.S.{consumer}", json.dumps({"batch": count} | request).encode(), "inbox"
        )
        self.run_until(lambda: len(self.client.messages) >= count)
        return self.client.messages

    @property
    def host(self) -> Any:  # noqa: ANN401 - a stream host
        """The stream on the server that leads it at first."""
        return next(iter(self.net.nodes["n1"].broker.jetstream.streams.values())).hosts["S"]

    @property
    def count(self) -> int:
        """The number of stored messages."""
        return len(self.host.replica.stream.store)


def header(name: str, value: object) -> bytes:
    """Return a header block with one header."""
    return headers.build(b"", [(name.encode(), str(value).encode())])


def _add_messages(state: State) -> None:
    state.publish((f"s.many.{number % 2}", b"", b"m") for number in range(state.size))


def _add_bytes(state: State) -> None:
    state.publish(("s.many.0", b"", bytes(BODY_SIZE)) for _ in range(state.size // 10))


def _add_subjects(state: State) -> None:
    """Add subjects that differ in their last token, and subjects that differ in a middle token."""
    subjects = [f"s.many.{number}" if number % 2 else f"s.{number}.y" for number in range(state.size)]
    state.publish((subject, b"", b"m") for subject in [*subjects, *subjects[::4]])


def list_keys(state: State, seed: int) -> list[str]:
    """Return the subjects of the direction ``keys`` in a random order, in which neighbours lie far apart."""
    return random.Random(seed).sample([f"s.key.{number}" for number in range(state.size)], state.size)


def _add_keys(state: State) -> None:
    """Fill a bucket, which keeps one message for each subject."""
    state.publish((subject, b"", b"m") for subject in list_keys(state, 0))


def _add_filters(state: State) -> None:
    """Give a few consumers many filters each, which name keys."""
    keys, count = list_keys(state, 1), state.size // FILTER_SHARE
    for number in range(FILTERED):
        state.add_consumer(f"F{number}", filter_subjects=keys[number * count : (number + 1) * count])


def _add_readers(state: State) -> None:
    """Add consumers that all want every message."""
    for number in range(state.size // 15):
        state.add_consumer(f"R{number}", **({"filter_subject": "s.>"} if number % 2 else {}))


def _add_subscriptions(state: State) -> None:
    """Connect clients whose subscriptions match no message of the stream."""
    for number in range(state.size // 10):
        client = state.net.connect("n1")
        for subject in (f"other.{number}", f"other.{number}.*", f"*.other.{number}"):
            client.sub(subject)


def _add_ids(state: State) -> None:
    state.publish(("s.many.0", header("Nats-Msg-Id", number), b"m") for number in range(state.size))


def _add_ttls(state: State) -> None:
    state.publish(("s.many.0", header("Nats-TTL", "10s"), b"m") for _ in range(state.size))


def _add_consumers(state: State) -> None:
    for number in range(state.size // 5):
        state.add_consumer(f"C{number}", filter_subject=f"s.many.{number}")


def _add_pending(state: State) -> None:
    """Leave every message unacknowledged. Time passes between the pulls, as it does on a real server."""
    _add_messages(state)
    for consumer in ("EACH", "ALL"):
        for _ in range(state.size // _PER_READ):
            state.pull(consumer, _PER_READ)
            state.net.run(MILLISECOND // 4)


def _add_streams(state: State) -> None:
    for number in range(state.size // 15):
        state.require(f"STREAM.CREATE.T{number}", state.config | {"name": f"T{number}", "subjects": [f"t.{number}"]})


def _add_uncommitted_tail(state: State) -> None:
    state.net.crown("n1")  # A request for a meta leader elsewhere would be lost.
    state.net.isolate("n1")
    state.publish(("s.many.0", b"", bytes(1024)) for _ in range(state.size))


DIRECTIONS: Final[dict[str, Callable[[State], None]]] = {
    "consumers": _add_consumers,
    "filters": _add_filters,
    "readers": _add_readers,
    "subscriptions": _add_subscriptions,
    "messages": _add_messages,
    "keys": _add_keys,
    "bytes": _add_bytes,
    "subjects": _add_subjects,
    "ids": _add_ids,
    "ttls": _add_ttls,
    "pending": _add_pending,
    "streams": _add_streams,
    "tail": _add_uncommitted_tail,
}
"""The directions, in the order in which a state is built."""
