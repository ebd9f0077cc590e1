"""The work of one worker process: it checks an obligation or an injected bug, and explains each counterexample."""

import time
from typing import Final, NamedTuple

from refjs.models.injection import inject_changes
from refjs.models.proofs import operations, steps
from refjs.models.proofs.bugs import BUGS
from refjs.models.proofs.histories import History, search_history
from refjs.models.proofs.inputs import RecordedInputs
from refjs.models.proofs.prover import Counterexample, Obligation, Result, check_obligation, list_obligations
from refjs.models.proofs.vectors import Json, build_vector
from refjs.reference.config import ConsumerConfig, StreamConfig

_RULES: Final[dict[type[operations.Operation] | None, str]] = {
    operations.Publish: "STR-PUB-002",
    operations.Delete: "STR-MDEL-003",
    operations.Purge: "STR-PRG-002",
    operations.Wait: "CON-ACK-010",
    operations.CreateConsumer: "CON-POS-001",
    operations.DeleteConsumer: "STR-RET-006",
    operations.Pull: "CON-DLV-003",
    operations.Ack: "CON-ACK-002",
    operations.Nak: "CON-ACK-005",
    operations.InProgress: "CON-ACK-007",
}
"""The rule under which a vector is filed, by the operation that has failed."""


class Finding(NamedTuple):
    """A counterexample in words, and a history that breaks the same theorem, if the search has found one."""

    theorem: str
    is_confirmed: bool
    counterexample: list[str]
    history: list[str]
    vector: Json | None


class Outcome(NamedTuple):
    """The result of an obligation, with its time and its findings."""

    result: Result
    seconds: float
    findings: list[Finding]


def prove_obligation(name: str, size: int) -> Outcome:
    """Check one obligation up to its first counterexample, and search for a history."""
    began, obligation = time.process_time(), list_obligations(size)[name]
    result = check_obligation(obligation, lambda _theorem: True)
    findings = [
        _build_finding(obligation, size, each, _search(obligation, each), _RULES.get(obligation.kind, ""))
        for each in result.counterexamples[:1]
    ]
    return Outcome(result, time.process_time() - began, findings)


def refute_bug(number: int, *, searches: bool) -> Outcome:
    """Inject one of ``BUGS``, and find a counterexample to its theorem. A vector has the answers without the bug."""
    began, bug = time.process_time(), BUGS[number]
    obligation = list_obligations(bug.messages)[bug.obligation]
    with inject_changes(bug.changes):
        result = check_obligation(obligation, bug.theorem.name.__eq__)
        expected = [each for each in result.counterexamples if each.theorem == bug.theorem.name]
        found = [(each, _search(obligation, each) if searches else None) for each in expected]
    findings = [_build_finding(obligation, bug.messages, each, history, bug.rule) for each, history in found]
    return Outcome(result, time.process_time() - began, findings)


def _search(obligation: Obligation, counterexample: Counterexample) -> History | None:
    return search_history(obligation.scope, counterexample.theorem) if obligation.scope and obligation.kind else None


def _build_finding(
    obligation: Obligation, size: int, found: Counterexample, history: History | None, rule: str
) -> Finding:
    lines = [f"{name} = {value}" for name, value in found.recording.numbers.items()]
    if obligation.scope and obligation.kind:
        state, operation = steps.draw_step(RecordedInputs(found.recording), obligation.scope, size, obligation.kind)
        lines = [_format_value(each) for each in (state._replace(consumers=()), *state.consumers, operation)]
    if history is None:
        return Finding(found.theorem, found.is_confirmed, lines, [], None)
    vector = build_vector(history, rule, found.theorem.replace("_", " ").capitalize())
    told = [_format_value(each) for each in (history.config, *history.operations)]
    return Finding(found.theorem, found.is_confirmed, lines, told, vector)


def _format_value(value: object) -> str:
    """Return the representation of a value, without empty fields and without the settings that have their defaults."""
    if isinstance(value, StreamConfig | ConsumerConfig):
        fields = {name: each for name, each in vars(value).items() if each != getattr(type(value), name)}
    elif isinstance(value, tuple) and hasattr(value, "_asdict"):
        fields = {name: each for name, each in value._asdict().items() if each not in ("", (), None)}
    else:
        return f"[{', '.join(map(_format_value, value))}]" if isinstance(value, tuple) else repr(value)
    return f"{type(value).__name__}({', '.join(f'{name}={_format_value(each)}' for name, each in fields.items())})"
