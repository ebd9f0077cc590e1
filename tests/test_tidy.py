"""The repository keeps the project's code rules, and each rule detects code that breaks it."""

import fnmatch
import gc
import re
import tomllib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

import pytest

from setup import core_modules
from tools import tidy
from tools.tidy import ROOT, Contracts, Source, sources

SHIPPED: Final = sources("refjs", "sim", "models")
CORE: Final = [source for source in SHIPPED if source.is_core]
TESTS: Final = sources("tests")
TOOLS: Final = sources("tools", "benchmarks")
ALL: Final = [*SHIPPED, *TESTS, *TOOLS]
"""A ``Source`` keeps its syntax tree, so the tests share these objects to parse each file only once."""
TEXTS: Final = ("*.py", "*.md", "*.toml", "*.txt", "*.json", "*.ipynb", "Makefile", "run")
BUILT: Final = frozenset({".venv", "venv", ".git", "build", "demo", ".hypothesis", ".mypy_cache", ".ruff_cache"})
OF_ONE_MACHINE: Final = re.compile(r"(?<![\w.~])/(?:work|root|home|Users)/\w")

Rule = Callable[[Source], Iterator[str]]


@pytest.fixture(autouse=True, scope="module")
def _hide_trees_from_the_garbage_collector() -> Iterator[None]:
    """Pause the collector, and free the syntax trees afterwards. Each full collection would scan all their nodes."""
    gc.disable()
    yield
    for source in ALL:
        for cached in ("tree", "nodes"):
            vars(source).pop(cached, None)
    gc.enable()


def broken(rule: Rule, files: list[Source]) -> str:
    """Return the complaints of ``rule``, one per line."""
    return "\n".join(error_text for source in files for error_text in rule(source))


@pytest.mark.parametrize("rule", [tidy.size, tidy.module_docstring], ids=lambda rule: rule.__name__)
@pytest.mark.long
def test_files_are_short_and_have_a_module_docstring(rule: Rule) -> None:
    """Files and functions are short, and every module has a docstring."""
    assert broken(rule, ALL) == ""


@pytest.mark.parametrize("rule", [tidy.floats, tidy.impurity, tidy.hostility], ids=lambda rule: rule.__name__)
@pytest.mark.long
def test_core_has_no_floats_impurity_or_uncompilable_code(rule: Rule) -> None:
    """The core uses only integers, depends only on its arguments, and can be compiled."""
    assert broken(rule, CORE) == ""


@pytest.mark.long
def test_compiled_modules_outside_the_core_have_no_uncompilable_code() -> None:
    """The compiled parts of the simulator keep the same rule as the core."""
    compiled = frozenset(core_modules())
    assert (
        broken(tidy.hostility, [source for source in SHIPPED if source.name in compiled and not source.is_core]) == ""
    )


@pytest.mark.long
def test_nothing_is_multiplied_by_a_boolean() -> None:
    """Optional texts, items and amounts are written with ``if``."""
    assert broken(tidy.boolean_multiplication, [*SHIPPED, *TOOLS]) == ""


@pytest.mark.long
def test_nothing_outside_inherits_from_the_core() -> None:
    """No interpreted class has a base that may be compiled."""
    assert broken(tidy.heirs, [source for source in ALL if not source.is_core]) == ""


@pytest.mark.long
def test_classes_and_their_bases_are_compiled_together() -> None:
    """No class that pyproject.toml leaves interpreted is a base or a subclass of a compiled class."""
    assert list(tidy.parted(SHIPPED, frozenset(core_modules()))) == []
    sample = Source(
        "refjs/core/types/sample.py", "from refjs.core.account.account import Account\nclass A(Account): ..."
    )
    assert len(list(tidy.parted([sample], frozenset({sample.name})))) == 1


@pytest.mark.long
def test_public_classes_and_functions_have_docstrings() -> None:
    """Every public class and function of refjs, sim and models has a docstring, its own or its base's."""
    assert broken(Contracts(SHIPPED).missing, SHIPPED) == ""


@pytest.mark.long
def test_every_test_has_a_docstring() -> None:
    """Every test has a docstring that states its property."""
    assert broken(tidy.test_docstring, TESTS) == ""


@pytest.mark.long
def test_no_test_relies_on_a_single_flush() -> None:
    """Tests wait for the server with ``flush_commands``. Programs that stand for a user's own code call the library."""
    exempt = ("tests/support/waiting.py", "tests/interop/programs/", "tests/conform_client/broken_driver.py")
    tests = [source for source in TESTS if not source.name.startswith(exempt)]
    assert broken(tidy.single_flush, tests) == ""


@pytest.mark.long
def test_no_test_module_is_imported() -> None:
    """A file of tests can be deleted or split without a change to another."""
    assert broken(tidy.test_module_import, TESTS) == ""


@pytest.mark.long
def test_no_file_contains_a_machine_specific_path() -> None:
    """No file names a path that exists only on its author's machine."""
    paths: list[Path] = []
    for folder, subfolders, names in ROOT.walk():
        subfolders[:] = [name for name in subfolders if name not in BUILT]
        paths += [folder / name for pattern in TEXTS for name in fnmatch.filter(names, pattern)]
    assert ROOT / "tests" / "conftest.py" in paths
    found = [str(path.relative_to(ROOT)) for path in paths if OF_ONE_MACHINE.search(path.read_text())]
    assert found == []


