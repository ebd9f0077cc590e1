"""Pull requests get as many messages and bytes as they asked for, and get none if their inbox has no interest."""

from dataclasses import dataclass, replace
from random import Random

import pytest

from refjs.core.consumer.consumer import Consumer, Start
from refjs.core.consumer.entries import Deliver, Nak, Requeue
from refjs.core.consumer.request_queue import UNBOUNDED, PriorityOptions, PullRequest
from refjs.core.jetstream.consumers.delivery import Changes, Decision
from refjs.core.jetstream.consumers.delivery_order import DeliveryOrder
from refjs.core.jetstream.consumers.pull_plan import Waiting, as_headers_only, plan
from refjs.core.stream.store import MessageStore
from refjs.core.types.config import AckPolicy, ConsumerConfig, PriorityPolicy, StorageKind
from refjs.core.types.message import StoredMessage
from refjs.core.types.records import PinnedClient
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND
from refjs.core.wire.headers import build, get, parse

PREFIX = 9


@dataclass
class Asked:
    """The client's view of a pull request."""

    reply: bytes
    batch: int
    bytes_left: int


def status(text: str, asked: Asked) -> tuple[bytes, bytes]:
    """Return the status message that ends a request that was not completely filled."""
    left = [(b"Nats-Pending-Messages", b"%d" % asked.batch), (b"Nats-Pending-Bytes", b"%d" % max(asked.bytes_left, 0))]
    return asked.reply, build(text.encode(), left)


def served(asked: list[Asked], sizes: list[int], deaf: set[bytes]) -> tuple[list[bytes], list[tuple[bytes, bytes]]]:
    """Return the round-robin targets of messages of ``sizes``, and the status messages for requests that end."""
    line, targets, said = [*asked], list[bytes](), list[tuple[bytes, bytes]]()
    for size in sizes:
        while line and (line[0].reply in deaf or 0 <= line[0].bytes_left < size):
            request = line.pop(0)
            if request.reply not in deaf:
                said.append(status("409 Message Size Exceeds MaxBytes", request))
        if not line:
            break
        request = line.pop(0)
        targets.append(request.reply)
        request.batch -= 1
        request.bytes_left -= size if request.bytes_left >= 0 else 0
        if request.batch and request.bytes_left:
            line.append(request)
        elif request.bytes_left > 0:
            said.append(status("409 Batch Completed", request))
    return targets, said


def waiting_for(consumer: Consumer, asked: list[Asked], deaf: set[bytes]) -> Waiting:
    """Return the requests in the form in which the consumer's leader holds them."""
    waiting = Waiting(consumer, lambda reply: reply not in deaf, Rng(0), ack_prefix_size=PREFIX)
    for each in asked:
        waiting.queue.add(
            PullRequest(
                each.reply,
                each.batch,
                expires=0,
                no_wait=False,
                bytes_left=UNBOUNDED if each.bytes_left < 0 else each.bytes_left,
                heartbeat=0,
                now=0,
            )
        )
    return waiting


@pytest.mark.req("CON-PUL-005", "CON-PUL-009", "CON-PUL-013", "CON-DLV-005")
@pytest.mark.parametrize("headers_only", [False, True])
@pytest.mark.parametrize("seed", range(25))
def test_pulls_are_served_in_turn_within_batch_and_max_bytes(seed: int, *, headers_only: bool) -> None:
    """Requests are served in turn up to their message and byte limits. The ack subject counts towards the bytes."""
    rng, store = Random(seed), MessageStore(StorageKind.MEMORY)
    config = ConsumerConfig(name="C", ack_policy=AckPolicy.EXPLICIT, max_ack_pending=-1, headers_only=headers_only)
    messages = [store.append(b"ab", 0, bytes(rng.choice([0, 5, 400])), ts=7) for _ in range(12)]
    consumer = Consumer("C", config, 0, Start(1, len(messages), []))
    sizes = []
    for seq, message in enumerate(messages, 1):
        body = as_headers_only(message)[1] if headers_only else message.body
        sizes.append(2 + PREFIX + len(b"1.%d.%d.7.%d" % (seq, seq, len(messages) - seq)) + len(body))
    exact = sizes[0]
    asked = [
        Asked(b"r%d" % number, rng.randint(1, 4), rng.choice([-1, exact, exact + 1, 60, 450, 2_000]))
        for number in range(rng.randint(1, 7))
    ]
    deaf = {each.reply for each in asked if rng.random() < 0.3}
    waiting = waiting_for(consumer, asked, deaf)
    decision = plan(DeliveryOrder(consumer, store, 9), waiting, Changes())
    assert (decision.targets, decision.after) == served(asked, sizes, deaf)
    assert [each.seq for each in decision.messages] == [*range(1, len(decision.targets) + 1)]


