"""``make notebooks``: run every notebook, and check that its stored outputs and figures are current.

``--write`` stores the new outputs instead. ``--other`` runs each notebook with the parameters in ``OTHER``, and checks
its conclusion. The executed notebooks are left in ``build/notebooks``.
"""

import argparse
import ast
import base64
import difflib
import io
import re
import sys
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

import nbformat
import numpy as np
from nbclient import NotebookClient
from nbclient.exceptions import CellExecutionError, CellTimeoutError
from nbformat import NotebookNode
from PIL import Image, ImageChops

ROOT: Final = Path(__file__).parents[1]
SOURCES: Final = ROOT / "notebooks"
TARGETS: Final = ROOT / "build" / "notebooks"
CELL_SECONDS: Final = 300
BYTES_MAX: Final = 200_000
README_FIGURE: Final = ("01_leader_crash.ipynb", SOURCES / "leader_crash.png")
"""The notebook whose first figure the README shows, and the file of that figure."""
_BOTH: Final = ("refjs", "2.15")
OTHER: Final[dict[str, tuple[dict[str, object], str]]] = {
    "01": ({"SEED": 7, "SERVERS": 5, "RELEASES": _BOTH, "DOWN_S": 3}, "| nats-server 2.15"),
    "02": ({"PARTITION_S": 2, "CLIENTS_TOO": True, "SEEDS": (4, 5)}, "caused no split brain"),
    "03": (
        {"RELEASES": _BOTH, "SYNC_INTERVALS": ("1m",), "FAILS_AT_S": 8, "RATE": 2},
        "loses up to 16 acknowledged messages.** These settings lose nothing: none.",
    ),
    "04": (
        {"MESSAGES": 12, "HANDLER_S": 8, "WORKERS": 3, "BATCH": 1, "ACK_WAIT_S": 5},
        "prevent every repeat: ack_wait 16 s.",
    ),
    "05": ({"DUPLICATE_WINDOW_S": 600, "RETRY_DELAYS_S": (300, 0.5, 599.9)}, "protected 3 of 3 retries"),
    "06": (
        {"JOBS": 150, "POISON": (3,), "CRASH_CHANCE": 0.9, "ACK_WAIT_S": 10, "BACKOFF_S": (2, 4, 8), "MAX_DELIVER": 2},
        "gave up on these good jobs",
    ),
    "07": ({"SIZES_GB": (0.5,), "DISK_MB_PER_S": 25, "REPLACED_AFTER_S": 30}, "0.5 GB is safe again after 5"),
    "08": ({"CLIENTS": 2, "INCREMENTS": 5, "THINK_MS": 1, "PAUSE_MS": 5000, "SEED": 2}, "No two increments overlapped"),
    "09": ({"MEDIAN_S": 1, "P99_S": 2, "ACK_WAITS_S": (1, 8)}, "`ack_wait` must be 8 s"),
    "10": ({"OFFLINE_H": 0.1}, "every sale with: no limit; max_age 20m; work queue; work queue of 100"),
    "11": ({"RATE": 5, "PUBLISH_FOR_S": 20, "HANDLER_S": 0.1, "MAX_MSGS": 50}, "The worker missed nothing"),
    "12": ({"DESIGNS": ("east+west",)}, "The east cannot create a stream."),
    "13": ({"RELEASES": _BOTH, "START_UPS_S": (8,)}, "starts in 8 s, the update must wait"),
    "14": ({"FILE": "../examples/applications/not_idempotent.py", "SEEDS": 30}, "was charged 2 times"),
    "15": ({"RELEASES": ("2.15",), "SYNC_INTERVAL": "always"}, "| survives | survives |"),
}
"""For each notebook's number, other parameters and a part of the conclusion that they must lead to."""

_PNG: Final = "image/png"
_HTML: Final = "text/html"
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
        # An inline report is larger than the rest of its notebook, and works only where its scripts may run.
        output.get("data", {}).pop(_HTML, None)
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
    return "\n".join(map(_text, _outputs(notebook))).splitlines()


def _text(output: NotebookNode) -> str:
    data = output.get("data", {})
    return str(output.get("text") or data.get("text/markdown") or data.get("text/plain", ""))


def _code_cells(notebook: NotebookNode) -> list[NotebookNode]:
    return [cell for cell in notebook.cells if cell.cell_type == "code"]


def _names(code: str, context: type[ast.expr_context]) -> set[str]:
    nodes = ast.walk(ast.parse(re.sub(r"^%.*", "", code, flags=re.MULTILINE)))
    return {node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, context)}


def check_layout(notebook: NotebookNode) -> str:
    """Return why a reader could not experiment with ``notebook``, or an empty string."""
    first, *rest = _code_cells(notebook)
    if first.metadata.get("tags") != ["parameters"]:
        return "its first code cell must have the tag `parameters`"
    if not rest or rest[-1].metadata.get("tags") != ["conclusion"]:
        return "its last code cell must have the tag `conclusion`"
    code, parameters = "\n".join(cell.source for cell in rest), _names(first.source, ast.Store)
    ignored = (parameters - _names(code, ast.Load)) | (parameters & _names(code, ast.Store))
    return f"it ignores or overwrites these parameters: {', '.join(sorted(ignored))}" if ignored else ""


