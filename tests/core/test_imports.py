"""The core avoids constructs that are slow, or that fail only when compiled. ``make compiled`` repeats these tests."""

import ast
from importlib import import_module
from pathlib import Path
from pkgutil import walk_packages

import pytest

import refjs.core


@pytest.mark.smoke  # CI runs only the fast tests on the compiled build, and this one takes too long to qualify.
@pytest.mark.parametrize("package", ["refjs", "sim"])
def test_every_module_can_be_imported(package: str) -> None:
    """mypyc accepts some constructs that fail only when their module is loaded."""
    names = [found.name for found in walk_packages(import_module(package).__path__, f"{package}.")]
    assert len(names) > 100
    for name in names:
        if not name.endswith(".__main__"):
            import_module(name)


def test_no_function_of_the_core_binds_two_exception_types_to_one_name() -> None:
    """mypyc gives a name one type per function, so the second handler would raise a ``TypeError``."""
    reused = []
    for path in Path(refjs.core.__file__).parent.rglob("*.py"):
        for function in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(function, ast.FunctionDef):
                handlers = [each for each in ast.walk(function) if isinstance(each, ast.ExceptHandler)]
                bound = {(each.name, ast.unparse(each.type)) for each in handlers if each.name and each.type}
                if len(bound) > len(dict(bound)):
                    reused.append(f"{path.name}: {function.name}")
    assert reused == []


def test_every_class_of_the_core_with_30_attributes_has_slots() -> None:
    """Without slots, CPython then moves the attributes to a dictionary. Two such classes slowed a publish by 5 %."""
    slow = []
    for path in Path(refjs.core.__file__).parent.rglob("*.py"):
        for kind in ast.parse(path.read_text(encoding="utf-8")).body:
            if isinstance(kind, ast.ClassDef):
                stored = [each for each in ast.walk(kind) if isinstance(getattr(each, "ctx", None), ast.Store)]
                names = {ast.unparse(each) for each in stored if not isinstance(each, ast.Subscript)}
                if "__slots__" not in names and sum(name.rpartition(".")[0] == "self" for name in names) >= 30:
                    slow.append(kind.name)
    assert slow == []
