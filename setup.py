"""Build refjs as plain Python, or with a compiled core if ``REFJS_CORE=compiled`` is set.

The interpreted core behaves the same, but more slowly.  mypyc compiles the modules that ``[tool.refjs.core]`` in
``pyproject.toml`` lists.  The sources are always installed, for readers and type checkers.  An editable installation is
never compiled, so that edits take effect.

A compiled core is kept in ``build/core``.  Later builds of the same sources reuse it, unless ``REFJS_CORE=python`` is
set.  Otherwise ``pip install ".[sim]"``, which adds an extra, would replace a compiled core with the interpreted one.
After a change, a rebuild compiles only the files whose generated C code has changed.
"""

from __future__ import annotations

import os
import platform
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import tomllib
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from hashlib import sha256
from importlib.util import find_spec
from pathlib import Path
from typing import Final, final

from setuptools import Distribution, Extension, find_packages, setup
from setuptools.command.build_ext import build_ext
from setuptools.command.build_py import build_py

ROOT: Final = Path(__file__).resolve().parent
CORE: Final = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["tool"]["refjs"]["core"]
TRANSLATED: Final = Path("build/mypyc")
KEPT: Final = Path("build/core")
TRANSLATOR: Final = ["mypy[mypyc]>=2.4,<2.5", "msgspec", "simpy"]  # mypyc needs the last two's types
_MYPYC_FILES: Final = ("benchmarks/mypyc.ini", "benchmarks/reuse.py")
WANTED: Final = os.environ.get("REFJS_CORE", "")
OPT_LEVEL: Final = os.environ.get("MYPYC_OPT_LEVEL", "1")
"""The C compiler's optimisation level.  Level 1 runs as fast as level 2, and builds in a fifth less time."""
_FILES_PER_UNIT: Final = 20
"""The number of C files that are compiled as one."""

LINKED: Final = {"refjs.models": "models", "refjs.conform.spec": "docs/spec"}
"""The packages that are symbolic links in a clone, and the folders that they point to."""

_FLAGS: Final = [
    "-fcommon",
    "-freorder-functions",
    "-fvisibility=hidden",
    "-fno-semantic-interposition",
    "-fno-plt",
]
"""Each flag is passed only if the compiler accepts it.

``-fcommon`` is needed because a mypyc header defines the same variable in every file of a library.
``-freorder-functions`` moves the functions that ``_write_header`` marks as cold out of the way.  The other flags allow
direct calls and inlining, which is safe because no other program calls the core's C functions."""

_SKIPPED_PASSES: Final = [
    "-fno-dse",
    "-fno-forward-propagate",
    "-fno-if-conversion",
    "-fno-if-conversion2",
    "-fno-ipa-modref",
    "-fno-ipa-pure-const",
    "-fno-thread-jumps",
    "-fno-tree-bit-ccp",
    "-fno-tree-dominator-opts",
    "-fno-tree-dse",
    "-fno-tree-loop-optimize",
    "-fno-tree-pta",
    "-fno-tree-reassoc",
    "-fno-tree-sink",
    "-fno-tree-slsr",
]
"""The passes of GCC that level 1 skips.  They take a quarter of its time, and gain little in code that mostly calls
Python's C API."""

_ALWAYS_LOADED: Final = ("account", "broker", "engine", "storage", "subject", "types", "wire")
"""The packages that a server loads almost completely at startup."""

_RELATIVE_RELOCATIONS: Final = (2, 36)
"""The first glibc version that supports packed relocations, which make the core a megabyte smaller."""

_FREED_AT_ONCE: Final = """\
#include <Python.h>
#include <CPy.h>
#undef CPy_TRASHCAN_BEGIN
#define CPy_TRASHCAN_BEGIN(op, dealloc) \\
    Py_TRASHCAN_BEGIN(op, (PyObject_IS_GC((PyObject *)(op)) ? (destructor)(dealloc) : NULL))
"""

