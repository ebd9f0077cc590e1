"""``python -m tools.other_python`` prints an interpreter of another minor release that can run the simulator.

The interpreter gets its own environment in ``build``, with the packages that the simulator needs. If there is no other
Python, nothing is printed.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from shutil import which
from typing import Final

ROOT: Final = Path(__file__).parents[1]
HOME: Final = ROOT / "build" / "other-python"
NAMES: Final = ("python3.14", "python3.13", "python3.12", "python3.11")
NEEDED: Final = ("simpy", "networkx", "msgspec", "numpy", "pyyaml")


def _list_pyenv_interpreters() -> list[str]:
    """Return the interpreters that pyenv has installed. Its commands on PATH work only for the selected version."""
    versions = Path(os.environ.get("PYENV_ROOT") or Path.home() / ".pyenv", "versions")
    return [str(path) for name in NAMES for path in sorted(versions.glob(f"*/bin/{name}"))]


def find() -> str:
    """Return the command of another minor release that has ``venv``, or an empty string."""
    for name in (*filter(which, NAMES), *_list_pyenv_interpreters()):
        reported = subprocess.run(
            [name, "-c", "import ensurepip, venv, sys; print(sys.version_info[1])"],
            capture_output=True,
            text=True,
            check=False,
        ).stdout
        if reported and int(reported) != sys.version_info[1]:
            return name
    return ""


def main() -> None:
    """Prepare the environment, and print its interpreter."""
    python, found = HOME / "bin" / "python", find()
    if not found:
        return
    if not python.exists():
        subprocess.run([found, "-m", "venv", "--clear", str(HOME)], check=True)
    install = [str(python), "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]  # Keeps installed ones.
    subprocess.run([*install, "-c", str(ROOT / "constraints.txt"), *NEEDED], check=True, stdout=sys.stderr)
    print(python)


if __name__ == "__main__":
    main()
