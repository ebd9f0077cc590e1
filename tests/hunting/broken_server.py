"""refjs with rules broken: ``python -m tests.hunting.broken_server NUMBER,NUMBER serve -p 4222 -js``."""

from __future__ import annotations

import runpy
import sys
from collections.abc import Sequence
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import CodeType, ModuleType

from tests.hunting.broken_rules import BROKEN, Broken


def name_of(rule: Broken) -> str:
    """Return the module that a rule stands in, as it is imported."""
    return "refjs." + rule.module.removesuffix(".py").replace("/", ".")


def broken_source(rule: Broken, source: str) -> str:
    """Return ``source`` with the rule broken; raise ``ValueError`` where it does not stand there once."""
    if source.count(rule.sound) != 1:
        raise ValueError(f"{rule.module} does not say once: {rule.sound}")
    return source.replace(rule.sound, rule.broken)


class _Loader(SourceFileLoader):
    """Compiles the broken source of one module, and leaves nothing of it in a cache."""

    rules: Sequence[Broken]

    def get_code(self, fullname: str) -> CodeType:
        path = self.get_filename(fullname)
        source = self.get_data(path).decode()
        for rule in self.rules:
            source = broken_source(rule, source)
        return compile(source, path, "exec")


class _Finder(MetaPathFinder):
    """Finds the modules with broken rules before Python does."""

    def __init__(self, rules: Sequence[Broken]) -> None:
        self._rules = rules

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        rules = [rule for rule in self._rules if name_of(rule) == fullname]
        if not rules:
            return None
        spec = PathFinder.find_spec(fullname, path, target)
        assert spec is not None
        assert spec.origin is not None
        loader = _Loader(fullname, spec.origin)
        loader.rules = rules
        spec.loader = loader
        return spec


def main() -> int:
    """Break the rules that the first argument numbers, and run refjs, or a module behind ``-m``, with the others."""
    sys.meta_path.insert(0, _Finder([BROKEN[int(number)] for number in sys.argv.pop(1).split(",")]))
    if sys.argv[1] == "-m":
        del sys.argv[1]
        runpy.run_module(sys.argv.pop(1), run_name="__main__", alter_sys=True)
        return 0
    from refjs.cli.main import main as run_refjs  # noqa: PLC0415 (the finder comes first)

    return run_refjs()


if __name__ == "__main__":
    sys.exit(main())