_ONCE: Final = """\
extern char CPyDef_MODULE_____top_level__(void) __attribute__((cold));
extern int CPyExec_MODULE(PyObject *) __attribute__((cold));
static int CPyExec_MODULE__impl(PyObject *) __attribute__((cold, unused));
extern PyObject *CPyInit_MODULE(void) __attribute__((cold));
extern PyObject *CPyInitOnly_MODULE(void) __attribute__((cold));
"""


def compiler() -> list[str]:
    """Return the command of the C compiler that setuptools will use."""
    return shlex.split(os.environ.get("CC") or str(sysconfig.get_config_var("CC") or "cc"))


def find_obstacle() -> str:
    """Return the reason why ``REFJS_CORE`` cannot be obeyed here, or an empty string if it can."""
    if WANTED not in ("", "python", "compiled"):
        return f"REFJS_CORE must be compiled or python, not {WANTED!r}"
    if not must_compile():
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


@cache
def kept_core() -> Path:
    """Return the folder for the core that is compiled from the current sources, for this Python and these flags."""
    settings = [sys.version, sysconfig.get_config_var("EXT_SUFFIX"), OPT_LEVEL, os.environ.get("CFLAGS"), CORE]
    digest = sha256(repr(settings).encode())
    # mypyc builds constants and types of interpreted modules into the core, so every source file counts.
    sources = [path for folder in ("refjs", "sim", "models") for path in sorted(Path(folder).rglob("*.py"))]
    for path in [*sources, *map(Path, ("setup.py", *_MYPYC_FILES))]:
        digest.update(path.as_posix().encode() + b"\0" + path.read_bytes())
    return KEPT / digest.hexdigest()[:32]


def has_kept_core() -> bool:
    """Return whether an earlier build has compiled the current sources."""
    return KEPT.is_dir() and kept_core().is_dir()


def includes_core() -> bool:
    """Return whether the package gets a compiled core."""
    return WANTED == "compiled" or (not WANTED and has_kept_core())


def must_compile() -> bool:
    """Return whether this build runs mypyc and the C compiler."""
    return WANTED == "compiled" and not has_kept_core()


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

    modules = core_modules()
    options = [f"--config-file={ROOT / 'benchmarks/mypyc.ini'}", *modules]
    made = mypycify(
        options,
        opt_level=OPT_LEVEL,
        debug_level="0",
        multi_file=True,
        separate=libraries(modules),
        target_dir=str(TRANSLATED),
    )
    header = _write_header(modules)
    helpers = {str(path) for path in TRANSLATED.glob("*_extra_ops.c")}
    for extension in made:
        extension.include_dirs.append(str(TRANSLATED.joinpath(*extension.name.split(".")[:-1])))
        extension.extra_compile_args = [*extension.extra_compile_args, *filter(accepts, _FLAGS)]
        extension.extra_link_args = [*extension.extra_link_args, *_link_flags()]
        if extension.name.endswith("__mypyc"):  # the other extensions only load this library
            extension.extra_compile_args += ["-include", str(header)]
            extension.extra_compile_args += filter(accepts, _SKIPPED_PASSES if OPT_LEVEL == "1" else [])
            # mypyc omits the helper files of modules that it took from its cache.
            extension.sources = sorted({*map(str, extension.sources), *helpers}, key=_link_order)
            _join_modules(extension)
    return [extension for extension in made if isinstance(extension, Extension)]


def _join_modules(extension: Extension) -> None:
    """Replace the C files of the modules with a few files that include them.

    Each file starts with megabytes of headers, and parsing those for every module would take a third of the time.
    """
    modules = [Path(source) for source in extension.sources if "___" in Path(source).name]
    extension.sources = [source for source in extension.sources if Path(source) not in modules]
    for start in range(0, len(modules), _FILES_PER_UNIT):
        members = modules[start : start + _FILES_PER_UNIT]
        unit = TRANSLATED / f"{extension.name}.{start}.c"
        text = "".join(f'#include "{path.resolve()}" /* {path.stat().st_mtime_ns} */\n' for path in members)
        _write_if_changed(unit, text)  # The times make the text change if a member has changed.
        extension.sources.append(str(unit))


def _write_if_changed(path: Path, text: str) -> None:
    if not path.exists() or path.read_text(encoding="utf-8") != text:
        path.write_text(text, encoding="utf-8")


