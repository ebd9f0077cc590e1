"""Project rules that no standard linter checks, each as a function from a source file to its complaints.

docs/internals/contributing.md gives the reasons. ``tests/test_tidy.py`` applies the rules to the repository, and to
samples that break them.
"""

import ast
import builtins
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[1]
FUNCTION_LINES_MAX: Final = 60
FILE_LINES_MAX: Final = 800

# mypyc rejects these, or compiles them to different behaviour.
HOSTILE_NAMES: Final = frozenset({"cached_property", "runtime_checkable", "total_ordering", "deepcopy"})
HOSTILE_MODULES: Final = frozenset({"copy", "pickle", "weakref"})
CLASS_DECORATORS: Final = frozenset({"dataclass", "final", "unique", "mypyc_attr", "trait"})
BASES_OF_EXCEPTIONS: Final = frozenset({"Exception", "ValueError", "IndexError", "LookupError", "UserWarning"})
MARKER_BASES: Final = frozenset({"ABC", "Generic", "Protocol"})

# I/O, hash order and reflection are not functions of (state, event, now).
IMPURE_CALLS: Final = frozenset(
    {"open", "print", "input", "eval", "exec", "hash", "id", "globals", "vars", "__import__"}
)

Function = ast.FunctionDef | ast.AsyncFunctionDef


@dataclass(frozen=True)
class Source:
    """One Python file: its path relative to the repository's root, and its text."""

    name: str
    text: str

    @cached_property
    def tree(self) -> ast.Module:
        """The parsed text."""
        return ast.parse(self.text)

    @cached_property
    def nodes(self) -> list[ast.AST]:
        """Every node of the tree."""
        return list(ast.walk(self.tree))

    @property
    def is_core(self) -> bool:
        """Whether the file belongs to the deterministic core. ``lazy_dataclass`` only generates its methods."""
        return self.name.startswith("refjs/core/") and self.name != "refjs/core/lazy_dataclass.py"

    def complaint(self, node: ast.AST, text: str) -> str:
        """Return ``text`` prefixed with the location of ``node``, in the form that editors understand."""
        return f"{self.name}:{getattr(node, 'lineno', 1)}: {text}"


def sources(*folders: str) -> list[Source]:
    """Return the Python files under ``folders``, sorted by name."""
    paths = sorted(path for folder in folders for path in (ROOT / folder).rglob("*.py"))
    return [Source(path.relative_to(ROOT).as_posix(), path.read_text()) for path in paths]


def _name(node: ast.expr) -> str:
    """Return the last name of ``a.b.c``, ``c[...]`` or ``c(...)``."""
    match node:
        case ast.Name():
            return node.id
        case ast.Attribute():
            return node.attr
        case ast.Subscript():
            return _name(node.value)
        case ast.Call():
            return _name(node.func)
        case _:
            return ""


def _classes(source: Source) -> list[ast.ClassDef]:
    return [node for node in source.nodes if isinstance(node, ast.ClassDef)]


def _functions(source: Source) -> list[Function]:
    return [node for node in source.nodes if isinstance(node, Function)]


# --- every file ------------------------------------------------------------------------------------------------


def code_lines(node: Function) -> int:
    """Return the number of lines of a function, not counting its docstring."""
    first = node.body[1] if ast.get_docstring(node) and len(node.body) > 1 else node.body[0]
    return (node.end_lineno or 0) - first.lineno + 1


def size(source: Source) -> Iterator[str]:
    """Complain about a function or a file that is too long."""
    lines = source.text.count("\n")
    if lines > FILE_LINES_MAX:
        yield source.complaint(source.tree, f"{lines} lines, at most {FILE_LINES_MAX}")
    for function in _functions(source):
        if code_lines(function) > FUNCTION_LINES_MAX:
            yield source.complaint(function, f"{function.name}: {code_lines(function)} lines of code")


def module_docstring(source: Source) -> Iterator[str]:
    """Complain about a module without a docstring, unless the file is empty."""
    if source.tree.body and not ast.get_docstring(source.tree):
        yield source.complaint(source.tree, "the module says nothing about itself")


