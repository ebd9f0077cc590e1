"""A linearizability checker for small histories, based on the Wing and Gong algorithm as improved by Lowe.

The linearizability search cross-checks the faster checkers, so it does not take the order of operations from sequence
numbers. The search looks for any order in which each operation takes effect between its invocation and its completion.
Running the operations one at a time in the chosen order must produce the recorded responses. Each combination of
completed operations and state is explored only once. Operations on different keys are searched separately, because a
history is linearizable if the history of each key is linearizable.

The search time can grow exponentially with the number of concurrent operations. Full simulation runs are too large to
search, so their checkers derive the order of operations from publish acknowledgements.
"""

from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final, final

from refjs.core.types.units import Nanos, Seq
from sim.world.world import NEVER

ABSENT: Final[Seq] = 0
"""The sequence number that represents a key or stream with no message."""


@final
@dataclass(frozen=True, slots=True)
class Operation[S: Hashable]:
    """An operation that takes effect within ``[invoked, completed]``.

    ``step`` takes a state and returns every successor state that is consistent with the operation's response. An
    operation whose completion time is ``NEVER`` may have taken effect at any time after its invocation, or not at all.
    """

    name: str
    invoked: Nanos
    completed: Nanos
    step: Callable[[S], Iterable[S]]


def linearization[S: Hashable](operations: Sequence[Operation[S]], state: S) -> list[str] | None:
    """Return the operation names in an order that explains all responses, or None if no such order exists."""
    everything = (1 << len(operations)) - 1
    needed = sum(1 << at for at, operation in enumerate(operations) if operation.completed < NEVER)
    tried: set[tuple[int, S]] = set()
    path: list[str] = []

    def search(done: int, reached: S) -> bool:
        if not needed & ~done:
            return True
        if (done, reached) in tried:
            return False
        tried.add((done, reached))
        left = [at for at in range(len(operations)) if everything & ~done & 1 << at]
        first_end = min(operations[at].completed for at in left)
        for at in left:
            if operations[at].invoked <= first_end:
                path.append(operations[at].name)
                if any(search(done | 1 << at, after) for after in operations[at].step(reached)):
                    return True
                path.pop()
        return False

    return path if search(0, state) else None


type Register = tuple[Seq, str]
"""The state of a key in a key-value bucket: its latest revision and its value."""


def write(
    name: str, value: str, span: tuple[Nanos, Nanos], seq: Seq, expects: Seq | None = None
) -> Operation[Register]:
    """Return a put that was acknowledged as revision ``seq``, optionally conditional on revision ``expects``."""

    def step(state: Register) -> list[Register]:
        fits = seq > state[0] and expects in {None, state[0]}
        return [(seq, value)] if fits else []

    return Operation(name, *span, step)


def read(name: str, span: tuple[Nanos, Nanos], found: Register) -> Operation[Register]:
    """Return a get operation whose result is a revision and a value, or ``(ABSENT, "")`` for a missing key."""
    return Operation(name, *span, lambda state: [state] if state == found else [])


Log = tuple[tuple[Seq, str], ...]
"""The state of a stream: its messages as (sequence, value) pairs."""


def append(name: str, value: str, span: tuple[Nanos, Nanos], seq: Seq) -> Operation[Log]:
    """Return a publish operation that was acknowledged with sequence ``seq``."""
    return Operation(name, *span, lambda log: [(*log, (seq, value))] if not log or log[-1][0] < seq else [])


def fetch(name: str, span: tuple[Nanos, Nanos], seq: Seq, value: str) -> Operation[Log]:
    """Return a read of sequence ``seq`` that found ``value``. An empty ``value`` means that no message was found."""
    return Operation(name, *span, lambda log: [log] if dict(log).get(seq, "") == value else [])
