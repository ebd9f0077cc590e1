"""Patches apply to the current source, whatever its comments say, and leave the core as it was."""

import ast
import builtins
import dis
import json
import re
from contextlib import suppress
from functools import cache
from importlib import import_module
from itertools import count
from pathlib import Path
from types import CodeType

import pytest

from refjs.core.stream.duplicate_window import DuplicateWindow
from refjs.models.injection import find_function_code_object
from refjs.support.bad_input import BadInputError
from tests.hunting.broken_rules import BROKEN
from tools.mutants.campaign import scenario_for_patch
from tools.mutants.patch import (
    CATALOGUE,
    Patch,
    Source,
    TimeLimitError,
    apply_mutants,
    cpu_time_limit,
    load_patch_mutants,
    module_path,
    module_source,
    mutant_from_patch,
    read_patches,
)

PLANTED = [each for path in sorted(CATALOGUE.parent.glob("planted*.yaml")) for each in read_patches(path)]
PATCHES = [*read_patches(CATALOGUE), *PLANTED, *BROKEN]
WINDOW = "refjs.core.stream.duplicate_window"
APPENDING = {"module": WINDOW, "sound": "self.ages.append(msg_id)", "faulty": "pass"}
SMALL = Source('''
def total(one, other):
    """Return one + other."""
    # é: one + other
    return (one  # left
            + other)
''')


@cache
def without_prose(module: str) -> bytes:
    return module_source(module).without_comments()


@cache
def words_of_the_core() -> frozenset[str]:
    files = module_path("refjs.__init__").parent.glob("[!m]*/**/*.py")
    return frozenset(word for file in files for word in re.findall(r"(?:\.|def )(\w+)", file.read_text()))


def instructions(code: CodeType) -> list[dis.Instruction]:
    nested = [each for inner in code.co_consts if isinstance(inner, CodeType) for each in instructions(inner)]
    return [*dis.get_instructions(code), *nested]


@pytest.mark.parametrize("patch", [patch for patch in PATCHES if not patch.switch], ids=lambda patch: patch.name)
def test_every_patch_applies_to_the_current_source(patch: Patch) -> None:
    """A patch changes code and not prose. It uses no removed name, because a NameError would look like a kill."""
    mutant, source = mutant_from_patch(patch), module_source(patch.module)
    assert mutant.edit is not None
    code = find_function_code_object(compile(source.with_edits([mutant.edit]), patch.module, "exec"), mutant.function)
    known, used = vars(builtins) | vars(import_module(patch.module)), instructions(code)
    imports = re.findall(r"from (\S+) import (\w+)", mutant.after)

    assert {each.argval for each in used if each.opname == "LOAD_GLOBAL"} <= known.keys()
    assert set(re.findall(r"\.([A-Za-z_]\w*)", mutant.after)) <= words_of_the_core()
    assert all(hasattr(import_module(module), name) for module, name in imports)
    assert "#" not in patch.sound
    assert without_prose(patch.module)[mutant.edit.begin : mutant.edit.end].strip() or patch.faulty is None


def test_catalogues_have_unique_names_and_valid_scenarios() -> None:
    """Results are saved by name, broken rules are selected by number, and each scenario and trigger exists."""
    assert len({patch.name for patch in PATCHES}) == len(PATCHES) >= 182
    assert [patch.name for patch in BROKEN] == [f"rule {number}" for number in range(len(BROKEN))]
    assert len({(patch.module, patch.function, patch.sound, patch.faulty) for patch in BROKEN}) == len(BROKEN)
    for patch in read_patches(CATALOGUE):
        assert scenario_for_patch(patch).setup.servers == patch.servers
        assert patch.killed_by


@pytest.mark.parametrize(
    ("patch", "expected"),
    [
        (Patch(sound="return (one + other)", faulty="return one - other"), ["return one - other"]),
        (Patch(sound="one + other", faulty="0"), ["return 0"]),
        (Patch(function="total", insert="if one:\n    one = 0"), ["if one:\n    one = 0", "return one + other"]),
        (Patch(sound="return", insert="one = 0"), ["one = 0", "return one + other"]),
        (Patch(function="total", append="one = 0"), ["return one + other", "one = 0"]),
    ],
)
def test_comments_docstrings_and_line_breaks_do_not_matter(patch: Patch, expected: list[str]) -> None:
    """The text is found in the code even if the prose repeats it or a comment interrupts it."""
    edit = mutant_from_patch(patch, source=SMALL).edit
    assert edit is not None

    assert [
        ast.unparse(node) for node in Source(SMALL.with_edits([edit]).decode()).functions[0][1].body[1:]
    ] == expected


def test_patches_of_one_function_combine_and_are_undone() -> None:
    """Code that has already imported the function sees both bugs, and only inside the block."""
    renumbering = Patch(WINDOW, function="DuplicateWindow.remember", insert="seq = 7")
    window = DuplicateWindow(5)
    with apply_mutants(mutant_from_patch(Patch(WINDOW, APPENDING["sound"], "pass")), mutant_from_patch(renumbering)):
        window.remember(b"a", 1, 0)
    window.remember(b"b", 2, 0)

    assert ([*window.ages], window.find(b"a", 0), window.find(b"b", 0)) == ([b"b"], 7, 2)


@pytest.mark.parametrize(
    ("patches", "says"),
    [
        (["text"], "is not a list of patches"),
        ([{"module": WINDOW}], "needs exactly one of"),
        ([{"module": WINDOW, "faulty": ""}], "needs `sound`"),
        ([APPENDING | {"module": "refjs.nowhere"}], "'refjs.nowhere' is not a module"),
        ([APPENDING | {"module": ""}], "'' is not a module"),
        ([APPENDING | {"function": "missing"}], "has no function missing"),
        ([APPENDING | {"sound": "self"}], "times, not once"),
        ([APPENDING | {"faulty": "(("}], "patch 1 does not apply"),
        ([APPENDING | {"sound": "from collections import deque"}], "is not inside a function"),
        ([APPENDING, APPENDING], "change the same text"),
    ],
)
def test_a_bad_patch_is_refused(tmp_path: Path, patches: list[object], says: str) -> None:
    """The error gives the reason before anything runs."""
    (tmp_path / "patches.json").write_text(json.dumps(patches))

    with pytest.raises(BadInputError, match=says), apply_mutants(*load_patch_mutants(tmp_path / "patches.json")):
        pass


def test_a_time_limit_is_reported_although_its_error_was_discarded() -> None:
    """Python discards the error if the limit expires in a finalizer."""
    with pytest.raises(TimeLimitError), cpu_time_limit(0.001), suppress(TimeLimitError):
        any(range(0) for _ in count())