def test_ruff_and_the_import_contract_ban_the_same_modules_from_the_core() -> None:
    """The two lists of modules with a clock, randomness, I/O or threads agree."""
    config = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]
    contracts = {contract["id"]: contract for contract in config["importlinter"]["contracts"]}
    assert contracts["sans-io"]["source_modules"] == ["refjs.core"]
    banned = config["ruff"]["lint"]["flake8-tidy-imports"]["banned-api"]
    assert sorted(banned) == sorted(set(contracts["sans-io"]["forbidden_modules"]) - {"simpy"})


# --- the rules themselves --------------------------------------------------------------------------------------

SAMPLES: Final = [
    (tidy.size, "def f() -> None:\n" + "    pass\n" * 61, "61 lines of code"),
    (tidy.size, "\n" * 801, "801 lines"),
    (tidy.module_docstring, "x = 1\n", "says nothing"),
    (tidy.test_docstring, "def test_it() -> None:\n    pass\n", "does not state"),
    (tidy.single_flush, "async def f() -> None:\n    await shop.nc.flush(5)", "overtakes"),
    (tidy.boolean_multiplication, "x = 's' * (n > 1)", "by a boolean"),
    (tidy.boolean_multiplication, "x = (not a) * [b]", "by a boolean"),
    (tidy.boolean_multiplication, "x = [a] * bool(b)", "by a boolean"),
    (tidy.boolean_multiplication, "x = [a] * isinstance(b, C)", "by a boolean"),
    (tidy.boolean_multiplication, "x = [a] * any(b)", "by a boolean"),
    (tidy.boolean_multiplication, "x = [a] * all(b)", "by a boolean"),
    (tidy.boolean_multiplication, "x = [a] * (b and c > 0)", "by a boolean"),
    (tidy.boolean_multiplication, "x = a * self._is_open", "by a boolean"),
    (tidy.boolean_multiplication, "x *= has_limit()", "by a boolean"),
    (tidy.floats, "x = 1.5", "a float"),
    (tidy.floats, "def f(x: float) -> None: ...", "a float"),
    (tidy.floats, "x = a / b", "true division"),
    (tidy.floats, "x /= b", "true division"),
    (tidy.impurity, "x = open('f')", "open()"),
    (tidy.impurity, "x = hash(y)", "hash()"),
    (tidy.impurity, "async def f() -> None: ...", "AsyncFunctionDef"),
    (tidy.impurity, "def f() -> None:\n    global x", "Global"),
    (tidy.impurity, "for x in set(y): pass", "order of a set"),
    (tidy.impurity, "z = [x for x in {1, 2}]", "order of a set"),
    (tidy.impurity, "from typing import Any", "Any"),
    (tidy.impurity, "x = y  # type: " + "ignore[misc]", "ignored type"),
    (tidy.hostility, "from functools import cached_property", "cached_property"),
    (tidy.hostility, "import pickle", "pickle"),
    (tidy.hostility, "try: pass\nexcept* ValueError: pass", "except*"),
    (tidy.hostility, "class A:\n    class B: ...", "module level"),
    (tidy.hostility, "class A(B, C): ...", "multiple inheritance"),
    (tidy.hostility, "@dataclass(slots=True)\nclass A(Generic[T]): ...", "generic dataclass"),
    (tidy.hostility, "@record\nclass A: ...", "record"),
    (tidy.hostility, "class A(RuntimeError): ...", "RuntimeError"),
    (tidy.hostility, "class A(Enum):\n    def __init__(self) -> None: ...", "enum with its own"),
    (tidy.hostility, "@dataclass\nclass A:\n    x: Final[int]", "Final field"),
    (tidy.heirs, "from refjs.core.account.crypto import Crypto\nclass A(Crypto): ...", "inherits from Crypto"),
    (Contracts([]).missing, "def f() -> None: ...", "f has no docstring"),
    (Contracts([]).missing, "class A:\n    '''A.'''\n    def f(self) -> None: ...", "f has no docstring"),
]


@pytest.mark.parametrize(("rule", "text", "complaint"), SAMPLES, ids=[f"{n}-{s[2]}" for n, s in enumerate(SAMPLES)])
def test_each_lint_rule_flags_its_bad_sample(rule: Rule, text: str, complaint: str) -> None:
    """Every rule complains about a sample that breaks it."""
    assert complaint in broken(rule, [Source("refjs/core/types/sample.py", text)])


def test_lint_rules_accept_good_code() -> None:
    """No rule complains about valid code, including an override without its own docstring."""
    good = Source(
        "refjs/core/types/sample.py",
        "'''A module.'''\n"
        "class Base(ABC):\n    '''A seam.'''\n    def f(self) -> int:\n        '''Return it.'''\n"
        "@final\nclass Derived(Base):\n    '''Ours.'''\n    def f(self) -> int:\n        return 7 // 2\n"
        "    def _g(self) -> list[int]:\n        return sorted({1, 2})\n"
        "class Refusal(ValueError):\n    '''A refusal.'''\n",
    )
    rules: list[Rule] = [tidy.size, tidy.module_docstring, tidy.floats, tidy.impurity, tidy.hostility]
    assert [broken(rule, [good]) for rule in [*rules, Contracts([good]).missing]] == [""] * 6


def test_multiplication_by_a_number_is_accepted() -> None:
    """A number with a default, a conditional number and a name such as ``issued`` are not taken for booleans."""
    good = Source("refjs/sample.py", "x = n * (a or 1) * (2 if a > b else 3) * issued * len(has_room)")
    assert broken(tidy.boolean_multiplication, [good]) == ""


def test_lint_rules_see_every_core_package() -> None:
    """The rules above see files from every core package. An empty list of files would pass every rule."""
    packages = {path.parent.name for path in (ROOT / "refjs" / "core").glob("*/__init__.py")}
    assert {"stream", "raft"} < packages <= {Path(source.name).parts[2] for source in CORE}
