"""Mutation operators, which generate small bugs of a few kinds in every function of a module.

Each mutant changes one expression or one statement. Code that clients cannot observe is not mutated. Assertions and
their helper functions, log lines, error messages, docstrings and annotations are never mutated.
"""

import ast
import random
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final

from tools.mutants.patch import Edit, Function, Mutant, Source, module_source

Change = tuple[str, ast.stmt | ast.expr, ast.stmt | ast.expr]
"""A mutation, given as the operator's name, the original AST node and its replacement."""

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
_UNOBSERVABLE: Final = frozenset({"__repr__", "__str__", "check_invariants"})
"""The functions that are not mutated because they only format text or check assertions."""


def generate_module_mutants(module: str, source: Source | None = None) -> list[Mutant]:
    """Return every mutant of a module, in line order."""
    source = source or module_source(module)
    seen: Counter[str] = Counter()

    def numbered(name: str) -> str:
        seen[name] += 1
        return f"{name} ({seen[name]})" if seen[name] > 1 else name

    mutants, lines = [], source.without_comments().decode().splitlines()
    for function, node in source.functions:
        for operator, old, new in () if node.name in _UNOBSERVABLE else _generate_mutations(node):
            before, after, line = ast.unparse(old), ast.unparse(new), old.lineno
            if before != after:
                name = numbered(f"{module}:{function}:{line}:{operator}")
                identity = numbered(f"{module}:{function}: {lines[line - 1].strip()}: {before} -> {after}")
                edit = _build_edit(source, old, after)
                mutants.append(Mutant(name, identity, module, function, line, operator, before, after, edit))
    return sorted(mutants, key=lambda mutant: mutant.line)


def sample_mutants(module: str, size: int, seed: int) -> list[Mutant]:
    """Return ``size`` random mutants of a module in line order, or all of them if ``size`` is 0."""
    mutants = generate_module_mutants(module)
    rng = random.Random(f"{module} {seed}")
    return [mutants[at] for at in sorted(rng.sample(range(len(mutants)), min(size or len(mutants), len(mutants))))]


def _generate_mutations(function: Function) -> Iterator[Change]:
    for statement in function.body:
        for node in _walk_mutation_candidates(statement):
            match node:
                case ast.stmt():
                    yield from _mutate_statement(node)
                case ast.expr():
                    yield from _mutate_expression(node)
                case _:
                    pass


def _walk_mutation_candidates(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the nodes that may be mutated.  F-strings are skipped because their nodes have no reliable positions."""
    match node:
        case ast.Assert() | ast.JoinedStr() | ast.Expr(value=ast.Constant()):
            return
        case ast.Expr(value=ast.Call(args=[ast.Attribute(value=ast.Name(id="Level")), *_])):
            return  # Log lines are not mutated.
        case ast.AnnAssign(value=value):
            children: Iterable[ast.AST] = [value] if value else []
        case ast.Raise():
            children = []
        case _:
            children = ast.iter_child_nodes(node)
    yield node
    for child in children:
        yield from _walk_mutation_candidates(child)


def _mutate_statement(node: ast.stmt) -> Iterator[Change]:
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
        yield "condition negated", node.test, _negate_condition(node.test)


def _mutate_expression(node: ast.expr) -> Iterator[Change]:
    match node:
        case ast.Compare(left=left, ops=[first, *others], comparators=compared):
            for operator, table in (("boundary", _BOUNDARIES), ("comparison", _OPPOSITES)):
                if type(first) in table:
                    yield operator, node, ast.Compare(left, [table[type(first)](), *others], compared)
        case ast.BoolOp(op=op, values=values):
            yield "boolean operator", node, ast.BoolOp(ast.Or() if isinstance(op, ast.And) else ast.And(), values)
        case ast.IfExp(test=test) if not isinstance(test, ast.Compare):
            yield "condition negated", test, _negate_condition(test)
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


def _negate_condition(test: ast.expr) -> ast.expr:
    match test:
        case ast.UnaryOp(op=ast.Not(), operand=operand):
            return operand
        case _:
            return ast.UnaryOp(ast.Not(), test)


def _build_edit(source: Source, old: ast.stmt | ast.expr, text: str) -> Edit:
    """Return the edit that replaces ``old`` with ``text``, padded so that all line numbers stay the same."""
    padded = text + "\n" * ((old.end_lineno or 0) - old.lineno)
    return Edit(*source.byte_span(old), (f"({padded})" if isinstance(old, ast.expr) else padded).encode())
