"""Searches for a history that starts with an empty stream and makes a theorem false.

The search adds a random operation to a known history, and keeps the result if its state has a new shape. A history
that fails is played again from its start, and loses the operations that the failure does not need.
A client in a history responds only to deliveries that it has received.
"""

from collections.abc import Iterator
from dataclasses import replace
from itertools import combinations
from typing import Final, NamedTuple, final

from refjs.models.proofs import drawing, invariant
from refjs.models.proofs.inputs import PremiseError, RandomInputs
from refjs.models.proofs.operations import (
    Ack,
    CreateConsumer,
    DeleteConsumer,
    InProgress,
    Nak,
    Operation,
    Publish,
    Pull,
)
from refjs.models.proofs.scopes import Scope
from refjs.models.proofs.state import State
from refjs.models.proofs.steps import NO_EXCEPTION, Pair, collect_verdicts
from refjs.reference.config import SECOND, StreamConfig
from refjs.reference.consumer_validation import check_consumer

START: Final = 1000 * SECOND
"""The time at which a history starts."""
_STEPS: Final = 60_000
_STEPS_PER_STREAM: Final = 200
"""Each new stream has another random configuration."""
_PUBLISHES: Final = 3
"""More messages would make it unlikely that several operations concern the same one."""


class History(NamedTuple):
    """The configuration of a new stream, and the operations on it."""

    config: StreamConfig
    operations: tuple[Operation, ...]


@final
class _Walk:
    """A history in progress."""

    def __init__(self, scope: Scope, config: StreamConfig, now: int = START) -> None:
        self.scope, self.pair = scope, Pair(scope, config, now)
        self.operations: list[Operation] = []
        self.failed: set[str] = set()

    def fork(self) -> _Walk:
        """Return a copy that can continue on its own."""
        state = self.pair.state
        copy = _Walk(self.scope, state.config, state.now)
        copy.pair.load_state(state, 0)
        copy.pair.received, copy.operations = self.pair.received, self.operations.copy()
        return copy

    def is_possible(self, operation: Operation) -> bool:
        """Return whether a client of a real server could do this now."""
        state, received = self.pair.state, self.pair.received
        match operation:
            case CreateConsumer():
                start = operation.config.opt_start_time  # A vector can name only the time of a message.
                is_known = start is None or any(each.time == start for each in state.messages)
                is_new = state.find_consumer(operation.consumer) is None
                is_real = is_known and is_new and not check_consumer(operation.config, state.config.retention)
            case Ack():
                is_real = any(each[:3] == operation[:3] for each in received)
            case Nak() | InProgress():
                is_real = any(each[:2] == operation[:2] for each in received)
            case Pull() | DeleteConsumer():
                is_real = state.find_consumer(operation.consumer) is not None
            case _:
                is_real = True
        return is_real and all(invariant.describe_operation(self.scope, state, operation))

    def take_step(self, operation: Operation) -> None:
        """Apply an operation, and note the theorems that it makes false."""
        self.operations.append(operation)
        self.failed |= {each.theorem for each in collect_verdicts(self.pair.take_step(operation)) if not each.holds}

    def draw_operation(self, inputs: RandomInputs) -> Operation:
        """Return a random operation whose numbers refer to what the client has seen."""
        state, kinds = self.pair.state, self.scope.operations
        kind = inputs.choose([each for each in kinds if each is not Publish or state.last_seq < _PUBLISHES])
        operation = drawing.draw_operation(inputs, self.scope, state, kind)
        if isinstance(operation, Ack):
            return Ack(*inputs.choose(self.pair.received[-4:])[:3], operation.terminates)
        if isinstance(operation, CreateConsumer) and operation.config.opt_start_time is not None:
            config = replace(operation.config, opt_start_time=inputs.choose(state.messages).time)
            return CreateConsumer(operation.consumer, config)
        return operation


def search_history(scope: Scope, theorem: str, steps: int = _STEPS) -> History | None:
    """Return a short history of ``scope`` that makes ``theorem`` false, or None if ``steps`` steps find none."""
    inputs, walks, shapes = RandomInputs(0), dict[int, list[_Walk]](), set[object]()
    for number in range(steps):
        try:
            if number % _STEPS_PER_STREAM and walks:
                walk = inputs.choose(inputs.choose(list(walks.values()))).fork()  # Every length is equally likely.
            else:
                walk = _Walk(scope, drawing.draw_stream_config(inputs, scope))
            operation = walk.draw_operation(inputs)
        except PremiseError:
            continue
        if walk.is_possible(operation):
            walk.take_step(operation)
            history = History(walk.pair.state.config, tuple(walk.operations))
            if theorem in walk.failed and (confirmed := _retry(scope, theorem, history)):
                return _shrink(scope, theorem, confirmed)
            if NO_EXCEPTION not in walk.failed and (shape := _describe_shape(walk.pair.state)) not in shapes:
                shapes.add(shape)
                walks.setdefault(len(walk.operations), []).append(walk)
    return None


def _describe_shape(state: State) -> object:
    """Return what makes a state worth continuing from. Sizes, start positions and high counts are left out."""
    consumers = [
        (
            replace(each.config, deliver_policy="all", opt_start_seq=0, opt_start_time=None),
            (each.next_seq, each.initial, each.due, each.exhausted),
            each.delivered.consumer_seq > each.delivered.stream_seq,
            *((pending.seq, pending.deliveries > 1) for pending in each.pending),
        )
        for each in state.consumers
    ]
    instants = 0 if consumers else len({state.now, *(each.time for each in state.messages)})
    stored = [(each.seq, each.subject) for each in state.messages]
    return state.config, state.last_seq, len(state.ids), instants, *stored, *consumers


def _list_shorter(history: History) -> Iterator[History]:
    operations = history.operations
    for omitted in (each for count in (1, 2) for each in combinations(range(len(operations)), count)):
        yield history._replace(operations=tuple(each for at, each in enumerate(operations) if at not in omitted))


def _shrink(scope: Scope, theorem: str, history: History) -> History:
    while shorter := next(filter(None, (_retry(scope, theorem, each) for each in _list_shorter(history))), None):
        history = shorter
    return history


def _retry(scope: Scope, theorem: str, history: History) -> History | None:
    """Return the possible operations of ``history`` up to the one that makes ``theorem`` false, or None."""
    walk = _Walk(scope, history.config)
    for planned in history.operations:
        operation = planned
        if isinstance(planned, Ack) and not walk.is_possible(planned):  # An omission has renumbered the deliveries.
            same = [each for each in walk.pair.received if each[:2] == planned[:2]]
            operation = planned._replace(consumer_seq=same[-1].consumer_seq) if same else planned
        if NO_EXCEPTION not in walk.failed and walk.is_possible(operation):
            walk.take_step(operation)
        if theorem in walk.failed:
            return History(history.config, tuple(walk.operations))
    return None
