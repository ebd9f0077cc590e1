"""Applies operations to the core and the reference side by side, and judges each step."""

from collections.abc import Iterator
from typing import Final, NamedTuple, final

from refjs.models.proofs import drawing, invariant
from refjs.models.proofs.core_driver import CoreDriver
from refjs.models.proofs.inputs import Inputs, PremiseError
from refjs.models.proofs.operations import Operation, Step
from refjs.models.proofs.reference_driver import ReferenceDriver
from refjs.models.proofs.scopes import Scope
from refjs.models.proofs.state import State
from refjs.models.proofs.terms import UnsupportedError
from refjs.models.proofs.theorem import Claims
from refjs.models.proofs.theorems import THEOREMS
from refjs.reference.config import StreamConfig
from refjs.reference.consumer import Delivery

INVARIANT: Final = "the_invariant_holds"
AGREEMENT: Final = "the_core_agrees_with_the_reference"
NO_EXCEPTION: Final = "no_assertion_fails"


class Verdict(NamedTuple):
    """Whether the claim on one line of a theorem was true."""

    theorem: str
    line: int
    holds: bool


@final
class Pair:
    """The core and the reference in the same state."""

    def __init__(self, scope: Scope, config: StreamConfig, now: int) -> None:
        """Create an empty stream in both."""
        self._scope = scope
        self._core, self._reference = CoreDriver(config, now), ReferenceDriver(config, now)
        self.state = State(config, now, 0, 0, (), 0, None, (), ())
        self.received: list[Delivery] = []
        """The deliveries that the existing consumers have made."""

    def load_state(self, state: State, last_cleanup: int) -> None:
        """Give both empty streams this state."""
        self._core.load_state(state, last_cleanup)
        self._reference.load_state(state)
        self.state = state

    def take_step(self, operation: Operation) -> Iterator[Verdict]:
        """Apply an operation, and yield the verdict on each claim. The theorems see the core's step."""
        step = Step(self.state, operation, self._core.apply(operation), self._core.read_state())
        self.state = step.after
        self.received = [e for e in (*self.received, *step.reply.deliveries) if step.after.find_consumer(e.consumer)]
        for theorem in THEOREMS:
            yield from judge_claims(theorem.name, theorem.list_claims(step))
        expected = self._reference.apply(operation), self._reference.read_state()
        yield Verdict(AGREEMENT, 0, (step.reply._replace(activities=()), step.after) == expected)
        yield Verdict(INVARIANT, 0, all(invariant.describe_state(self._scope, step.after)))

    def judge_start(self) -> Iterator[Verdict]:
        """Yield the verdicts on the new streams, which are the base of the induction."""
        yield Verdict(AGREEMENT, 0, self._core.read_state() == self._reference.read_state() == self.state)
        yield Verdict(INVARIANT, 0, all(invariant.describe_state(self._scope, self.state)))


def judge_claims(name: str, claims: Claims) -> Iterator[Verdict]:
    """Yield the verdict on each claim, with the line that makes it."""
    for claim in claims:
        yield Verdict(name, claims.gi_frame.f_lineno, bool(claim))  # type: ignore[attr-defined]


def draw_step(inputs: Inputs, scope: Scope, size: int, kind: type[Operation]) -> tuple[State, Operation]:
    """Return any state with at most ``size`` messages, and any operation of this kind."""
    state = drawing.draw_state(inputs, scope, size, kind)
    operation = drawing.draw_operation(inputs, scope, state, kind)
    inputs.assume(invariant.describe_operation(scope, state, operation))
    return state, operation


def judge_any_step(inputs: Inputs, scope: Scope, size: int, kind: type[Operation]) -> Iterator[Verdict]:
    """Yield the verdicts on one operation of this kind, from any state that satisfies the invariant."""
    state, operation = draw_step(inputs, scope, size, kind)
    last_cleanup = inputs.draw_number("last cleanup", drawing.ANY) if scope.has_ids else 0
    inputs.assume(invariant.never_descend(last_cleanup, state.ids[0].time if state.ids else state.now))
    pair = Pair(scope, state.config, state.now)
    pair.load_state(state, last_cleanup)
    yield from pair.take_step(operation)


def judge_any_start(inputs: Inputs, scope: Scope) -> Iterator[Verdict]:
    """Yield the verdicts on any new stream."""
    now = inputs.draw_number("now", drawing.ANY) + 1
    return Pair(scope, drawing.draw_stream_config(inputs, scope), now).judge_start()


def collect_verdicts(verdicts: Iterator[Verdict]) -> list[Verdict]:
    """Run a step. An exception in the code under proof is a last, false verdict."""
    found: list[Verdict] = []
    try:
        for each in verdicts:
            found.append(each)  # noqa: PERF402 - the verdicts before an exception count
    except PremiseError, UnsupportedError:
        raise
    except Exception:  # noqa: BLE001 - any exception would stop a server
        return [*found, Verdict(NO_EXCEPTION, 0, holds=False)]
    return [*found, Verdict(NO_EXCEPTION, 0, holds=True)]
