"""Mutants by rule: every small fault of a few kinds that the functions of a module could have.

Each changes one expression or one statement.  What no client can notice is left alone: assertions, what only they
need, lines of the log, messages, docstrings, annotations.  A process gets its fault before anything has imported the
module:

    mutants = mutants_of("refjs.stream.store")
    plant(mutants[0])
    from refjs.stream.store import MessageStore  # has the fault

Nothing here imports the core, and no file is touched.
"""

from __future__ import annotations

import ast
import sys
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import find_spec, spec_from_file_location
from itertools import accumulate
from pathlib import Path
from types import CodeType, ModuleType
from typing import Final, NamedTuple, TypeAlias, final

Function: TypeAlias = ast.FunctionDef | ast.AsyncFunctionDef
Change: TypeAlias = tuple[str, ast.stmt | ast.expr, ast.stmt | ast.expr]
"""The rule, what it changes, and what stands there afterwards."""

_BOUNDARIES: Final[dict[type[ast.cmpop], type[ast.cmpop]]] = {
    ast.Lt: ast.LtE,
    ast.LtE: ast.Lt,
    ast.Gt: ast.GtE,
    ast.GtE: ast.Gt,
}
_OPPOSITES: Final[dict[type[ast.cmpop], type[ast.cmpop]]] = {
    ast.Eq: ast.NotEq,
    ast.NotEq: ast.Eq,
    ast.Is: ast.IsNot,
    ast.IsNot: ast.Is,
    ast.In: ast.NotIn,
    ast.NotIn: ast.In,
}
_SIGNS: Final[dict[type[ast.operator], type[ast.operator]]] = {ast.Add: ast.Sub, ast.Sub: ast.Add}
_EXTREMES: Final = {"min": "max", "max": "min"}
_FOR_PEOPLE: Final = frozenset({"__repr__", "__str__", "check_invariants"})
"""Functions that write messages, or hold nothing but assertions."""


class Edit(NamedTuple):
    """A module's text, and what stands between two of its bytes instead."""

    sound: bytes
    begin: int
    end: int
    put: bytes


@final
@dataclass(frozen=True, slots=True)
class RuleMutant:
    """A module with one fault in it."""

    name: str
    """The module, the function, the line and the rule: one mutant, while the module stays as it is."""
    identity: str
    """Names the same mutant wherever its function moves to: the line, what is changed, what is there instead."""
    module: str
    function: str
    """With its class, as in ``MessageStore.add``."""
    line: int
    rule: str
    before: str
    after: str
    edit: Edit = field(repr=False, compare=False)

    @property
    def source(self) -> str:
        """The whole module, with the same number of lines as the sound one."""
        sound, begin, end, put = self.edit
        return (sound[:begin] + put + sound[end:]).decode()

    @property
    def story(self) -> str:
        """What is wrong, as a sentence."""
        what = f"leaves out `{self.before}`" if self.after == "pass" else f"has `{self.after}` for `{self.before}`"
        return f"{self.function} of {self.module} {what} in line {self.line}."


def mutants_of(module: str) -> list[RuleMutant]:
    """Return every mutant of the named module, in the order of its lines."""
    return mutants_in(module, path_of(module).read_text())


def mutants_in(module: str, source: str) -> list[RuleMutant]:
    """Return every mutant of ``source``, which is the module's text."""
    found = [(name, *change) for name, node in _functions(ast.parse(source), "") for change in _changes(node)]
    seen: Counter[str] = Counter()

    def numbered(name: str) -> str:
        seen[name] += 1
        return f"{name} ({seen[name]})" if seen[name] > 1 else name

    mutants, lines, sound = [], source.splitlines(), source.encode()
    starts = [0, *accumulate(map(len, sound.splitlines(keepends=True)))]
    for function, rule, old, new in found:
        before, after, line = ast.unparse(old), ast.unparse(new), old.lineno
        if before != after:
            name = numbered(f"{module}:{function}:{line}:{rule}")
            identity = numbered(f"{module}:{function}: {lines[line - 1].strip()}: {before} -> {after}")
            edit = _edit(sound, starts, old, after)
            mutants.append(RuleMutant(name, identity, module, function, line, rule, before, after, edit))
    return sorted(mutants, key=lambda mutant: mutant.line)


def replacing(module: str, sound: str, faulty: str) -> RuleMutant:
    """Return the mutant that has other text in one place of a function; raise ``ValueError`` if there is not one."""
    source = path_of(module).read_text()
    if source.count(sound) != 1:
        raise ValueError(f"{module} has {sound!r} {source.count(sound)} times, and not once")
    before, _, behind = source.partition(sound)
    ast.parse(before + faulty + behind)
    line = len((before + sound).rstrip().splitlines())
    around = [name for name, node in _functions(ast.parse(source), "") if node.lineno <= line <= (node.end_lineno or 0)]
    if not around:
        raise ValueError(f"{sound!r} stands in no function of {module}")
    name, begin = f"{module}:{around[0]}:{line}", len(before.encode())
    edit = Edit(source.encode(), begin, begin + len(sound.encode()), faulty.encode())
    return RuleMutant(name, name, module, around[0], line, "by hand", sound, faulty, edit)


def path_of(module: str) -> Path:
    """Return where the named module's source is, without importing anything."""
    top, *rest = module.split(".")
    package = find_spec(top)
    folder = next(iter(package.submodule_search_locations or ()), "") if package else ""
    path = Path(folder, *rest).with_suffix(".py")
    if not folder or not path.exists():
        raise ModuleNotFoundError(f"{module} is no module with a source here")
    return path


