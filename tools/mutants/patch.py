"""The patch format for injecting a bug, and the mechanism that applies a patch.

A patch changes the source text of one function. ``apply_mutants`` compiles the changed text and swaps the function's
code object. Replacing the code object injects the bug into every module that has imported the function, without
modifying any file. Code that has been compiled with mypyc cannot be patched.
"""

import ast
import io
import re
import signal
import tokenize
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import cache, lru_cache
from importlib.util import find_spec
from itertools import accumulate, pairwise
from pathlib import Path
from textwrap import indent
from types import CodeType
from typing import Final, NamedTuple, final

import msgspec

from refjs.models.injection import find_function_code_object, override_function_code
from refjs.support.bad_input import BadInputError
from refjs.support.input_files import read_input_file
from sim.plans.actions import Action

Function = ast.FunctionDef | ast.AsyncFunctionDef

CATALOGUE: Final = Path(__file__).with_name("catalogue.yaml")
"""The patch file with the mutants that the simulator's checkers must kill."""


@final
class Patch(msgspec.Struct, frozen=True):
    """One entry of a patch file.  docs/internals/testing.md describes each field."""

    module: str = ""
    sound: str = ""
    faulty: str | None = None
    story: str = ""
    function: str = ""
    insert: str = ""
    append: str = ""
    switch: str = ""
    name: str = ""
    killed_by: tuple[str, ...] = ()
    scenario: str = "fuzz"
    trigger: str = ""
    clients: tuple[Action, ...] = ()
    servers: int = 3
    contested: bool = False
    prevotes: bool = False
    small_sizes: bool = False


class Edit(NamedTuple):
    """A range of bytes in a module's source, and its replacement."""

    begin: int
    end: int
    text: bytes


@final
@dataclass(frozen=True, slots=True)
class Mutant:
    """An injected bug and its location in the source.

    A mutant that only enables a deliberate bug in ``RaftRules`` does not edit the source.
    """

    name: str
    identity: str = ""
    """A mutant identifier that has no line number, so that it stays the same if the mutated function moves."""
    module: str = ""
    function: str = ""
    """The qualified name of the mutated function, such as ``MessageStore.add``."""
    line: int = 0
    operator: str = ""
    """The mutation operator that generated the mutant, or an empty string if the mutant comes from a patch file."""
    before: str = ""
    after: str = ""
    edit: Edit | None = field(default=None, repr=False)
    patch: Patch = field(default=Patch(), repr=False, compare=False)

    @property
    def story(self) -> str:
        """A sentence that describes the bug."""
        what = f"omits `{self.before}`" if self.after == "pass" else f"uses `{self.after}` instead of `{self.before}`"
        return self.patch.story or f"{self.function} of {self.module} {what} in line {self.line}."

    def name_contains(self, text: str) -> bool:
        """Return whether ``text`` occurs in the mutant's name, or in the ``identity`` of a generated mutant."""
        return text in self.name or (bool(self.operator) and text in self.identity)


@final
class Source:
    """The source text of a module, with its functions listed by qualified name."""

    def __init__(self, text: str) -> None:
        self.data = text.encode()
        self.tree = ast.parse(text)
        self.functions = list(_list_functions(self.tree, ""))
        self.starts = [0, 0, *accumulate(map(len, self.data.splitlines(keepends=True)))]
        """The byte offset at which each line starts, indexed by line number."""

    def byte_span(self, node: ast.stmt | ast.expr) -> tuple[int, int]:
        """Return the byte offsets at which a node begins and ends."""
        assert node.end_lineno is not None
        assert node.end_col_offset is not None
        return self.starts[node.lineno] + node.col_offset, self.starts[node.end_lineno] + node.end_col_offset

    def without_comments(self) -> bytes:
        """Return the text with spaces in place of comments and docstrings, so that all offsets stay valid."""
        spans = [
            self.byte_span(node) for node in ast.walk(self.tree) if _is_docstring(node) and isinstance(node, ast.Expr)
        ]
        for token in tokenize.tokenize(io.BytesIO(self.data).readline):
            if token.type == tokenize.COMMENT:
                begin = self.starts[token.start[0]] + len(token.line[: token.start[1]].encode())
                spans.append((begin, begin + len(token.string.encode())))
        code = bytearray(self.data)
        for begin, end in spans:
            code[begin:end] = re.sub(rb".", b" ", code[begin:end])
        return bytes(code)

    def with_edits(self, edits: Sequence[Edit]) -> bytes:
        """Return the source text with the edits applied, or raise ``BadInputError`` if two edits overlap."""
        data, ordered = self.data, sorted(edits)
        if any(first.end > second.begin for first, second in pairwise(ordered)):
            raise BadInputError("two patches change the same text: move one of them to another file")
        for begin, end, text in reversed(ordered):
            data = data[:begin] + text + data[end:]
        return data


def module_path(module: str) -> Path:
    """Return the path of a module's source without importing the module."""
    top, *rest = module.split(".")
    package = find_spec(top) if top else None
    folder = next(iter(package.submodule_search_locations or ()), "") if package else ""
    path = Path(folder, *rest).with_suffix(".py") if folder else None
    if path is None or not path.exists():
        raise BadInputError(f"{module!r} is not a module whose source is installed")
    return path


@cache
def module_source(module: str) -> Source:
    """Return the source of a module."""
    return Source(module_path(module).read_text(encoding="utf-8"))


def read_patches(path: Path) -> list[Patch]:
    """Read a list of patches from a JSON or YAML file."""
    decode = msgspec.yaml.decode if path.suffix in (".yaml", ".yml") else msgspec.json.decode
    try:
        return decode(read_input_file(path), type=list[Patch])
    except (OSError, msgspec.MsgspecError) as error:
        raise BadInputError(f"{path} is not a list of patches: {' '.join(str(error).split())}") from error