def test_docstring(source: Source) -> Iterator[str]:
    """Complain about a test whose docstring does not state its property."""
    for function in _functions(source):
        if function.name.startswith("test_") and not (ast.get_docstring(function) or "").partition("\n")[0].strip():
            yield source.complaint(function, f"{function.name} does not state its property")


def single_flush(source: Source) -> Iterator[str]:
    """Complain about a call of nats-py's ``flush``, which can return before the server has the earlier commands."""
    for node in source.nodes:
        match node:
            case ast.Await(ast.Call(ast.Attribute(attr="flush"))):
                yield source.complaint(node, "the PING of flush() overtakes buffered commands: use flush_commands()")
            case _:
                pass


def test_module_import(source: Source) -> Iterator[str]:
    """Complain about an import from a test module, which ties two files of tests together."""
    for node in source.nodes:
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith("tests"):
            names = [(node.module or "").rpartition(".")[2], *(each.name for each in node.names)]
            if any(name.startswith("test_") for name in names):
                yield source.complaint(
                    node, "an import from a test module: move the shared code to a module of its own"
                )


def boolean_multiplication(source: Source) -> Iterator[str]:
    """Complain about ``value * condition``, which hides a branch in arithmetic."""
    for node in source.nodes:
        match node:
            case ast.BinOp(left, ast.Mult(), right) | ast.AugAssign(left, ast.Mult(), right):
                if _is_boolean(left) or _is_boolean(right):
                    yield source.complaint(node, "a multiplication by a boolean: use `if`")
            case _:
                pass


def _is_boolean(node: ast.expr) -> bool:
    """Return whether the syntax alone shows that ``node`` is a boolean."""
    match node:
        case ast.Compare() | ast.UnaryOp(op=ast.Not()):
            return True
        case ast.BoolOp():  # `count or 1` is a number
            return any(_is_boolean(value) for value in node.values)
        case ast.Call(func=ast.Name(id="bool" | "isinstance" | "any" | "all")):
            return True
        case _:
            return _name(node).lstrip("_").startswith(("is_", "has_"))


# --- the public API of refjs, sim and models ---------------------------------------------------------------------


class Contracts:
    """Records which methods of each class have a docstring. An override inherits the docstring of its base."""

    def __init__(self, everything: list[Source]) -> None:
        self._bases: dict[str, list[str]] = {}
        self._documented: dict[str, set[str]] = {}
        for source in everything:
            for node in _classes(source):
                self._bases.setdefault(node.name, []).extend(_name(base) for base in node.bases)
                methods = {f.name for f in node.body if isinstance(f, Function) and ast.get_docstring(f)}
                self._documented.setdefault(node.name, set()).update(methods)

    def inherited(self, bases: list[str], method: str) -> bool:
        """Return whether one of ``bases``, or one of their own bases, documents ``method``."""
        return any(
            method in self._documented.get(base, set()) or self.inherited(self._bases.get(base, []), method)
            for base in bases
        )

    def missing(self, source: Source) -> Iterator[str]:
        """Complain about each public class or function without a docstring."""
        yield from self._missing(source, source.tree.body, [])

    def _missing(self, source: Source, body: list[ast.stmt], bases: list[str]) -> Iterator[str]:
        for node in body:
            if not isinstance(node, Function | ast.ClassDef) or node.name.startswith("_"):
                continue
            if {"overload", "override", "setter"} & {_name(d) for d in node.decorator_list}:
                continue
            if not ast.get_docstring(node) and not self.inherited(bases, node.name):
                yield source.complaint(node, f"{node.name} has no docstring")
            if isinstance(node, ast.ClassDef):
                yield from self._missing(source, node.body, [_name(base) for base in node.bases])


# --- the core ----------------------------------------------------------------------------------------------------


def floats(source: Source) -> Iterator[str]:
    """Complain about floats, which would round differently under load. Times in nanoseconds and sizes are integers."""
    for node in source.nodes:
        match node:
            case ast.Constant(value=float()) | ast.Name(id="float"):
                yield source.complaint(node, "a float in the core")
            case ast.BinOp(op=ast.Div()) | ast.AugAssign(op=ast.Div()):
                yield source.complaint(node, "true division makes floats: use //")
            case _:
                pass