def plant(mutant: RuleMutant) -> None:
    """Let this process import the faulty module; raise ``ImportError`` where it has imported the sound one."""
    if mutant.module in sys.modules:
        raise ImportError(f"{mutant.module} is imported already: plant the mutant in a fresh process")
    sys.meta_path.insert(0, _Finder(mutant))


@final
class _Finder(MetaPathFinder):
    """Finds one module, the faulty one, also where the core is compiled."""

    def __init__(self, mutant: RuleMutant) -> None:
        self._mutant = mutant

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None, /
    ) -> ModuleSpec | None:
        if fullname != self._mutant.module:
            return None
        place = path_of(fullname)
        return spec_from_file_location(fullname, place, loader=_Loader(fullname, str(place), self._mutant.source))


@final
class _Loader(SourceFileLoader):
    def __init__(self, fullname: str, path: str, source: str) -> None:
        super().__init__(fullname, path)
        self._source = source

    def get_code(self, fullname: str) -> CodeType:
        return compile(self._source, self.path, "exec", dont_inherit=True)


# --- what is changed -------------------------------------------------------------------------------------------


def _functions(parent: ast.Module | ast.ClassDef, prefix: str) -> Iterator[tuple[str, Function]]:
    for node in parent.body:
        if isinstance(node, ast.ClassDef):
            yield from _functions(node, f"{prefix}{node.name}.")
        elif isinstance(node, Function) and node.name not in _FOR_PEOPLE:
            yield f"{prefix}{node.name}", node


def _changes(function: Function) -> Iterator[Change]:
    for statement in function.body:
        for node in _nodes(statement):
            match node:
                case ast.stmt():
                    yield from _changed_statement(node)
                case ast.expr():
                    yield from _changed_expression(node)
                case _:
                    pass


def _nodes(node: ast.AST) -> Iterator[ast.AST]:
    """Walk all that a mutant may change; the places of what stands in a formatted string are unknown, too."""
    match node:
        case ast.Assert() | ast.JoinedStr() | ast.Expr(value=ast.Constant()):
            return
        case ast.Expr(value=ast.Call(args=[ast.Attribute(value=ast.Name(id="Level")), *_])):
            return  # a line of the log
        case ast.AnnAssign(value=value):
            children: Iterable[ast.AST] = [value] if value else []
        case ast.Raise():
            children = []
        case _:
            children = ast.iter_child_nodes(node)
    yield node
    for child in children:
        yield from _nodes(child)


def _changed_statement(node: ast.stmt) -> Iterator[Change]:
    match node:
        case ast.Expr(value=ast.Call()):
            yield "call left out", node, ast.Pass()
        case ast.Assign(targets=[ast.Attribute() | ast.Subscript()]) | ast.AugAssign():
            yield "assignment left out", node, ast.Pass()
        case ast.Delete() | ast.Raise():
            yield "statement left out", node, ast.Pass()
        case ast.If(body=[*_, ast.Return() | ast.Continue() | ast.Break() as leave], orelse=[]):
            yield "early return left out", leave, ast.Pass()
        case _:
            pass
    if isinstance(node, ast.If | ast.While) and not isinstance(node.test, ast.Compare):
        yield "condition negated", node.test, _negated(node.test)


def _changed_expression(node: ast.expr) -> Iterator[Change]:
    match node:
        case ast.Compare(left=left, ops=[first, *others], comparators=compared):
            for rule, table in (("boundary", _BOUNDARIES), ("comparison", _OPPOSITES)):
                if type(first) in table:
                    yield rule, node, ast.Compare(left, [table[type(first)](), *others], compared)
        case ast.BoolOp(op=op, values=values):
            yield "boolean operator", node, ast.BoolOp(ast.Or() if isinstance(op, ast.And) else ast.And(), values)
        case ast.IfExp(test=test) if not isinstance(test, ast.Compare):
            yield "condition negated", test, _negated(test)
        case ast.Constant(value=int(value)) if not isinstance(value, bool):
            yield "constant", node, ast.Constant(value + 1)
        case ast.BinOp(left=left, op=sign, right=right) if type(sign) in _SIGNS:
            yield "sign", node, ast.BinOp(left, _SIGNS[type(sign)](), right)
        case ast.Call(func=ast.Name(id=name), args=args, keywords=keywords) if name in _EXTREMES:
            yield "extreme", node, ast.Call(ast.Name(_EXTREMES[name]), args, keywords)
        case ast.Call(func=called, args=[first, second, *more], keywords=keywords):
            if not isinstance(first, ast.Starred) and not isinstance(second, ast.Starred):
                yield "arguments swapped", node, ast.Call(called, [second, first, *more], keywords)
        case _:
            pass


def _negated(test: ast.expr) -> ast.expr:
    match test:
        case ast.UnaryOp(op=ast.Not(), operand=operand):
            return operand
        case _:
            return ast.UnaryOp(ast.Not(), test)


def _edit(sound: bytes, starts: Sequence[int], old: ast.stmt | ast.expr, text: str) -> Edit:
    """Return what puts ``text`` where ``old`` stands; lines, which begin at ``starts``, that it spares stay empty."""
    assert old.end_lineno is not None
    assert old.end_col_offset is not None
    begin, end = starts[old.lineno - 1] + old.col_offset, starts[old.end_lineno - 1] + old.end_col_offset
    empty = "\n" * (old.end_lineno - old.lineno)
    return Edit(sound, begin, end, (f"({text}{empty})" if isinstance(old, ast.expr) else text + empty).encode())