@pytest.mark.req("CON-PUL-009", "CON-DLV-001")
@pytest.mark.parametrize("before", [1, 8, 9])
def test_redelivery_size_counts_its_current_ack_subject(before: int) -> None:
    """A redelivery needs enough remaining bytes for its current ack subject, and is withheld if one byte is missing."""
    store = MessageStore(StorageKind.MEMORY)
    for _ in range(3):
        store.append(b"ab", 0, b"body", ts=7)
    consumer = Consumer(
        "C", ConsumerConfig(name="C", ack_policy=AckPolicy.EXPLICIT, ack_wait=SECOND), 0, Start(3, 1, [])
    )
    for _ in range(before):
        consumer.apply(Deliver([3], 1, 0))
        consumer.apply(Nak(3, 0, 1))
    size = len(b"ab") + PREFIX + len(b"%d.3.%d.7.0" % (before + 1, before + 1)) + len(b"body")
    for less, targets in ((1, []), (0, [b"a"])):
        waiting = waiting_for(consumer, [Asked(b"a", 1, size - less)], set())
        decision = plan(DeliveryOrder(consumer, store, 9), waiting, Changes())
        assert (decision.targets, len(decision.after)) == (targets, less)  # A completely filled request gets no status.


@pytest.mark.req("CON-DLV-007", "CON-POS-007")
@pytest.mark.parametrize("start", [Start(1, 4, []), Start(4, 4, [1, 2, 3])], ids=["all", "last per subject"])
def test_batch_stops_at_max_ack_pending(start: Start) -> None:
    """A batch ends at ``max_ack_pending``, even with the deliver policy ``last_per_subject``."""
    store = MessageStore(StorageKind.MEMORY)
    for subject in (b"a", b"b", b"c", b"d"):
        store.append(subject, 0, b"", 1)
    config = ConsumerConfig(name="C", ack_policy=AckPolicy.EXPLICIT, ack_wait=SECOND, max_ack_pending=2)
    consumer = Consumer("C", config, 0, start)
    for seqs in ([1, 2], []):
        decision = plan(
            DeliveryOrder(consumer, store, 9), waiting_for(consumer, [Asked(b"r", 9, -1)], set()), Changes()
        )
        assert [message.seq for message in decision.messages] == seqs
        consumer.apply(Deliver(seqs, 9, 0))


def test_headers_only_keeps_headers_and_adds_the_payload_size() -> None:
    """A message without its payload keeps its headers and reports the size of the payload."""
    block = build(b"", [(b"Kept", b"yes")])
    size, body = as_headers_only(StoredMessage(1, 0, b"a", len(block), block + b"12345"))
    assert size == len(body)
    assert [*parse(body)] == [(b"Kept", b"yes"), (b"Nats-Msg-Size", b"5")]
    assert get(as_headers_only(StoredMessage(1, 0, b"a", 0, b""))[1], b"Nats-Msg-Size") == b"0"


def impatient(batch: int) -> PullRequest:
    """Return a request that waits for the first message, and not for more."""
    return PullRequest(b"r", batch, expires=99, no_wait=True, bytes_left=UNBOUNDED, heartbeat=0, now=0)


@pytest.mark.req("CON-PUL-007")
def test_large_no_wait_batch_is_delivered_in_several_parts() -> None:
    """A ``no_wait`` request gets all available messages, however many planning rounds that takes."""
    store = MessageStore(StorageKind.MEMORY)
    for _ in range(1_200):
        store.append(b"a", 0, b"", 1)
    consumer = Consumer("C", ConsumerConfig(name="C", ack_policy=AckPolicy.NONE), 0, Start(1, 1_200, []))
    waiting, sizes, said = waiting_for(consumer, [], set()), list[int](), list[bytes]()
    waiting.queue.add(impatient(2_000))
    while len(waiting.queue):
        decision = plan(DeliveryOrder(consumer, store, 9), waiting, Changes())
        consumer.apply(Deliver([message.seq for message in decision.messages], 9, 0))
        sizes.append(len(decision.messages))
        said += [block for _, block in decision.after]
    assert (sum(sizes), len(sizes) > 1, said) == (1_200, True, [build(b"404 No Messages", [])])