def impurity(source: Source) -> Iterator[str]:
    """Complain about code that depends on more than state, event and time, or that bypasses the type checker."""
    for node in source.nodes:
        match node:
            case ast.Call(func=ast.Name(id=name)) if name in IMPURE_CALLS:
                yield source.complaint(node, f"{name}() in the core")
            case ast.Global() | ast.AsyncFunctionDef() | ast.Await():
                yield source.complaint(node, f"{type(node).__name__} in the core")
            case ast.For(iter=found) | ast.comprehension(iter=found) if _is_set(found):
                yield source.complaint(found, "the order of a set is no order: sort it")
            case ast.ImportFrom(module="typing", names=names):
                for alias in names:
                    if alias.name in {"Any", "cast"}:
                        yield source.complaint(node, f"{alias.name} in the core")
            case _:
                pass
    for number, line in enumerate(source.text.splitlines(), start=1):
        if "# type: " + "ignore" in line:
            yield f"{source.name}:{number}: an ignored type in the core"


def _is_set(node: ast.expr) -> bool:
    calls_set = isinstance(node, ast.Call) and _name(node) in {"set", "frozenset"}
    return calls_set or isinstance(node, ast.Set | ast.SetComp)


def hostility(source: Source) -> Iterator[str]:
    """Complain about constructs that mypyc rejects, or compiles to different behaviour."""
    for node in source.nodes:
        match node:
            case ast.Name(id=name) | ast.alias(name=name) if name in HOSTILE_NAMES:
                yield source.complaint(node, f"mypyc does not take {name}")
            case ast.Import(names=[ast.alias(name=name)]) | ast.ImportFrom(module=name) if name in HOSTILE_MODULES:
                yield source.complaint(node, f"mypyc does not take {name}")
            case ast.TryStar():
                yield source.complaint(node, "mypyc does not take except*")
            case ast.ClassDef():
                yield from (source.complaint(node, f"{node.name}: {text}") for text in _hostile_class(node))
                if node not in source.tree.body:
                    yield source.complaint(node, f"{node.name}: classes live at module level")
            case _:
                pass


def _hostile_class(node: ast.ClassDef) -> Iterator[str]:
    bases = [_name(base) for base in node.bases]
    decorators = [_name(decorator) for decorator in node.decorator_list]
    if len([base for base in bases if base not in MARKER_BASES]) > 1:
        yield "multiple inheritance"
    if "dataclass" in decorators and "Generic" in bases:
        yield "a generic dataclass"
    if set(decorators) - CLASS_DECORATORS:
        yield f"decorated with {sorted(set(decorators) - CLASS_DECORATORS)}"
    if any(hasattr(builtins, base) and base not in BASES_OF_EXCEPTIONS for base in bases if base.endswith("Error")):
        yield f"a built-in exception that mypyc does not subclass: {bases}"
    for statement in node.body:
        match statement:
            case ast.FunctionDef(name="__init__") if any("Enum" in base for base in bases):
                yield "an enum with its own __init__"
            case ast.AnnAssign() if "dataclass" in decorators and _name(statement.annotation) == "Final":
                yield "a Final field of a dataclass"
            case _:
                pass


# --- outside the core ------------------------------------------------------------------------------------------


def heirs(source: Source) -> Iterator[str]:
    """Complain about a class outside the core that inherits from a core class, which fails if the core is compiled."""
    core = {
        alias.asname or alias.name
        for node in source.nodes
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith("refjs.core.")
        for alias in node.names
    }
    for node in _classes(source):
        for base in node.bases:
            if _name(base) in core and not _name(base).endswith("Error"):
                yield source.complaint(node, f"inherits from {_name(base)} of the core: a Protocol serves both")


def parted(everything: list[Source], compiled: frozenset[str]) -> Iterator[str]:
    """Complain if only one of a class and its base is compiled, because such a class could not be loaded."""
    for source in everything:
        across = {
            alias.asname or alias.name
            for node in source.nodes
            if isinstance(node, ast.ImportFrom) and (node.module or "").startswith(("refjs.", "sim."))
            for alias in node.names
            if (f"{(node.module or '').replace('.', '/')}.py" in compiled) != (source.name in compiled)
        }
        for node in _classes(source):
            for base in node.bases:
                if _name(base) in across and not _name(base).endswith("Error"):
                    yield source.complaint(node, f"{_name(base)} or it is compiled alone")
