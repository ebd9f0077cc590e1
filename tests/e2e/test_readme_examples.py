"""The Python examples in README.md, run as a reader would run them."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import refjs

ROOT = Path(refjs.__file__).resolve().parents[1]


def example(beginning: str) -> str:
    """Return the example of the README that begins with ``beginning``."""
    blocks: list[str] = re.findall(r"```python\n(.*?)```", (ROOT / "README.md").read_text(encoding="utf-8"), re.DOTALL)
    [found] = [block for block in blocks if block.startswith(beginning)]
    return found


def test_readme_fixture_example_passes(tmp_path: Path) -> None:
    """The test passes in a project that has refjs installed."""
    (tmp_path / "test_orders.py").write_text(example("import asyncio"))
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "-p", "refjs.testing.plugin"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
    assert "1 passed" in done.stdout, done.stdout