@pytest.mark.req("CON-PUL-020")
def test_new_message_ends_a_partly_filled_no_wait_pull_while_paused() -> None:
    """A partly filled request keeps waiting while nothing happens. A new message for the consumer ends it with 404."""
    store = MessageStore(StorageKind.MEMORY)
    store.append(b"a", 0, b"", 1)
    config = ConsumerConfig(name="C", ack_policy=AckPolicy.EXPLICIT, ack_wait=SECOND, max_ack_pending=1)
    consumer = Consumer("C", config, 0, Start(1, 1, []))
    waiting, changes = waiting_for(consumer, [], set()), Changes()
    waiting.queue.add(impatient(2))
    assert len(plan(DeliveryOrder(consumer, store, 2), waiting, changes).messages) == 1
    consumer.apply(Deliver([1], 2, 0))
    consumer.config = replace(config, pause_until=SECOND)
    changes.clear_events(1)
    assert plan(DeliveryOrder(consumer, store, 3), waiting, changes).after == []
    store.append(b"a", 0, b"", 4)
    assert plan(DeliveryOrder(consumer, store, 4), waiting, changes).after == [(b"r", build(b"404 No Messages", []))]


@pytest.mark.req("CON-PUL-013")
@pytest.mark.parametrize(("most", "joined", "left"), [(3, True, 1), (3, False, 3), (4, True, 3)])
def test_pulls_without_interest_are_dropped_at_max_waiting(most: int, left: int, *, joined: bool) -> None:
    """Requests without interest are dropped when a new request arrives and the queue is full."""
    config = ConsumerConfig(name="C", ack_policy=AckPolicy.EXPLICIT, max_waiting=most)
    consumer = Consumer("C", config, 0, Start(1, 0, []))
    waiting = waiting_for(consumer, [Asked(reply, 1, -1) for reply in (b"a", b"b", b"c")], {b"b", b"c"})
    changes = Changes()
    changes.request_joined = joined
    plan(DeliveryOrder(consumer, MessageStore(StorageKind.MEMORY), 9), waiting, changes)
    assert len(waiting.queue) == left


@pytest.mark.req("CON-DLV-010")
def test_redelivery_too_large_for_any_pull_is_requeued_once() -> None:
    """The message is requeued as soon as no request can take it, and again only after something has changed."""
    store = MessageStore(StorageKind.MEMORY)
    for size in (900, 1):
        store.append(b"a", 0, bytes(size), 1)
    config = ConsumerConfig(name="C", ack_policy=AckPolicy.EXPLICIT, ack_wait=SECOND)
    consumer = Consumer("C", config, 0, Start(1, 2, []))
    consumer.apply(Deliver([1, 2], 1, 0))
    for seq in (1, 2):
        consumer.apply(Nak(seq, 0, 2))
    changes = Changes()
    for has_changed, put_back in ((True, 1), (False, 0)):
        changes.clear_events(2)
        changes.request_joined = has_changed
        waiting = waiting_for(consumer, [Asked(b"a", 5, 100)], set())
        decision = plan(DeliveryOrder(consumer, store, 3), waiting, changes)
        assert (decision.put_back, decision.dismissed, decision.messages) == (put_back, True, [])
    consumer.apply(Requeue(1, 3))
    decision = plan(DeliveryOrder(consumer, store, 3), waiting_for(consumer, [Asked(b"a", 5, 100)], set()), changes)
    assert [message.seq for message in decision.messages] == [2]


@pytest.mark.req("CON-DLV-010")
def test_oversized_redelivery_is_requeued_right_after_a_delivery() -> None:
    """A message that no remaining request can take is requeued right after a delivery, even without other changes."""
    store = MessageStore(StorageKind.MEMORY)
    for size in (1, 900):
        store.append(b"a", 0, bytes(size), 1)
    consumer = Consumer(
        "C", ConsumerConfig(name="C", ack_policy=AckPolicy.EXPLICIT, ack_wait=SECOND), 0, Start(1, 2, [])
    )
    consumer.apply(Deliver([1, 2], 1, 0))
    for seq in (1, 2):
        consumer.apply(Nak(seq, 0, 2))
    changes = Changes()
    changes.clear_events(2)
    decision = plan(DeliveryOrder(consumer, store, 3), waiting_for(consumer, [Asked(b"a", 5, 100)], set()), changes)
    assert ([message.seq for message in decision.messages], decision.put_back) == ([1], 2)


