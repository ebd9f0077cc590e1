"""Probes in the sound core that tell which faults a run would come by, at next to no cost.

A probe stands where a fault would, and changes nothing.  That of a boundary, ``<`` for ``<=``, counts only where both
sides are equal: everywhere else the fault does what the sound core does.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from importlib import import_module
from types import CodeType
from typing import Final, TypeAlias, TypeVar, final

from sim.mutants.rules import RuleMutant, path_of
from sim.mutants.seeding import code_of, running

T = TypeVar("T")
_Places: TypeAlias = dict[tuple[int, str], list[tuple[int, RuleMutant]]]
"""By their line and what they change, the faults of a module with their numbers."""

_NAME: Final = "_probes_"
"""What the probes are called in a module of the core."""


@final
class Probes:
    """The probes of some faults, which are known by their number among these."""

    def __init__(self, mutants: Sequence[RuleMutant]) -> None:
        self._names = [mutant.name for mutant in mutants]
        self._passed: set[int] = set()
        self._left: dict[int, list[object]] = {}
        self.note = self._passed.add
        """Notes that a fault's place is come by."""
        places: dict[str, _Places] = {}
        for number, mutant in enumerate(mutants):
            places.setdefault(mutant.module, {}).setdefault((mutant.line, mutant.before), []).append((number, mutant))
        modules = {module: _probed(module, here) for module, here in places.items()}
        self._codes = {(each.module, each.function): code_of(modules[each.module], each.function) for each in mutants}

    @contextmanager
    def watching(self) -> Iterator[set[str]]:
        """Put the probes in; afterwards the set has the names of the faults that were come by, and not taken."""
        names: set[str] = set()
        self._passed.clear()
        with ExitStack() as stack:
            for (module, function), code in self._codes.items():
                vars(import_module(module))[_NAME] = self
                stack.enter_context(running(module, function, code))
            yield names
        names.update(self.take())

    def take(self) -> set[str]:
        """Return the names of the faults that were come by since the last time."""
        names = {self._names[number] for number in self._passed}
        self._passed.clear()
        return names

    def left(self, number: int, value: T) -> T:
        """Keep the left side of a comparison, whose right side may call the same function."""
        self._left.setdefault(number, []).append(value)
        return value

    def right(self, number: int, value: T) -> T:
        """Note where the right side of a comparison is the left one."""
        if self._left[number].pop() == value:
            self._passed.add(number)
        return value


def _probed(module: str, places: _Places) -> CodeType:
    """Return a module's code with a probe for each of its faults."""
    path = path_of(module)
    tree = ast.parse(path.read_text())
    _Prober(places).generic_visit(tree)
    return compile(ast.fix_missing_locations(tree), path, "exec", dont_inherit=True)


@final
class _Prober(ast.NodeTransformer):
    """Puts probes into a module."""

    def __init__(self, places: _Places) -> None:
        self._places = places
        self._lines = {line for line, _ in places}

    def visit(self, node: ast.AST) -> ast.AST | list[ast.AST]:
        if isinstance(node, ast.Match):  # a pattern can hold no call: its faults count where it is tried
            inner = (each for case in node.cases for each in ast.walk(case.pattern))
            here = [found for each in inner for found in self._at(each)]
        elif isinstance(node, ast.pattern):
            return node
        else:
            here = self._at(node)
        probed = self.generic_visit(node)
        notes: list[ast.expr] = []
        for number, mutant in here:
            if mutant.rule == "boundary" and isinstance(probed, ast.Compare):
                probed.left = _call("left", number, probed.left)
                probed.comparators[0] = _call("right", number, probed.comparators[0])
            else:
                notes.append(_call("note", number))
        if isinstance(probed, ast.expr):
            return ast.copy_location(ast.BoolOp(ast.Or(), [*notes, probed]), node) if notes else probed
        return [*(ast.copy_location(ast.Expr(note), node) for note in notes), probed] if notes else probed

    def _at(self, node: ast.AST) -> list[tuple[int, RuleMutant]]:
        is_target = isinstance(getattr(node, "ctx", None), ast.Store | ast.Del)  # it may read as the fault's place does
        if isinstance(node, ast.stmt | ast.expr) and node.lineno in self._lines and not is_target:
            return self._places.get((node.lineno, ast.unparse(node)), [])
        return []


def _call(method: str, number: int, *more: ast.expr) -> ast.expr:
    probes = ast.Attribute(ast.Name(_NAME, ast.Load()), method, ast.Load())
    return ast.Call(probes, [ast.Constant(number), *more], [])
