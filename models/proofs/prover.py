"""Divides the proof into obligations, and checks one obligation on all its paths."""

from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final, NamedTuple

from refjs.models.proofs import steps
from refjs.models.proofs.inputs import Inputs, PremiseError, RecordedInputs, Recording
from refjs.models.proofs.lemmas import LEMMAS, Lemma
from refjs.models.proofs.operations import Operation
from refjs.models.proofs.paths import walk_paths
from refjs.models.proofs.scopes import SCOPES, Scope
from refjs.models.proofs.stand_ins import STAND_INS, Replacement, replace_code
from refjs.models.proofs.steps import Verdict
from refjs.models.proofs.terms import UnsupportedError

_PATHS_PER_SAMPLE: Final = 100
"""One in so many paths is repeated with plain integers and without stand-ins."""


class Obligation(NamedTuple):
    """One operation in one scope, the start of a scope, or a lemma."""

    name: str
    judge: Callable[[Inputs], Iterator[Verdict]]
    stand_ins: tuple[Replacement, ...] = STAND_INS
    scope: Scope | None = None
    kind: type[Operation] | None = None


class Counterexample(NamedTuple):
    """Inputs for which a theorem is false. ``is_confirmed`` means that it is false without the stand-ins too."""

    obligation: str
    theorem: str
    line: int
    recording: Recording
    is_confirmed: bool


class Result(NamedTuple):
    """What the paths of one obligation have shown."""

    obligation: str
    paths: int
    claims: Counter[tuple[str, int]]
    """How often the claim on each line of each theorem was made."""
    counterexamples: list[Counterexample]
    """The first counterexample to each theorem."""
    obstacle: str
    """Why a path could not be followed to its end, or an empty string."""


def list_obligations(size: int) -> dict[str, Obligation]:
    """Return the obligations for at most ``size`` live messages, by name."""
    found = [
        Obligation(f"lemma: {e.list_claims.__name__}", partial(_judge_lemma, e, size), e.stand_ins) for e in LEMMAS
    ]
    for scope in SCOPES:
        found.append(Obligation(f"{scope.name}: start", partial(steps.judge_any_start, scope=scope), scope=scope))
        for kind in scope.operations:
            judge = partial(steps.judge_any_step, scope=scope, size=size, kind=kind)
            found.append(Obligation(f"{scope.name}: {kind.__name__}", judge, scope=scope, kind=kind))
    return {each.name: each for each in found}


def _judge_lemma(lemma: Lemma, size: int, inputs: Inputs) -> Iterator[Verdict]:
    return steps.judge_claims(lemma.list_claims.__name__, lemma.list_claims(inputs, size))


def replay(obligation: Obligation, recording: Recording) -> list[Verdict]:
    """Return the verdicts for plain inputs. No stand-in may be in use."""
    return steps.collect_verdicts(obligation.judge(RecordedInputs(recording)))


def check_obligation(obligation: Obligation, stops_at: Callable[[str], bool] = lambda _theorem: False) -> Result:
    """Follow every path, or stop after a counterexample to a theorem whose name satisfies ``stops_at``."""
    paths, claims, obstacle = 0, Counter[tuple[str, int]](), ""
    failures: dict[str, tuple[int, Recording]] = {}
    samples: list[tuple[Recording, list[Verdict]]] = []
    with replace_code(obligation.stand_ins):
        for path in walk_paths():
            try:
                verdicts = steps.collect_verdicts(obligation.judge(path))
            except PremiseError:
                continue
            except UnsupportedError as error:
                obstacle = str(error)
                break
            paths += 1
            if paths % _PATHS_PER_SAMPLE == 0:
                samples.append((path.record(), verdicts))
            claims.update(each[:2] for each in verdicts)
            for theorem, line, holds in verdicts:
                if not holds and theorem not in failures:
                    failures[theorem] = line, path.record()
            if any(map(stops_at, failures)):
                break
    if any(replay(obligation, inputs) != verdicts for inputs, verdicts in samples):
        obstacle = "plain integers take another path than the unknowns, so a stand-in is wrong"
    counterexamples = [
        Counterexample(
            obligation.name, name, line, inputs, Verdict(name, line, holds=False) in replay(obligation, inputs)
        )
        for name, (line, inputs) in failures.items()
    ]
    return Result(obligation.name, paths, claims, counterexamples, obstacle)