def set_parameters(notebook: NotebookNode, values: Mapping[str, object]) -> None:
    """Change the parameter cell as a reader would. Raise ``ValueError`` if it lacks one of the names."""
    cell = _code_cells(notebook)[0]
    unknown = values.keys() - _names(cell.source, ast.Store)
    if unknown:
        raise ValueError(f"the notebook has no parameter {', '.join(sorted(unknown))}")
    cell.source += "".join(f"\n{name} = {value!r}" for name, value in values.items())


def conclusion(notebook: NotebookNode) -> str:
    """Return the output of the cell that computes the conclusion."""
    return "\n".join(map(_text, _code_cells(notebook)[-1].outputs))


def look_alike(one: bytes, other: bytes) -> bool:
    """Return whether two PNG files show the same figure."""
    first, second = (Image.open(io.BytesIO(png)).convert("L") for png in (one, other))
    if first.size != second.size:
        return False
    return sum(ImageChops.difference(first, second).histogram()[_SHADE_TOLERANCE + 1 :]) <= _PIXELS_TOLERANCE


def differences(stored: NotebookNode, executed: NotebookNode) -> list[str]:
    """Return lines that describe how the stored outputs differ from the new ones."""
    found = list(difflib.unified_diff(_lines(stored), _lines(executed), "stored", "executed", lineterm="", n=0))
    if any(_HTML in each.get("data", {}) for each in _outputs(stored)):
        found.insert(0, "Jupyter has saved an inline report in it")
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
    if wrong := check_layout(stored) or _execute_and_save(executed, TARGETS / path.name):
        return wrong
    changes = differences(stored, executed)
    if changes and not writes:
        return "\n".join(["its outputs are out of date; run `make notebooks WRITE=1`, and reread its text", *changes])
    if writes:
        nbformat.write(executed, path)  # type: ignore[no-untyped-call]
        stored = executed
    if path.stat().st_size > BYTES_MAX:
        return f"it has more than {BYTES_MAX:,} bytes; draw fewer or smaller figures"
    return _readme_figure(stored, writes=writes) if path.name == README_FIGURE[0] else ""


def run_with_other_parameters(path: Path, folder: Path = TARGETS / "other") -> str:
    """Execute one notebook with its entry of ``OTHER``. Return what is wrong with it, or an empty string."""
    notebook = nbformat.read(path, as_version=4)  # type: ignore[no-untyped-call]
    usual, (values, expected) = conclusion(notebook), OTHER[path.name[:2]]
    set_parameters(notebook, values)
    if wrong := _execute_and_save(notebook, folder / path.name):
        return wrong
    found = conclusion(notebook)
    if found == usual:
        return "its conclusion does not depend on the parameters"
    return "" if expected in found else f"its conclusion should contain {expected!r}, but is:\n{found}"


def _execute_and_save(notebook: NotebookNode, target: Path) -> str:
    try:
        execute(notebook)
    except (CellExecutionError, CellTimeoutError) as error:
        return str(error)
    finally:
        target.parent.mkdir(parents=True, exist_ok=True)
        nbformat.write(notebook, target)  # type: ignore[no-untyped-call]
    return ""


def _readme_figure(notebook: NotebookNode, *, writes: bool) -> str:
    file, figure = README_FIGURE[1], figures(notebook)[0]
    if writes:
        file.write_bytes(figure)
    return "" if file.read_bytes() == figure else f"{file.name} is not its first figure; run `make notebooks WRITE=1`"


def main() -> int:
    """Run the notebooks, and return the number that failed as the exit code."""
    parser = argparse.ArgumentParser(prog="python -m tools.notebooks", description=__doc__)
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--write", action="store_true", help="store the new outputs in the notebooks")
    mode.add_argument("--other", action="store_true", help="use a second set of parameters, and check the conclusions")
    parser.add_argument("prefixes", nargs="*", help="run only the notebooks whose names start with these")
    args = parser.parse_args()
    failed = 0
    paths = [path for path in sorted(SOURCES.glob("*.ipynb")) if path.name.startswith(tuple(args.prefixes or [""]))]
    for path in paths:
        started = time.monotonic()
        wrong = run_with_other_parameters(path) if args.other else run(path, writes=args.write)
        failed += bool(wrong)
        print(f"{path.name}: {'FAILED' if wrong else 'ok'} in {time.monotonic() - started:.1f} s", wrong, flush=True)
    print(f"{len(paths) - failed} passed, {failed} failed; executed copies are in {TARGETS.relative_to(ROOT)}")
    return failed


if __name__ == "__main__":
    sys.exit(main())