def load_patch_mutants(path: Path = CATALOGUE) -> list[Mutant]:
    """Return the mutants of a patch file; raise ``BadInputError`` if a patch does not apply."""
    mutants = []
    for number, patch in enumerate(read_patches(path), 1):
        try:
            mutants.append(mutant_from_patch(patch, f"patch {number}"))
        except (BadInputError, SyntaxError, ValueError) as error:
            raise BadInputError(f"{path}: {patch.name or f'patch {number}'} does not apply: {error}") from error
    return mutants


def mutant_from_patch(patch: Patch, name: str = "patch", source: Source | None = None) -> Mutant:
    """Locate a patch in its module and return the mutant. ``name`` is used if the patch has no name."""
    name = patch.name or name
    if [patch.faulty is not None, *map(bool, (patch.insert, patch.append, patch.switch))].count(True) != 1:
        raise BadInputError("a patch needs exactly one of `faulty`, `insert`, `append` and `switch`")
    if patch.switch:
        return Mutant(name, patch=patch)
    if not (patch.sound or (patch.function and patch.faulty is None)):
        raise BadInputError("a patch needs `sound`, the source text to search for")
    source = source or module_source(patch.module)
    scope = next((node for each, node in source.functions if each == patch.function), None)
    if patch.function and scope is None:
        raise BadInputError(f"{patch.module} has no function {patch.function}")
    edit = _build_edit(patch, source, scope)
    ast.parse(source.with_edits([edit]))
    line = source.data[: edit.end].rstrip().count(b"\n") + 1
    around = (each for each, node in source.functions if node.lineno <= line <= (node.end_lineno or 0))
    function = patch.function or next(around, "")
    if not function:
        raise BadInputError(f"{patch.sound!r} is not inside a function of {patch.module}")
    after = edit.text.decode().strip()
    identity = f"{patch.module}:{function}: {patch.sound} -> {after}"
    return Mutant(name, identity, patch.module, function, line, "", patch.sound, after, edit, patch)


def _build_edit(patch: Patch, source: Source, scope: Function | None) -> Edit:
    if scope is not None and (patch.append or not patch.sound):
        first = next((node for node in scope.body if not _is_docstring(node)), scope.body[0])
        at = source.starts[(scope.end_lineno or 0) + 1 if patch.append else first.lineno]
        return _build_insertion_edit(at, patch.append or patch.insert, first.col_offset)
    if patch.append:
        raise BadInputError("`append` needs `function`")
    begin, end = (0, len(source.data)) if scope is None else source.byte_span(scope)
    found = list(re.compile(re.escape(patch.sound.encode())).finditer(source.data, begin, end))
    faulty = patch.faulty or ""
    if len(found) != 1:  # Search again, ignoring comments, docstrings and whitespace.
        tokens = map(re.escape, re.findall(rb"\w+|\S", patch.sound.encode()))
        found = list(re.compile(rb"\s*".join(tokens)).finditer(source.without_comments(), begin, end))
        faulty = faulty.strip()
    if len(found) != 1:
        raise BadInputError(f"{patch.function or patch.module} contains {patch.sound!r} {len(found)} times, not once")
    if not patch.insert:
        return Edit(*found[0].span(), faulty.encode())
    at = source.data.rfind(b"\n", 0, found[0].start()) + 1
    return _build_insertion_edit(at, patch.insert, len(source.data) - at - len(source.data[at:].lstrip(b" ")))


def _build_insertion_edit(at: int, text: str, column: int) -> Edit:
    return Edit(at, at, indent(text.rstrip() + "\n", " " * column).encode())


def _list_functions(parent: ast.Module | ast.ClassDef, prefix: str) -> Iterator[tuple[str, Function]]:
    for node in parent.body:
        if isinstance(node, ast.ClassDef):
            yield from _list_functions(node, f"{prefix}{node.name}.")
        elif isinstance(node, Function):
            yield f"{prefix}{node.name}", node


def _is_docstring(node: ast.AST) -> bool:
    return isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant) and isinstance(node.value.value, str)


@contextmanager
def apply_mutants(*mutants: Mutant) -> Iterator[None]:
    """Inject the mutants' bugs into this process for the duration of the block."""
    edits: dict[tuple[str, str], tuple[Edit, ...]] = {}
    for mutant in mutants:
        if mutant.edit is not None:
            key = mutant.module, mutant.function
            edits[key] = (*edits.get(key, ()), mutant.edit)
    with ExitStack() as stack:
        for (module, function), own in edits.items():
            stack.enter_context(
                override_function_code(module, function, _compile_mutated_function(module, function, own))
            )
        yield


@lru_cache(maxsize=4096)
def _compile_mutated_function(module: str, function: str, edits: tuple[Edit, ...]) -> CodeType:
    return find_function_code_object(
        compile(module_source(module).with_edits(edits), module_path(module), "exec", dont_inherit=True), function
    )


class TimeLimitError(BaseException):
    """A run exceeded its CPU time limit.

    ``TimeLimitError`` does not derive from ``Exception``, so the simulator does not mistake a timeout for an exception
    in the server code.
    """


@contextmanager
def cpu_time_limit(seconds: float) -> Iterator[None]:
    """Raise ``TimeLimitError`` after ``seconds`` of CPU time, because a mutant can loop forever.

    Python discards an exception that is raised in a finalizer. The error is therefore raised again every second, and
    at the end of the block.
    """
    is_over = False

    def end(*_signal: object) -> None:
        nonlocal is_over
        is_over = True
        raise TimeLimitError

    before = signal.signal(signal.SIGPROF, end)
    signal.setitimer(signal.ITIMER_PROF, seconds, 1)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, before)
    if is_over:
        raise TimeLimitError
