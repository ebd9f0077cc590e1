"""Build refjs as plain Python, or with a compiled core if ``REFJS_CORE=compiled`` is set.

The interpreted core behaves the same, but more slowly.  mypyc compiles the modules that ``[tool.refjs.core]`` in
``pyproject.toml`` lists.  The sources are always installed, for readers and type checkers.  An editable installation is
never compiled, so that edits take effect.
"""

import os
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import tomllib
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import Final, final

from setuptools import Distribution, Extension, find_packages, setup
from setuptools.command.build_ext import build_ext
from setuptools.command.build_py import build_py

ROOT: Final = Path(__file__).resolve().parent
CORE: Final = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["tool"]["refjs"]["core"]
TRANSLATED: Final = Path("build/mypyc")
TRANSLATOR: Final = ["mypy[mypyc]>=2.5,<2.6", "msgspec", "simpy"]  # mypyc needs the last two's types
_MYPYC_FILES: Final = ("tools/compiler/mypyc.ini", "tools/compiler/reuse.py")
WANTED: Final = os.environ.get("REFJS_CORE", "")
COMPILES: Final = WANTED == "compiled"
OPT_LEVEL: Final = os.environ.get("MYPYC_OPT_LEVEL", "1")
"""The C compiler's optimisation level.  Level 1 runs as fast as level 2, and builds in a fifth less time."""
_FILES_PER_UNIT: Final = 20
"""The number of C files that are compiled as one."""

LINKED: Final = {"refjs.models": "models", "refjs.conform.spec": "docs/spec"}
"""The packages that are symbolic links in a clone, and the folders that they point to."""

_FLAGS: Final = ["-fcommon", "-fvisibility=hidden", "-fno-semantic-interposition", "-fno-plt"]
"""Each flag is passed only if the compiler accepts it.

``-fcommon`` is needed because a mypyc header defines the same variable in every file of a library.  The other flags
allow direct calls and inlining, which is safe because no other program calls the core's C functions."""

_FREED_AT_ONCE: Final = """\
#include <Python.h>
#include <CPy.h>
#undef CPy_TRASHCAN_BEGIN
#define CPy_TRASHCAN_BEGIN(op, dealloc) \\
    Py_TRASHCAN_BEGIN(op, (PyObject_IS_GC((PyObject *)(op)) ? (destructor)(dealloc) : NULL))
"""
"""A header that bypasses Python's deferred deallocation for the objects that ``tools/compiler/reuse.py`` hides from the
garbage collector.  They have no room for the list pointers that it needs, and mypyc does not check this."""


def compiler() -> list[str]:
    """Return the command of the C compiler that setuptools will use."""
    return shlex.split(os.environ.get("CC") or str(sysconfig.get_config_var("CC") or "cc"))


def find_obstacle() -> str:
    """Return the reason why ``REFJS_CORE`` cannot be obeyed here, or an empty string if it can."""
    if WANTED not in ("", "python", "compiled"):
        return f"REFJS_CORE must be compiled or python, not {WANTED!r}"
    if not COMPILES:
        return ""
    program = compiler()[0]
    if shutil.which(program) is None:
        return f"REFJS_CORE=compiled needs the C compiler {program} (on Debian: apt install gcc)"
    if not Path(sysconfig.get_path("include"), "Python.h").is_file():
        return "REFJS_CORE=compiled needs the headers of Python (on Debian: apt install python3-dev)"
    return ""


@cache
def accepts(flag: str) -> bool:
    """Return whether the compiler accepts ``flag`` without a warning."""
    with tempfile.TemporaryDirectory() as folder:
        source = Path(folder, "probe.c")
        source.write_text("int probe;\n", encoding="ascii")
        command = [*compiler(), "-Werror", flag, "-c", str(source), "-o", str(source.with_suffix(".o"))]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0  # noqa: S603 - the user's CC


def layout() -> tuple[list[str], dict[str, str]]:
    """Return the packages to install, and the folders of the packages that are not under their own name.

    In a clone made with ``core.symlinks=false``, each link in ``LINKED`` is a text file.  Those packages are then read
    from the link's target.
    """
    unlinked = {name: target for name, target in LINKED.items() if not Path(*name.split(".")).is_dir()}
    packages = {*find_packages(include=["refjs", "refjs.*", "sim", "sim.*"]), *LINKED}
    for name, target in unlinked.items():
        packages.update(f"{name}.{inner}" for inner in find_packages(target))
    return sorted(packages), unlinked


def core_modules() -> list[str]:
    """Return the files to compile, relative to the root.  No ``__init__.py`` is compiled."""
    return sorted(_modules(CORE["compiled"]) - _modules(CORE["interpreted"]))


def _modules(names: list[str]) -> set[str]:
    found = (path for name in names for path in [*Path(name).rglob("*.py"), Path(f"{name}.py")] if path.is_file())
    return {path.as_posix() for path in found if path.name != "__init__.py"}