def _link_order(source: str | os.PathLike[str]) -> tuple[bool, str]:
    """Return a sort key that links the code that every server needs into one contiguous block."""
    name = str(source)
    return not any(f"refjs___core___{package}___" in name for package in _ALWAYS_LOADED), name


def _link_flags() -> list[str]:
    """Return the linker flags.  An older linker only warns about an unknown ``-z`` keyword."""
    library, version = platform.libc_ver()
    known = library == "glibc" and tuple(map(int, version.split(".")[:2])) >= _RELATIVE_RELOCATIONS
    return ["-Wl,-z,pack-relative-relocs"] if known else []


def _write_header(modules: list[str]) -> Path:
    """Write the header that is included first in every C file of the core.

    The header marks module initialisation as cold code, which reduces a server's resident memory.  It also bypasses
    Python's deferred deallocation for objects that the garbage collector does not track (``benchmarks/reuse.py``).
    Those objects have no room for the list pointers that deferred deallocation needs, and mypyc does not check this.
    """
    names = [module.removesuffix(".py").replace("/", "___") for module in modules]
    text = _FREED_AT_ONCE + "".join([_ONCE.replace("MODULE", name) for name in names])
    header = TRANSLATED / "first.h"
    _write_if_changed(header, text)
    return header


def _newest(names: list[str]) -> float:
    return max(Path(name).stat().st_mtime for name in names)


@final
class Everything(Distribution):
    """The distribution, which is platform-specific if the core is compiled."""

    def has_ext_modules(self) -> bool:
        """Return whether the package gets a compiled core."""
        return includes_core()


@final
class BuildCore(build_ext):
    """Compiles the changed files in parallel, one per processor."""

    def run(self) -> None:
        """Add the compiled core to the package, unless this is an editable installation."""
        if self.editable_mode:
            return
        if self.inplace:
            self._compile_core()
        elif has_kept_core():
            shutil.copytree(kept_core(), self.build_lib, dirs_exist_ok=True)
        else:
            self._compile_core()
            self._keep_core()

    def _compile_core(self) -> None:
        self.distribution.ext_modules = [*extensions()]
        vars(self)["swig_opts"] = None  # as before the first time
        self.finalize_options()
        self._forget_others()
        super().run()

    def _keep_core(self) -> None:
        """Copy the libraries to ``kept_core()``, in place of any older core.  It appears only when complete."""
        shutil.rmtree(KEPT, ignore_errors=True)
        for extension in self.extensions:
            copy = KEPT / "incomplete" / self.get_ext_filename(extension.name)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(self.get_ext_fullpath(extension.name), copy)
        (KEPT / "incomplete").rename(kept_core())

    def _forget_others(self) -> None:
        """After an in-place build, remove the libraries of modules that are no longer compiled."""
        wanted = {Path(self.get_ext_fullpath(extension.name)).resolve() for extension in self.extensions}
        packages = {extension.name.partition(".")[0] for extension in self.extensions} if self.inplace else ()
        for found in (path.resolve() for name in packages for path in Path(name).rglob("*.so")):
            if found not in wanted:
                found.unlink()

    def build_extensions(self) -> None:
        """Compile all files, then link all libraries."""
        users = {source: extension for extension in self.extensions for source in extension.sources}
        with ThreadPoolExecutor(os.cpu_count()) as pool:
            objects = dict(zip(users, pool.map(self._compiled, users, users.values()), strict=True))
            for extension in self.extensions:
                extension.extra_objects = extension.depends = [objects[source] for source in extension.sources]
                extension.sources = []
            list(pool.map(self.build_extension, self.extensions))

    def _compiled(self, source: str, extension: Extension) -> str:
        """Return the object file of ``source``, compiling it if it or a dependency has changed."""
        (made,) = self.compiler.object_filenames([source], output_dir=self.build_temp)
        read = [source, *extension.depends, __file__]
        if not Path(made).exists() or _newest(read) > _newest([made]):
            self.compiler.compile(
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
        setup_requires=TRANSLATOR if must_compile() and find_spec("mypyc") is None else [],
    )
