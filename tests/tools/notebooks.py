"""``make notebooks``: run every notebook, and check that its stored outputs and figures are current.

``--write`` stores the new outputs instead. The executed notebooks are also left in ``build/notebooks``.
"""

from __future__ import annotations

import argparse
import base64
import difflib
import io
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import nbformat
import numpy as np
from nbclient import NotebookClient
from nbclient.exceptions import CellExecutionError, CellTimeoutError
from nbformat import NotebookNode
from PIL import Image, ImageChops

ROOT: Final = Path(__file__).parents[2]
SOURCES: Final = ROOT / "notebooks"
TARGETS: Final = ROOT / "build" / "notebooks"
CELL_SECONDS: Final = 300
BYTES_MAX: Final = 200_000
README_FIGURE: Final = ("01_leader_crash.ipynb", SOURCES / "leader_crash.png")
"""The notebook whose first figure the README shows, and the file of that figure."""

_PNG: Final = "image/png"
_COLORS: Final = 40
_SHADE_TOLERANCE: Final = 48
"""Two pixels count as equal if their grey levels differ by at most this much, because antialiasing varies."""
_PIXELS_TOLERANCE: Final = 20
_DIFF_LINES: Final = 12


def execute(notebook: NotebookNode) -> None:
    """Replace the outputs of ``notebook`` with new ones that are small and contain no timestamps."""
    resources = {"metadata": {"path": str(SOURCES)}}
    metadata = notebook.metadata.copy()
    options = {"timeout": CELL_SECONDS, "record_timing": False, "coalesce_streams": True}
    NotebookClient(notebook, kernel_name="python3", resources=resources, **options).execute()
    notebook.metadata = metadata  # The kernel adds the Python version.
    for cell in notebook.cells:
        # stderr carries only progress lines and notices that depend on the machine.
        if "outputs" in cell:
            cell.outputs = [output for output in cell.outputs if output.get("name") != "stderr"]
    for output in _outputs(notebook):
        if _PNG in output.get("data", {}):
            output.data[_PNG] = base64.b64encode(_compressed(base64.b64decode(output.data[_PNG]))).decode()


def _compressed(png: bytes) -> bytes:
    """Return the image with a palette, which makes it about a third of its size.

    The palette has the most frequent colours exactly. The other entries are spread out, so that a rare colour, such as
    that of a single lost message, survives.
    """
    image = Image.open(io.BytesIO(png)).convert("RGB")
    pixels = np.asarray(image, dtype=np.int32) @ (1 << 16, 1 << 8, 1)
    packed, places, counts = np.unique(pixels, return_inverse=True, return_counts=True)
    colors = (packed[:, None] >> (16, 8, 0)) & 255
    spread = np.reshape(image.quantize(_COLORS, Image.Quantize.MAXCOVERAGE).getpalette() or [], (-1, 3))
    palette = np.concatenate([colors[np.argsort(-counts, kind="stable")[:_COLORS]], spread])
    nearest = ((colors[:, None] - palette) ** 2).sum(axis=2).argmin(axis=1)
    indexed = Image.fromarray(nearest[places].reshape(pixels.shape).astype(np.uint8))
    indexed.putpalette(palette.flatten().tolist())
    smaller = io.BytesIO()
    indexed.save(smaller, "PNG", optimize=True)
    return smaller.getvalue()


def _outputs(notebook: NotebookNode) -> Iterator[NotebookNode]:
    for cell in notebook.cells:
        yield from cell.get("outputs", ())


def figures(notebook: NotebookNode) -> list[bytes]:
    """Return the figures of ``notebook`` as PNG files."""
    return [base64.b64decode(each.data[_PNG]) for each in _outputs(notebook) if _PNG in each.get("data", {})]


def _lines(notebook: NotebookNode) -> list[str]:
    texts = [each.get("text") or each.get("data", {}).get("text/plain", "") for each in _outputs(notebook)]
    return "\n".join(texts).splitlines()


def look_alike(one: bytes, other: bytes) -> bool:
    """Return whether two PNG files show the same figure."""
    first, second = (Image.open(io.BytesIO(png)).convert("L") for png in (one, other))
    if first.size != second.size:
        return False
    return sum(ImageChops.difference(first, second).histogram()[_SHADE_TOLERANCE + 1 :]) <= _PIXELS_TOLERANCE


def differences(stored: NotebookNode, executed: NotebookNode) -> list[str]:
    """Return lines that describe how the stored outputs differ from the new ones."""
    found = list(difflib.unified_diff(_lines(stored), _lines(executed), "stored", "executed", lineterm="", n=0))
    old, new = figures(stored), figures(executed)
    if len(old) != len(new):
        return [*found[:_DIFF_LINES], f"{len(old)} figures are stored, but the notebook draws {len(new)}"]
    pairs = enumerate(zip(old, new, strict=True), 1)
    return [*found[:_DIFF_LINES], *(f"figure {number} has changed" for number, pair in pairs if not look_alike(*pair))]


def run(path: Path, *, writes: bool) -> str:
    """Execute one notebook. Return what is wrong with it, or an empty string."""
    if f"({path.name})" not in (SOURCES / "README.md").read_text("utf-8"):
        return "notebooks/README.md does not list it"
    stored, executed = (nbformat.read(path, as_version=4) for _ in range(2))  # type: ignore[no-untyped-call]
    try:
        execute(executed)
    except (CellExecutionError, CellTimeoutError) as error:
        return str(error)
    finally:
        TARGETS.mkdir(parents=True, exist_ok=True)
        nbformat.write(executed, TARGETS / path.name)  # type: ignore[no-untyped-call]
    changes = differences(stored, executed)
    if changes and not writes:
        return "\n".join(["its outputs are out of date; run `make notebooks WRITE=1`, and reread its text", *changes])
    if writes:
        nbformat.write(executed, path)  # type: ignore[no-untyped-call]
        stored = executed
    if path.stat().st_size > BYTES_MAX:
        return f"it has more than {BYTES_MAX:,} bytes; draw fewer or smaller figures"
    return _readme_figure(stored, writes=writes) if path.name == README_FIGURE[0] else ""


def _readme_figure(notebook: NotebookNode, *, writes: bool) -> str:
    file, figure = README_FIGURE[1], figures(notebook)[0]
    if writes:
        file.write_bytes(figure)
    return "" if file.read_bytes() == figure else f"{file.name} is not its first figure; run `make notebooks WRITE=1`"


def main() -> int:
    """Run the notebooks, and return the number that failed as the exit code."""
    parser = argparse.ArgumentParser(prog="python -m tests.tools.notebooks", description=__doc__)
    parser.add_argument("--write", action="store_true", help="store the new outputs in the notebooks")
    parser.add_argument("prefixes", nargs="*", help="run only the notebooks whose names start with these")
    args = parser.parse_args()
    failed = 0
    paths = [path for path in sorted(SOURCES.glob("*.ipynb")) if path.name.startswith(tuple(args.prefixes or [""]))]
    for path in paths:
        started = time.monotonic()
        wrong = run(path, writes=args.write)
        failed += bool(wrong)
        print(f"{path.name}: {'FAILED' if wrong else 'ok'} in {time.monotonic() - started:.1f} s", wrong, flush=True)
    print(f"{len(paths) - failed} passed, {failed} failed; executed copies are in {TARGETS.relative_to(ROOT)}")
    return failed


if __name__ == "__main__":
    sys.exit(main())