def libraries(modules: list[str]) -> list[tuple[list[str], str | None]]:
    """Group the modules into shared libraries: one for the server and one for the simulator."""
    packages = sorted({module.partition("/")[0] for module in modules})
    return [([module for module in modules if module.startswith(f"{name}/")], f"{name}.core") for name in packages]


def extensions() -> list[Extension]:
    """Translate the core to C with mypyc, and return the extensions to compile."""
    from mypyc.build import mypycify  # noqa: PLC0415 - installed only for a compiling build

    shutil.rmtree(TRANSLATED, ignore_errors=True)  # mypyc omits the helper files of the modules in its cache.
    modules = core_modules()
    made = mypycify(
        [f"--config-file={ROOT / _MYPYC_FILES[0]}", f"--cache-dir={TRANSLATED / 'cache'}", *modules],
        opt_level=OPT_LEVEL,
        debug_level="0",
        multi_file=True,
        separate=libraries(modules),
        target_dir=str(TRANSLATED),
    )
    header = TRANSLATED / "first.h"
    header.write_text(_FREED_AT_ONCE, encoding="ascii")
    for extension in made:
        extension.include_dirs.append(str(TRANSLATED.joinpath(*extension.name.split(".")[:-1])))
        extension.extra_compile_args = [*extension.extra_compile_args, *filter(accepts, _FLAGS)]
        if extension.name.endswith("__mypyc"):  # the other extensions only load this library
            extension.extra_compile_args += ["-include", str(header)]
            _join_modules(extension)
    return [extension for extension in made if isinstance(extension, Extension)]


def _join_modules(extension: Extension) -> None:
    """Replace the C files of the modules with a few files that include them.

    Each file starts with megabytes of headers, and parsing those for every module would take a third of the time.
    """
    modules = sorted(Path(source) for source in extension.sources if "___" in Path(source).name)
    extension.sources = [source for source in extension.sources if Path(source) not in modules]
    for start in range(0, len(modules), _FILES_PER_UNIT):
        unit = TRANSLATED / f"{extension.name}.{start}.c"
        lines = [f'#include "{path.resolve()}"\n' for path in modules[start : start + _FILES_PER_UNIT]]
        unit.write_text("".join(lines), encoding="utf-8")
        extension.sources.append(str(unit))


@final
class Everything(Distribution):
    """The distribution, which is platform-specific if the core is compiled."""

    def has_ext_modules(self) -> bool:
        """Return whether the package gets a compiled core."""
        return COMPILES


@final
class BuildCore(build_ext):
    """Compiles the C files in parallel.  setuptools would compile all files of one library on one processor."""

    def run(self) -> None:
        """Add the compiled core to the package, unless this is an editable installation."""
        if self.editable_mode:
            return
        self.distribution.ext_modules = [*extensions()]
        vars(self)["swig_opts"] = None  # as before the first time
        self.finalize_options()
        self.force = True
        super().run()

    def build_extensions(self) -> None:
        """Compile all files, then link all libraries."""
        users = {source: extension for extension in self.extensions for source in extension.sources}
        with ThreadPoolExecutor(os.cpu_count()) as pool:
            objects = dict(zip(users, pool.map(self._compile_file, users, users.values()), strict=True))
            for extension in self.extensions:
                extension.extra_objects = [objects[source] for source in extension.sources]
                extension.sources = []
            list(pool.map(self.build_extension, self.extensions))

    def _compile_file(self, source: str, extension: Extension) -> str:
        (made,) = self.compiler.compile(
            [source],
            output_dir=self.build_temp,
            include_dirs=extension.include_dirs,
            extra_postargs=extension.extra_compile_args,
        )
        return str(made)


@final
class BuildClean(build_py):
    """Copies the packages into an empty folder.

    ``pip install .`` builds in ``build/lib``, and setuptools never cleans that folder.  After a ``git pull``, modules
    and vectors that have moved would otherwise also be installed under their old names.
    """

    def run(self) -> None:
        """Remove the output of any earlier build, then build."""
        if not self.editable_mode:
            shutil.rmtree(self.build_lib, ignore_errors=True)
        super().run()

    def get_source_files(self) -> list[str]:
        """Return the files of a source distribution, including those needed to compile it."""
        sources: list[str] = super().get_source_files()  # type: ignore[no-untyped-call]
        return [*sources, *_MYPYC_FILES]


if __name__ == "__main__":
    if obstacle := find_obstacle():
        sys.exit(f"refjs: {obstacle}")
    names, folders = layout()
    setup(
        packages=names,
        package_dir=folders,
        distclass=Everything,
        cmdclass={"build_py": BuildClean, "build_ext": BuildCore},
        setup_requires=TRANSLATOR if COMPILES and find_spec("mypyc") is None else [],
    )
