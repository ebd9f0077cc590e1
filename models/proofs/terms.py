"""Unknown integers on which ordinary Python code can run.

A ``Term`` is a linear expression over named unknowns. Comparing two terms asks ``Current.decide`` for the answer, which
``paths`` arranges to be true in one run and false in another. Any other use of a term raises an exception.
"""

import re
from collections.abc import Callable
from itertools import count
from typing import Final, Literal, NamedTuple, final

type Factors = tuple[tuple[str, int], ...]
"""The name and the factor of each unknown in a sum, sorted by name."""

_INDEX_MAX: Final = 8
_FIRST_NUMERAL: Final = 10**30
"""A term is written as this number plus its serial number. No real sequence or time is that large."""


class UnsupportedError(Exception):
    """The code has used an unknown in a way that the prover cannot follow, so nothing is proved."""


class Atom(NamedTuple):
    """The statement that a sum equals ``bound``, or else that the sum is at most ``bound``."""

    factors: Factors
    is_equation: bool
    bound: int


ATOMS: Final[list[Atom]] = []
"""Every atom so far. The *literal* ``2 * n`` asserts atom ``n``, and the literal ``2 * n + 1`` denies it."""
DERIVED: Final[dict[str, tuple[Literal["//", "max"], Term | int, Term | int]]] = {}
"""The operator and the operands of each unknown that stands for a quotient or a maximum."""
_TERMS: Final[list[Term]] = []
_atom_numbers: Final[dict[Atom, int]] = {}
_terms_by_value: Final[dict[tuple[Factors, int], Term]] = {}
_serials: Final = count()


def _refuse(_literal: int) -> bool:
    raise UnsupportedError("an unknown was compared outside a proof")


@final
class Current:
    """The path that is being run."""

    decide: Callable[[int], bool] = _refuse
    """Returns whether a literal is true on this path."""
    answer: Callable[[int], object] = _refuse
    """Returns the result of a comparison: that of ``decide``, or a ``Deferred``."""
    peek: Callable[[int], bool | None] = _refuse
    """Returns the truth of a literal if the path implies it, and otherwise None. It never splits the path."""


@final
class Deferred:
    """A comparison that is decided only if something asks for its truth. A premise is assumed instead."""

    def __init__(self, literal: int) -> None:
        self.literal = literal

    def __bool__(self) -> bool:
        return Current.decide(self.literal)


@final
class Term:
    """A sum of multiples of unknowns, plus a constant. Equal expressions are the same object."""

    __slots__ = ("_literals", "_sums", "constant", "factors", "serial")

    def __init__(self, factors: Factors, constant: int) -> None:
        self.factors, self.constant, self.serial = factors, constant, next(_serials)
        self._sums: dict[tuple[int, int], Term | int] = {}
        self._literals: dict[tuple[str, int], int | bool] = {}
        _TERMS.append(self)

    def _combine(self, other: Term | int, sign: int) -> Term | int:
        if not isinstance(other, Term):
            return _intern_term(self.factors, self.constant + sign * other)
        if (known := self._sums.get((other.serial, sign))) is None:
            merged = dict(self.factors)
            for name, factor in other.factors:
                merged[name] = merged.get(name, 0) + sign * factor
            factors = tuple(sorted(each for each in merged.items() if each[1]))
            known = self._sums[other.serial, sign] = _intern_term(factors, self.constant + sign * other.constant)
        return known

    def _compare(self, relation: str, other: Term | int) -> object:
        key = (relation, _FIRST_NUMERAL + other.serial if isinstance(other, Term) else other)
        if (literal := self._literals.get(key)) is None:
            literal = self._literals[key] = find_literal(self._combine(other, -1), relation)
        return literal if literal is True or literal is False else Current.answer(literal)

    def __add__(self, other: Term | int) -> Term | int:
        return self._combine(other, 1)

    __radd__ = __add__

    def __sub__(self, other: Term | int) -> Term | int:
        return self._combine(other, -1)

    def __rsub__(self, other: int) -> Term | int:
        return -self + other

    def __neg__(self) -> Term | int:
        return self * -1

    def __mul__(self, other: Term | int) -> Term | int:
        if not isinstance(other, int):
            raise UnsupportedError("two unknowns were multiplied")
        return _intern_term(tuple((name, each * other) for name, each in self.factors if other), self.constant * other)

    def __floordiv__(self, divisor: Term | int) -> Term:
        if not isinstance(divisor, int) or divisor <= 0:
            raise UnsupportedError("an unknown was divided by something other than a positive number")
        return _make_derived("//", self, divisor)

    def __lt__(self, other: Term | int) -> object:
        return self._compare("<", other)

    def __le__(self, other: Term | int) -> object:
        return self._compare("<=", other)

    def __gt__(self, other: Term | int) -> object:
        return self._compare(">", other)

    def __ge__(self, other: Term | int) -> object:
        return self._compare(">=", other)

    def __eq__(self, other: object) -> object:  # type: ignore[override]  # It can be deferred.
        return self._compare("==", other) if isinstance(other, (Term, int)) else False

    def __ne__(self, other: object) -> object:  # type: ignore[override]
        return self._compare("!=", other) if isinstance(other, (Term, int)) else True

    def __hash__(self) -> int:
        return 0  # A dict or a set then compares its keys, one by one. The plain number 0 has this hash too.

    def __bool__(self) -> bool:
        return bool(self != 0)

    def __index__(self) -> int:
        for value in range(_INDEX_MAX + 1):
            if self == value:
                return value
        raise UnsupportedError(f"an unknown that is not between 0 and {_INDEX_MAX} was used as an index")

    def __repr__(self) -> str:
        return str(_FIRST_NUMERAL + self.serial)


