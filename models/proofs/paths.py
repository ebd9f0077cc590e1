"""Runs a function on every path that its unknown inputs allow, with Z3 deciding which paths exist.

The function is run from its start for each path. A run repeats the decisions of the previous one up to the last
decision that has another outcome, and takes that outcome.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cache
from typing import Final, final

import z3

from refjs.models.proofs.inputs import Inputs, Number, PremiseError, Recording
from refjs.models.proofs.terms import (
    ATOMS,
    DERIVED,
    Current,
    Deferred,
    Factors,
    Term,
    UnsupportedError,
    disguise,
    find_literal,
    make_unknown,
)

_DECISIONS_MAX: Final = 2000
"""The number of decisions after which a path is taken for an endless loop."""
_FAST_SETTINGS: Final = {"arith.solver": 2, "arith.propagation_mode": 0, "relevancy": 0, "ctrl_c": False}
"""These settings of Z3 suit many tiny problems."""
_CHECKS_PER_RESET: Final = 100
"""Z3 keeps the atoms of earlier checks, which slow down the later ones."""


@cache
def _convert_sum(factors: Factors) -> z3.ArithRef:
    return z3.Sum([factor * _convert_unknown(name) for name, factor in factors])


def _convert_unknown(name: str) -> z3.ArithRef:
    if name not in DERIVED:
        return z3.Int(name)
    operator, *operands = DERIVED[name]
    left, right = (_convert_sum(e.factors) + e.constant if isinstance(e, Term) else z3.IntVal(e) for e in operands)
    return left / right if operator == "//" else z3.If(left >= right, left, right)


@final
class Solver:
    """Says whether literals can be true together. It remembers each contradiction, because most of them recur."""

    def __init__(self) -> None:
        self._solver = z3.SimpleSolver()
        self._solver.set(**_FAST_SETTINGS)
        self._solver.push()
        self._checks = 0
        self._formulas: dict[int, z3.BoolRef] = {}
        self._literals: dict[int, int] = {}
        self._contradictions: dict[int, list[frozenset[int]]] = {}
        """For a literal, sets of other literals that exclude it."""

    def _find_formula(self, literal: int) -> z3.BoolRef:
        if (formula := self._formulas.get(literal)) is None:
            atom = ATOMS[literal // 2]
            total = _convert_sum(atom.factors)
            formula = total == atom.bound if atom.is_equation else total <= atom.bound
            formula = self._formulas[literal] = z3.Not(formula) if literal % 2 else formula
            self._literals[formula.ast.value] = literal
        return formula

    def is_known_to_exclude(self, facts: set[int], literal: int) -> bool:
        """Return whether an earlier answer shows that ``facts`` exclude ``literal``."""
        return any(map(facts.issuperset, self._contradictions.get(literal, ())))

    def allows(self, facts: set[int], *literals: int) -> bool:
        """Return whether some integers satisfy ``facts`` and ``literals``."""
        self._checks += 1
        if self._checks % _CHECKS_PER_RESET == 0:
            self._solver.pop()
            self._solver.push()
        # ``Solver.check`` would spend most of its time on converting the arguments.
        formulas = [self._find_formula(each).ast for each in (*facts, *literals)]
        context, solver = self._solver.ctx.ref(), self._solver.solver
        result = z3.Z3_solver_check_assumptions(context, solver, len(formulas), (z3.Ast * len(formulas))(*formulas))
        if result == z3.Z3_L_UNDEF:
            raise UnsupportedError(f"Z3 gave no answer: {self._solver.reason_unknown()}")
        if result == z3.Z3_L_FALSE:
            core = frozenset(self._literals[each.ast.value] for each in self._solver.unsat_core())
            for literal in core:
                self._contradictions.setdefault(literal, []).append(core - {literal})
        return bool(result == z3.Z3_L_TRUE)

    def find_values(self, facts: set[int], names: Iterable[str]) -> dict[str, int]:
        """Return values of the unknowns that satisfy ``facts``."""
        self.allows(facts)
        model = self._solver.model()
        return {name: model.eval(z3.Int(name), model_completion=True).as_long() for name in names}


@cache
def _share_solver() -> Solver:
    return Solver()


@final
@dataclass(slots=True)
class _Decision:
    """Which of ``last + 1`` outcomes a run takes. ``is_forced`` means that earlier decisions imply the outcome."""

    taken: int
    last: int
    is_forced: bool = False


@final
class Path(Inputs):
    """The inputs of one run, whose numbers are unknowns."""

    def __init__(self, decisions: list[_Decision]) -> None:
        self._solver = _share_solver()
        self._decisions = decisions
        self._position = 0
        self._facts: set[int] = set()
        self._is_unchecked = False
        self._truths: dict[int, bool] = {}
        self._choices: list[int] = []
        self._names: list[str] = []
        Current.decide = Current.answer = self._decide
        Current.peek = self._peek

    def _take(self, find: Callable[[], _Decision]) -> _Decision:
        if self._position == len(self._decisions):
            if self._position > _DECISIONS_MAX:
                raise UnsupportedError("a loop does not end")
            self._decisions.append(find())
        self._position += 1
        return self._decisions[self._position - 1]

    def _add_fact(self, literal: int) -> None:
        self._facts.add(literal)
        self._truths[literal], self._truths[literal ^ 1] = True, False

    def _decide(self, literal: int) -> bool:
        if (truth := self._truths.get(literal)) is not None:
            return truth
        self._check_premises()
        decision = self._take(lambda: self._find_outcomes(literal))
        true = literal ^ decision.taken
        self._truths[true], self._truths[true ^ 1] = True, False
        if not decision.is_forced:
            self._facts.add(true)
        return not decision.taken

    def _peek(self, literal: int) -> bool | None:
        if (truth := self._truths.get(literal)) is not None:
            return truth
        self._check_premises()
        decision = self._take(lambda: replace(found := self._find_outcomes(literal), last=found.taken))
        return not decision.taken if decision.is_forced else None

    def _find_outcomes(self, literal: int) -> _Decision:
        solver, facts = self._solver, self._facts
        for taken in (0, 1):
            if solver.is_known_to_exclude(facts, literal ^ taken ^ 1):
                return _Decision(taken, taken, is_forced=True)
        for taken in (0, 1):
            if not solver.allows(facts, literal ^ taken ^ 1):
                return _Decision(taken, taken, is_forced=True)
        return _Decision(0, 1)

    def _check_premises(self) -> None:
        """End the path if its latest premises contradict it, because anything would follow from them."""
        if self._is_unchecked:
            self._is_unchecked = False
            if not self._take(self._find_consistency).taken:
                raise PremiseError

    def _find_consistency(self) -> _Decision:
        outcome = int(self._solver.allows(self._facts))
        return _Decision(outcome, outcome)

    def choose[T](self, options: Sequence[T]) -> T:
        if not options:
            raise PremiseError
        self._choices.append(self._take(lambda: _Decision(0, len(options) - 1)).taken)
        return options[self._choices[-1]]

    def draw_number(self, name: str, kind: Number) -> int:
        assert name not in self._names, f"{name} was drawn twice"
        self._names.append(name)
        number = disguise(make_unknown(name))
        self._assume_unchecked(kind.list_premises(number), is_definition=True)
        return number

    def assume(self, premises: Iterable[bool]) -> None:
        self._assume_unchecked(premises, is_definition=False)
        self._check_premises()

    def _assume_unchecked(self, premises: Iterable[object], *, is_definition: bool) -> None:
        Current.answer = Deferred
        try:
            for premise in premises:
                truth = self._truths.get(premise.literal) if isinstance(premise, Deferred) else premise
                if isinstance(premise, Deferred) and truth is None:
                    self._add_fact(premise.literal)
                    self._is_unchecked |= not is_definition
                elif not truth:
                    raise PremiseError
        finally:
            Current.answer = self._decide

    def record(self) -> Recording:
        """Return plain inputs that take this path. They avoid 0 and 1, with which different code can act alike."""
        facts = set(self._facts)
        for name in self._names:
            if self._solver.allows(facts, literal := find_literal(make_unknown(name) - 1, ">")):
                facts.add(literal)
        return Recording(tuple(self._choices), self._solver.find_values(facts, self._names))


def walk_paths() -> Iterator[Path]:
    """Yield the inputs for each path. The caller must run the same function on each, before it asks for the next."""
    decisions: list[_Decision] = []
    while True:
        yield Path(decisions)
        while decisions and decisions[-1].taken == decisions[-1].last:
            decisions.pop()
        if not decisions:
            return
        decisions[-1].taken += 1