def asking(reply: bytes, *, pin: str = "", priority: int = 0, acks: int = 0) -> PullRequest:
    """Return a request of a priority group for two messages of any size."""
    wish = PriorityOptions("g", pin=pin, priority=priority, min_ack_pending=acks)
    return PullRequest(
        reply, 2, expires=0, no_wait=False, bytes_left=UNBOUNDED, heartbeat=0, now=0, priority_options=wish, ranked=True
    )


@pytest.mark.req("CON-PRI-003", "CON-PRI-004", "CON-PRI-007")
def test_pulls_are_served_by_the_current_priority_policy() -> None:
    """Messages carry the pin ID, a request with an old pin ID is rejected, and other policies pin no client."""
    store = MessageStore(StorageKind.MEMORY)
    for _ in range(9):
        store.append(b"a", 0, b"", 1)
    config = ConsumerConfig(name="C", ack_policy=AckPolicy.EXPLICIT, priority_groups=["g"], priority_timeout=SECOND)
    consumer = Consumer("C", config, 0, Start(1, 9, []))
    waiting = Waiting(consumer, lambda _: True, Rng(0))

    def look(policy: PriorityPolicy, *requests: PullRequest) -> Decision:
        consumer.config = replace(config, priority_policy=policy)
        waiting.apply_priority_policy()
        for request in requests:
            waiting.queue.add(request)
        decision = plan(DeliveryOrder(consumer, store, 9), waiting, Changes())
        consumer.apply(Deliver([message.seq for message in decision.messages], 9, 0))
        return decision

    pinned = PriorityPolicy.PINNED_CLIENT
    found = look(pinned, asking(b"former", pin="old"), asking(b"one"), asking(b"other"))
    name = waiting.pin.name
    sent_away = status("423 Nats-Wrong-Pin-Id", Asked(b"former", 2, 0))
    assert [each for each in found.before if isinstance(each, tuple)] == [sent_away]
    assert [each for each in found.before if isinstance(each, PinnedClient)] == [PinnedClient("g", name, 9)]
    assert (found.targets, found.pins, found.dismissed) == ([b"one", b"one"], [name, name], True)
    assert look(pinned).targets == []
    waiting.unpin_client()
    assert waiting.pin.name == ""
    found = look(pinned)
    assert (found.targets, found.pins) == ([b"other", b"other"], [waiting.pin.name] * 2)
    assert name != waiting.pin.name != ""
    waiting.unpin_client()
    found = look(PriorityPolicy.PRIORITIZED, asking(b"late", priority=3), asking(b"soon", priority=1))
    assert (found.targets, found.pins) == ([b"soon", b"soon", b"late", b"late"], [None] * 4)
    found = look(PriorityPolicy.NONE, asking(b"first", priority=3))
    assert (found.targets, found.pins, waiting.groups) == ([b"first"], [], None)


@pytest.mark.req("CON-PRI-002")
@pytest.mark.parametrize(("policy", "more"), [(AckPolicy.EXPLICIT, 2), (AckPolicy.NONE, 0)])
def test_overflow_min_ack_pending_counts_the_current_batch(policy: AckPolicy, more: int) -> None:
    """A request with ``min_ack_pending`` 2 gets the third message of a batch, and none if the ack policy is none."""
    store = MessageStore(StorageKind.MEMORY)
    for _ in range(4):
        store.append(b"a", 0, b"", 1)
    overflow = PriorityPolicy.OVERFLOW
    config = ConsumerConfig(name="C", ack_policy=policy, priority_groups=["g"], priority_policy=overflow)
    consumer = Consumer("C", config, 0, Start(1, 4, []))
    waiting = Waiting(consumer, lambda _: True, Rng(0))
    waiting.apply_priority_policy()
    for request in (asking(b"overflow", acks=2), asking(b"any")):
        waiting.queue.add(request)
    decision = plan(DeliveryOrder(consumer, store, 9), waiting, Changes())
    assert decision.targets == [*[b"any"] * 2, *[b"overflow"] * more]
