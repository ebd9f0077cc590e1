"""``python -m tools.newcomer COMMAND...``: run a command in a fresh clone, as on a bare machine.

The environment has an empty home directory and an empty cache.  Its PATH has only Python, make and basic shell
utilities: no Go, Node.js, SPIN or C compiler.  Only the settings that pip needs to reach its index are kept.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[1]
UTILITIES: Final = (
    *("awk", "basename", "bash", "cat", "chmod", "cp", "cut", "dirname", "env", "false", "find", "grep", "head", "ln"),
    *("ls", "make", "mkdir", "mv", "rm", "sed", "sh", "sleep", "sort", "tail", "touch", "tr", "true", "uname"),
)
_KEPT: Final = re.compile(r"(PIP|UV|SSL_CERT|LC)_\w+|\w+_(PROXY|proxy|CA_BUNDLE)|LANG|TERM|NO_COLOR")
_NOT_KEPT: Final = ("PIP_CACHE_DIR", "UV_CACHE_DIR")


def environment(folder: Path, *programs: str) -> dict[str, str]:
    """Create a bare machine's directories in ``folder`` and return its environment.  Add ``programs`` to its PATH."""
    home, cache, tools, temporary = folder / "home", folder / "cache", folder / "bin", folder / "tmp"
    for each in (home, cache, tools, temporary):
        each.mkdir(parents=True)
    (tools / "python3").symlink_to(Path(sys.executable).resolve())
    for program in (*UTILITIES, *programs):
        if found := shutil.which(program):
            (tools / program).symlink_to(found)
    kept = {name: value for name, value in os.environ.items() if _KEPT.fullmatch(name) and name not in _NOT_KEPT}
    own = {"HOME": str(home), "XDG_CACHE_HOME": str(cache), "PATH": str(tools), "TMPDIR": str(temporary)}
    return _pip_configuration() | kept | own


def _pip_configuration() -> dict[str, str]:
    """Return a variable that points pip to the user's own configuration file, which may name an index."""
    folders = (Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config", "pip"), Path.home() / ".pip")
    found = [path for folder in folders if (path := folder / "pip.conf").is_file()]
    return {"PIP_CONFIG_FILE": str(found[0])} if found else {}


def clone(folder: Path) -> Path:
    """Clone the current commit of this repository into ``folder``, and return the clone."""
    subprocess.run(["git", "clone", "--quiet", "-c", "advice.detachedHead=false", ROOT, folder / "refjs"], check=True)
    return folder / "refjs"


def main(command: list[str]) -> int:
    """Run ``command`` and return its exit code."""
    if not command:
        print("Name a command, for example: python -m tools.newcomer make test", file=sys.stderr)
        return 2
    with tempfile.TemporaryDirectory(prefix="refjs-newcomer-") as name:
        folder = Path(name)
        return subprocess.run(command, cwd=clone(folder), env=environment(folder / "machine"), check=False).returncode


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