def make_unknown(name: str) -> Term:
    """Return the unknown ``name``."""
    term = _intern_term(((name, 1),), 0)
    assert isinstance(term, Term)
    return term


def _make_derived(operator: Literal["//", "max"], left: Term | int, right: Term | int) -> Term:
    name = f"{operator}({left}, {right})"
    DERIVED[name] = operator, left, right
    return make_unknown(name)


def find_larger(left: Term | int, right: Term | int) -> Term | int:
    """Return the larger of two numbers, without splitting the path."""
    literal = find_literal(left - right, ">=")
    is_larger = literal if isinstance(literal, bool) else Current.peek(literal)
    if is_larger is None:
        return _make_derived("max", left, right)
    return left if is_larger else right


def _intern_term(factors: Factors, constant: int) -> Term | int:
    if not factors:
        return constant
    if (term := _terms_by_value.get((factors, constant))) is None:
        term = _terms_by_value[factors, constant] = Term(factors, constant)
    return term


def find_literal(difference: Term | int, relation: str) -> int:
    """Return the literal that compares ``difference`` with 0, or a bool if ``difference`` is a plain number."""
    is_equation, is_denied = relation in ("==", "!="), relation in ("!=", ">", ">=")
    limit = -1 if relation in ("<", ">=") else 0
    if not isinstance(difference, Term):
        return (difference == 0 if is_equation else difference <= limit) != is_denied
    factors, bound = difference.factors, limit - difference.constant
    if factors[0][1] < 0:  # One atom serves both ``a <= b`` and ``b < a``.
        factors = tuple((name, -factor) for name, factor in factors)
        bound, is_denied = (-bound, is_denied) if is_equation else (-bound - 1, not is_denied)
    atom = Atom(factors, is_equation, bound)
    if (number := _atom_numbers.setdefault(atom, len(ATOMS))) == len(ATOMS):
        ATOMS.append(atom)
    return 2 * number + is_denied


def read_number(digits: str | bytes) -> int:
    """Return the number or the term that was written as ``digits``."""
    value = int(digits)
    return value if value < _FIRST_NUMERAL else disguise(_TERMS[value - _FIRST_NUMERAL])


def split_numbers(text: str) -> tuple[str | int, ...]:
    """Split a text into its numbers and the words between them, so that two texts with terms can be compared."""
    return tuple(read_number(part) if part.isdigit() else part for part in re.split(r"(\d+)", text))


def disguise(term: Term) -> int:
    """Return ``term`` with the type that the code under proof expects."""
    return term  # type: ignore[return-value]
