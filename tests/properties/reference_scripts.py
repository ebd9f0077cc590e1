"""Random client sessions that run on ``refjs.reference`` and on a server, and compare the two after every step."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from random import Random
from typing import Any, Final, TypeVar

from refjs.reference import MILLISECOND, SECOND, ApiError, ConsumerConfig, JetStream, PullRequest, StreamConfig
from refjs.reference.config import check_stream
from tests.support.wire_jetstream import Link, WireJetStream

T = TypeVar("T")

NAMES: Final = ("c1", "c2")
SUBJECTS: Final = ("a", "a", "b.x", "b.y", "b.x.z")
FILTERS: Final = ((), (), (), ("a",), ("b.>",), ("b.*",), ("*.x",), ("a", "b.y"), (">",), ("c",))
FOCUSES: Final = ("", "", "", "", "full stream", "shared interest", "replay")
"""Situations that purely random steps seldom reach. A session with a focus starts in that situation."""
TICK: Final = 250 * MILLISECOND
"""Publishes and expiries happen at multiples of this, so the server's 250 ms of timer slack has no effect."""


class Session:
    """One seeded session. ``seen`` counts the kinds of outcome, so that a test can check what was reached."""

    def __init__(self, seed: int, link: Link) -> None:
        self.random = Random(seed)
        self.seen: Counter[str] = Counter()
        config = self.stream_config(StreamConfig())
        while check_stream(config):
            config = self.stream_config(StreamConfig())
        config = replace(
            config, retention=self.pick("limits", "interest", "workqueue"), first_seq=self.pick(0, 0, 0, 5)
        )
        config = replace(config, storage=self.pick("file", "memory"))
        self.focus = FOCUSES[seed % len(FOCUSES)]
        if self.focus == "full stream":
            limits = self.pick(2, 3), self.pick(-1, 100, 120), self.pick(1, 1, 2)
            config = replace(config, max_msgs=limits[0], max_bytes=limits[1], max_msgs_per_subject=limits[2])
            config = replace(config, discard="new", retention="limits")
        elif self.focus:
            config = StreamConfig(retention="interest" if self.focus == "shared interest" else "limits")
        self.server = WireJetStream(link, config)
        self.model = JetStream(config, now=link.now())
        self.pulls: list[tuple[PullRequest, PullRequest]] = []
        self.script = [f"js = JetStream({_short(config)}, now={link.now()})"]

    def pick(self, *choices: T) -> T:
        return self.random.choice(choices)

    def rarely(self, usual: T, *others: T, odds: int = 4) -> T:
        return self.pick(*others) if self.random.randrange(odds) == 0 else usual

    def run(self, steps: int) -> None:
        """Take random steps. A failure shows the script that leads to the difference."""
        actions = [self.publish, self.add_consumer, self.pull, self.answer, self.advance, self.remove, self.update]
        actions.append(self.drain)
        try:
            self.start()
            for action in self.random.choices(actions, weights=[7, 3, 5, 5, 4, 1.5, 0.7, 2], k=steps):
                action()
                self.compare()
        except AssertionError as error:
            error.add_note("\n".join(self.script))
            raise

    def start(self) -> None:
        """Create consumers and messages, in the way that the session's focus requires."""
        if self.focus == "shared interest":
            for name in NAMES:
                self.call("add_consumer", name, ConsumerConfig(ack_policy="explicit", max_deliver=self.pick(2, 2, 3)))
        elif not self.focus and self.pick(0, 1):
            self.add_consumer()
        for _ in range(8 if self.focus == "full stream" else 4):
            self.publish()
            self.call("advance", self.pick(0, TICK, SECOND))
        if self.focus == "shared interest":
            self.drain()
        elif self.focus == "replay":
            self.call("add_consumer", "c1", ConsumerConfig(ack_policy="explicit", replay_policy="original"))
            self.call("pull", "c1", self.pick(1, 3), expires=0, no_wait=self.pick(0, 1) == 1)
            while self.model.queues["c1"].requests and self.model.queues["c1"].consumer.replaying:
                self.call("advance", TICK)
                self.compare()
        else:
            self.add_consumer()
        self.compare()

    def call(self, method: str, *args: object, **kwargs: object) -> None:
        """Call a method on both sides, and compare the replies."""
        self.script.append(f"js.{method}({', '.join([*map(_short, args), *(f'{k}={v}' for k, v in kwargs.items())])})")
        expected, actual = (getattr(side, method)(*args, **kwargs) for side in (self.model, self.server))
        if isinstance(expected, PullRequest):
            self.pulls.append((expected, actual))
            return
        assert actual == expected, f"the server replied {actual}, the reference {expected}"
        if isinstance(expected, ApiError):
            self.seen[str(expected.err_code)] += 1
        self.seen["duplicate"] += getattr(expected, "duplicate", False)

    def compare(self) -> None:
        """Compare everything that a client can observe."""
        expected, actual = self.observe(self.model, 0), self.observe(self.server, 1)
        differences = {key: (actual[key], value) for key, value in expected.items() if actual[key] != value}
        assert not differences, f"(server, reference): {differences}"
        self.seen.update(request.status for request, _ in self.pulls)
        for consumer in self.model.consumers():
            self.seen["exhausted"] += bool(consumer.exhausted)
            self.seen["paced"] += consumer.replay_wait_until > self.model.now
            self.seen["full"] += consumer.is_full()
            self.seen["redelivered"] += consumer.num_redelivered() > 0

    def observe(self, side: JetStream | WireJetStream, index: int) -> dict[str, Any]:
        found: dict[str, Any] = {"stored": side.stored(), "state": side.stream_state()}
        found |= {name: side.consumer_info(name) for name in self.model.queues}
        return found | {f"pull {n}": (pair[index].messages, pair[index].status) for n, pair in enumerate(self.pulls)}

    # -- steps --------------------------------------------------------------------------------------------------

    def stream_config(self, old: StreamConfig) -> StreamConfig:
        discard_new = self.random.random() < 0.3
        return replace(
            old,
            max_msgs=self.rarely(-1, 2, 3, 5),
            max_bytes=self.rarely(-1, 40, 100, 200),
            max_age=self.rarely(0, SECOND, 3 * SECOND),
            max_msgs_per_subject=self.rarely(-1, 1, 2, odds=3),
            max_msg_size=self.rarely(-1, 10, 40, odds=8),
            discard="new" if discard_new else "old",
            discard_new_per_subject=self.random.random() < (0.4 if discard_new else 0.02),
            duplicate_window=self.rarely(0, SECOND, 2 * SECOND, odds=2),
            allow_rollup_hdrs=self.random.random() < 0.7,
            allow_msg_ttl=old.allow_msg_ttl or self.random.random() < 0.5,
            deny_delete=self.random.random() < 0.05,
            deny_purge=self.random.random() < 0.1,
        )

    def update(self) -> None:
        old = self.model.stream.config
        retention = self.rarely(old.retention, "limits", "interest", odds=2)
        self.call(
            "update_stream", replace(self.stream_config(old), retention=retention, sealed=self.random.random() < 0.1)
        )

    def publish(self) -> None:
        stream, subject = self.model.stream, self.pick(*SUBJECTS)
        choices = {
            "Nats-Msg-Id": (3, ["1", "2"]),
            "Nats-Expected-Stream": (25, ["S", "T"]),
            "Nats-Expected-Last-Sequence": (12, [str(stream.last_seq), "0", "x"]),
            "Nats-Expected-Last-Subject-Sequence": (12, [str(stream.last_seq_on(subject)), "0"]),
            "Nats-Expected-Last-Subject-Sequence-Subject": (30, ["a", "b.*"]),
            "Nats-Expected-Last-Msg-Id": (20, ["1", "2"]),
            "Nats-Rollup": (10, ["sub", "sub", "all", "Sub", "foo"]),
            "Nats-TTL": (15, ["never", "soon", "1", "2.5s", "500ms"]),
        }
        headers = {
            name: value for name, (odds, values) in choices.items() if (value := self.rarely("", *values, odds=odds))
        }
        self.call("publish", subject, b"x" * self.pick(0, 1, 11), headers)

    def add_consumer(self) -> None:
        name, is_queue = self.pick(*NAMES), self.model.stream.config.retention == "workqueue"
        starts = ("last", "new", "by_start_sequence", "by_start_time", "last_per_subject")
        policy: Any = self.rarely("all", *starts, odds=8 if is_queue else 2)
        config = ConsumerConfig(
            deliver_policy=policy,
            opt_start_seq=self.random.randint(1, 6) if policy == "by_start_sequence" else self.rarely(0, 1, odds=40),
            opt_start_time=self.model.now + self.random.randint(-8, 1) * TICK if policy == "by_start_time" else None,
            ack_policy=self.rarely("explicit", "all", "none", odds=8 if is_queue else 2),
            replay_policy=self.rarely("instant", "original", odds=3),
            max_waiting=self.rarely(512, 2),
        )
        if name in self.model.queues and self.random.random() < 0.9:
            config = self.model.queues[name].consumer.config
        filters = self.rarely(self.pick(*FILTERS), ("b.>", "b.x"), odds=30)
        config = replace(
            config,
            filter_subject=filters[0] if len(filters) == 1 else "",
            filter_subjects=filters if len(filters) > 1 else (),
            ack_wait=self.pick(0, 2 * TICK, SECOND, SECOND),
            backoff=self.rarely((), (TICK, SECOND), (2 * TICK, SECOND, 2 * SECOND)),
            max_deliver=self.pick(-1, -1, 1, 2, 2, 3),
            max_ack_pending=self.pick(0, 0, -1, 1, 2, 3),
            max_batch=self.rarely(0, 2, odds=8),
        )
        self.call("add_consumer", name, config)

    def pull(self) -> None:
        name = self.rarely(self.pick(*self.model.queues or NAMES), *NAMES, odds=20)
        expires, no_wait = self.pick(0, 0, 2 * TICK, 2 * SECOND), self.random.random() < 0.5
        self.call("pull", name, self.pick(0, 1, 1, 2, 3, 5), expires=expires, no_wait=no_wait)

    def answer(self) -> None:
        deliveries = [delivery for request, _ in self.pulls for delivery in request.messages]
        if not deliveries:
            self.publish()
            return
        delivery = self.rarely(self.pick(*deliveries[-3:]), *deliveries)
        method = self.pick("ack", "ack", "ack", "term", "nak", "nak", "in_progress")
        self.call(method, delivery, *([self.pick(0, 0, TICK, SECOND)] if method == "nak" else []))

    def drain(self) -> None:
        """Let each consumer either ack or nak all that it receives, so that retention and max_deliver interact."""
        for name in list(self.model.queues):
            method = self.pick("ack", "nak")
            for _ in range(3):
                self.call("pull", name, 2, expires=0, no_wait=True)
                for delivery in list(self.pulls[-1][0].messages):
                    self.call(method, delivery)

    def advance(self) -> None:
        self.call("advance", self.rarely(self.pick(TICK, 2 * TICK, SECOND, 2 * SECOND), 30 * SECOND, odds=12))

    def remove(self) -> None:
        stream = self.model.stream
        seq = self.random.randint(max(stream.first_seq - 1, 0), stream.last_seq + 2)
        match self.pick("message", "message", "purge", "purge", "consumer"):
            case "message":
                self.call("delete_message", seq)
            case "purge":
                subject = self.pick("", "", ">", "a", "b.>", "b.*")
                self.call("purge", subject, self.rarely(0, seq, odds=3), self.rarely(0, 1, 2, odds=3))
            case _:
                self.call("delete_consumer", self.pick(*NAMES))


def _short(value: object) -> str:
    """Return ``repr(value)``, but leave out the fields of a configuration that have their default."""
    if not isinstance(value, StreamConfig | ConsumerConfig):
        return repr(value)
    default = vars(type(value)())
    return f"{type(value).__name__}({', '.join(f'{k}={v!r}' for k, v in vars(value).items() if v != default[k])})"
