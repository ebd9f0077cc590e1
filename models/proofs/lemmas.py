"""The lemmas, which show that three stand-ins behave like the real code that they replace in the theorems."""

from collections.abc import Callable
from itertools import permutations
from typing import Final, NamedTuple

from refjs.core.consumer.pending import PendingSet
from refjs.core.stream import store
from refjs.core.stream.search import first_seq_since_time
from refjs.core.types.config import StorageKind
from refjs.core.types.message import StoredMessage
from refjs.models.proofs import stand_ins
from refjs.models.proofs.drawing import ANY
from refjs.models.proofs.inputs import Inputs
from refjs.models.proofs.invariant import ascend, never_descend
from refjs.models.proofs.stand_ins import PlainPendingSet, Replacement
from refjs.models.proofs.theorem import Claims

SEARCHED_SPAN_MAX: Final = 16
"""The paths of a binary search grow with its range, so the lemma about it is bounded."""
_LAST_DEADLINE: Final = 2**63 - 1
"""The core lowers a later deadline to this time, which is in the year 2262."""


class Lemma(NamedTuple):
    """A statement about any inputs with a given number of messages, and the stand-ins that it needs itself."""

    list_claims: Callable[[Inputs, int], Claims]
    stand_ins: tuple[Replacement, ...] = ()


def _draw_store(inputs: Inputs, size: int) -> store.MessageStore:
    count, last_seq = inputs.choose(range(size + 1)), inputs.draw_number("last_seq", ANY)
    seqs = [inputs.draw_number(f"seq {at}", ANY) for at in range(count)]
    times = [inputs.draw_number(f"time {at}", ANY) for at in range(count)]
    inputs.assume(ascend(0, *seqs, last_seq + 1))
    inputs.assume(never_descend(*times))
    messages = store.MessageStore(StorageKind.MEMORY)
    for seq, time in zip(seqs, times, strict=True):
        messages.add(StoredMessage(seq, time, b"a", 0, b""))
    if seqs or last_seq or inputs.choose((False, True)):  # Otherwise the store is new.
        messages.first_seq, messages.last_seq = seqs[0] if seqs else last_seq + 1, last_seq
    return messages


def the_store_finds_the_next_message(inputs: Inputs, size: int) -> Claims:
    """The store finds the first message at or after any sequence, across gaps of any length."""
    messages, seq = _draw_store(inputs, size), inputs.draw_number("seq", ANY)
    yield messages.first_at_or_after(seq) is stand_ins.find_first_at_or_after(messages, seq)


def the_store_finds_the_first_message_since_a_time(inputs: Inputs, size: int) -> Claims:
    """The binary search finds the first message at or after any time, in a stream that spans up to 16 sequences."""
    messages, time = _draw_store(inputs, size), inputs.draw_number("time", ANY)
    inputs.assume(ascend(messages.last_seq - messages.first_seq, SEARCHED_SPAN_MAX))
    yield first_seq_since_time(messages, time) == stand_ins.find_first_seq_since(messages, time)


def _draw_pending_sets(inputs: Inputs, size: int) -> tuple[PendingSet, PlainPendingSet]:
    """Return any ``PendingSet`` that satisfies its ``check_invariants``, and the plain set with the same content."""
    seqs = [inputs.draw_number(f"seq {at}", ANY) for at in range(inputs.choose(range(size + 1)))]
    deadlines = [inputs.draw_number(f"deadline {at}", ANY) for at in range(len(seqs))]
    places = [inputs.choose(("line", "heap", "queue")) for _ in seqs]
    line, heap, queue = ([at for at, each in enumerate(places) if each == name] for name in ("line", "heap", "queue"))
    inputs.assume(ascend(0, *seqs))
    inputs.assume(each <= _LAST_DEADLINE for each in deadlines)
    inputs.assume(never_descend(*(deadlines[at] for at in line)))
    real, plain = PendingSet(), PlainPendingSet()
    for at, seq in enumerate(seqs):
        real.add(seq, at + 1, 0)
        plain.add(seq, at + 1, deadlines[at])
    order = inputs.choose(list(permutations(heap)))
    inputs.assume(deadlines[order[(child - 1) // 2]] <= deadlines[order[child]] for child in range(1, len(order)))
    for at in order:
        real.extend(seqs[at], 0)
    for at in inputs.choose(list(permutations(queue))):
        real.queue(seqs[at])
        plain.queue(seqs[at])
    real._heap.deadlines[:] = [deadlines[at] for at in order]
    for (_, record), deadline in zip(real.items(), deadlines, strict=True):
        record.deadline = deadline
    return real, plain


def _change_pending_set(pending: PendingSet | PlainPendingSet, change: str, seq: int, time: int) -> object:
    if change == "expired":
        found = pending.expired(time)
        for each in found:
            pending.queue(each)
        return found
    if change == "remove":
        return (removed := pending.remove(seq)) and removed.consumer_seq
    if change == "add" and all(other < seq for other in pending.seqs()):
        pending.add(seq, 0, time)
    elif change == "queue" and seq in pending:
        pending.queue(seq)
    elif change in ("extend", "restart") and seq in pending:
        (pending.extend if change == "extend" else pending.restart)(seq, time)
    return None


def _read_pending_set(pending: PendingSet | PlainPendingSet, seq: int) -> object:
    pending.check_invariants()
    records = [(key, each.seq, each.consumer_seq, each.deadline) for key, each in pending.items()]
    found = [each and each.seq for each in (pending.first(), pending.get(seq))]
    sizes = len(pending), seq in pending, pending.lowest_stream_seq(), list(pending.seqs())
    return records, found, sizes, list(pending.iter_redelivery_queue())


def the_pending_set_is_a_map_and_a_queue(inputs: Inputs, size: int) -> Claims:
    """The pending set acts as a plain map and a queue, and its timer is set for the earliest running deadline."""
    real, plain = _draw_pending_sets(inputs, size)
    change = inputs.choose(("add", "extend", "restart", "queue", "remove", "expired"))
    seq, time = inputs.draw_number("seq", ANY) + 1, inputs.draw_number("time", ANY)
    inputs.assume(never_descend(time, _LAST_DEADLINE))
    yield _change_pending_set(real, change, seq, time) == _change_pending_set(plain, change, seq, time)
    probe = 0 if change == "expired" else seq
    yield _read_pending_set(real, probe) == _read_pending_set(plain, probe)
    due = list(plain.iter_redelivery_queue())
    yield real.next_deadline() == min((each.deadline for key, each in plain.items() if key not in due), default=None)


LEMMAS: Final = (
    Lemma(the_store_finds_the_next_message, ((store, "range", stand_ins.count_up),)),
    Lemma(the_store_finds_the_first_message_since_a_time, (stand_ins.FIRST_AT_OR_AFTER,)),
    Lemma(the_pending_set_is_a_map_and_a_queue),
)
