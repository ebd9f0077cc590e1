"""Coverage probes, which instrument the unmutated server code to find out cheaply which mutation sites a run covers.

A probe is inserted at a mutation site and does not change the program's behaviour. A boundary mutant, such as ``<`` in
place of ``<=``, differs from the original only if both operands are equal. The probe for a boundary mutant records
coverage only if the two operands of the comparison are equal.
"""

import ast
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from importlib import import_module
from types import CodeType
from typing import Final, final

from refjs.models.injection import find_function_code_object, override_function_code
from tools.mutants.patch import Mutant, module_path

type _Sites = dict[tuple[int, str], list[tuple[int, Mutant]]]
"""A module's mutants with their probe numbers, keyed by line number and by the code that each mutant changes."""

_NAME: Final = "_probes_"
"""The name of the global variable that holds the probes in an instrumented module."""


@final
class Probes:
    """The probes for a list of mutants.  Each probe is identified by its mutant's index in the list."""

    def __init__(self, mutants: Sequence[Mutant]) -> None:
        self._names = [mutant.name for mutant in mutants]
        self._covered: set[int] = set()
        self._left: dict[int, list[object]] = {}
        self.note = self._covered.add
        """The function that a probe calls to record that its mutation site was covered."""
        sites: dict[str, _Sites] = {}
        for number, mutant in enumerate(mutants):
            sites.setdefault(mutant.module, {}).setdefault((mutant.line, mutant.before), []).append((number, mutant))
        modules = {module: _compile_with_probes(module, here) for module, here in sites.items()}
        self._codes = {
            (each.module, each.function): find_function_code_object(modules[each.module], each.function)
            for each in mutants
        }

    @contextmanager
    def install_temporarily(self) -> Iterator[set[str]]:
        """Install the probes for the duration of the block.

        After the block, the yielded set holds the names of the covered mutants that ``pop_covered_mutants`` has not
        already returned.
        """
        names: set[str] = set()
        self._covered.clear()
        with ExitStack() as stack:
            for (module, function), code in self._codes.items():
                vars(import_module(module))[_NAME] = self
                stack.enter_context(override_function_code(module, function, code))
            yield names
        names.update(self.pop_covered_mutants())

    def pop_covered_mutants(self) -> set[str]:
        """Return the names of the mutants that were covered since the last call."""
        names = {self._names[number] for number in self._covered}
        self._covered.clear()
        return names

    def left[T](self, number: int, value: T) -> T:
        """Save the left operand of a comparison on a stack.

        A stack is needed because evaluating the right operand may run the same comparison recursively.
        """
        self._left.setdefault(number, []).append(value)
        return value

    def right[T](self, number: int, value: T) -> T:
        """Record coverage if the right operand of a comparison equals the left one."""
        if self._left[number].pop() == value:
            self._covered.add(number)
        return value


def _compile_with_probes(module: str, sites: _Sites) -> CodeType:
    """Return a module's code with a probe for each of its mutants."""
    path = module_path(module)
    tree = ast.parse(path.read_text(encoding="utf-8"))
    _Prober(sites).generic_visit(tree)
    return compile(ast.fix_missing_locations(tree), path, "exec", dont_inherit=True)


@final
class _Prober(ast.NodeTransformer):
    """An AST transformer that inserts coverage probes into a module."""

    def __init__(self, sites: _Sites) -> None:
        self._sites = sites
        self._lines = {line for line, _ in sites}

    def visit(self, node: ast.AST) -> ast.AST | list[ast.AST]:
        # A ``case`` pattern cannot contain a call, so probes for patterns are placed before the ``match`` statement.
        if isinstance(node, ast.Match):
            inner = (each for case in node.cases for each in ast.walk(case.pattern))
            here = [found for each in inner for found in self._mutation_sites_at_node(each)]
        elif isinstance(node, ast.pattern):
            return node
        else:
            here = self._mutation_sites_at_node(node)
        probed = self.generic_visit(node)
        notes: list[ast.expr] = []
        for number, mutant in here:
            if mutant.operator == "boundary" and isinstance(probed, ast.Compare):
                probed.left = _build_probe_call("left", number, probed.left)
                probed.comparators[0] = _build_probe_call("right", number, probed.comparators[0])
            else:
                notes.append(_build_probe_call("note", number))
        if isinstance(probed, ast.expr):
            return ast.copy_location(ast.BoolOp(ast.Or(), [*notes, probed]), node) if notes else probed
        return [*(ast.copy_location(ast.Expr(note), node) for note in notes), probed] if notes else probed

    def _mutation_sites_at_node(self, node: ast.AST) -> list[tuple[int, Mutant]]:
        # Skip assignment targets, which can have the same text as a mutation site on the same line.
        is_target = isinstance(getattr(node, "ctx", None), ast.Store | ast.Del)
        if isinstance(node, ast.stmt | ast.expr) and node.lineno in self._lines and not is_target:
            return self._sites.get((node.lineno, ast.unparse(node)), [])
        return []


def _build_probe_call(method: str, number: int, *more: ast.expr) -> ast.expr:
    probes = ast.Attribute(ast.Name(_NAME, ast.Load()), method, ast.Load())
    return ast.Call(probes, [ast.Constant(number), *more], [])
