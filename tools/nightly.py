"""``make nightly``: run all tests with many new random examples, one named part after another.

Each argument is the name of a part or a path of tests. The default is every part. A part should take less than an hour
on two cores, so the summary says if one needs splitting.
"""

import argparse
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[1]
PARTS: Final = {
    "accounts": ("tests/core/account",),
    "consumers": ("tests/core/consumer", "tests/core/subject"),
    "storage": ("tests/core/replica", "tests/core/storage", "tests/core/stream"),
    "cluster": ("tests/core/cluster",),
    "core": ("tests/core",),
    "reference": ("tests/reference",),
    "findings": ("tests/search",),
    "models": ("tests/models",),
    "mutants": ("tests/sim/mutants",),
    "sim-tools": ("tests/sim/app", "tests/sim/nats_server", "tests/sim/real", "tests/sim/whatif"),
    "sim": ("tests/sim",),
    "clients": ("tests/conform_client",),
    "conform": ("tests/conform",),
    "layouts": ("tests/differential/layouts",),
    "differential-streams": ("tests/differential/streams",),
    "differential": ("tests/differential",),
    "e2e-cluster": ("tests/e2e/cluster",),
    "e2e": ("tests/e2e",),
    "examples": ("tests/interop",),
    "release": ("tests/release",),
    "other": ("tests",),
}
"""The folders of each part. A test belongs to the part with the innermost folder, so every test is in exactly one."""
_MINUTES_MAX: Final = 60


def select_tests(part: str) -> list[str]:
    """Return the arguments with which pytest runs a part. Anything else is taken for a path."""
    if part not in PARTS:
        return [part]
    others = [folder for name, folders in PARTS.items() if name != part for folder in folders]
    inner = [folder for folder in others if folder.startswith(tuple(f"{own}/" for own in PARTS[part]))]
    return [*PARTS[part], *(f"--ignore={folder}" for folder in inner)]


def run_part(part: str) -> tuple[bool, str]:
    """Run a part. Return whether it passed, and its line of the summary."""
    print(f"### {part}", flush=True)
    command = [sys.executable, "-m", "pytest", "-q", "-n", "2", "--dist", "worksteal", "-m", "not interop"]
    environment = os.environ | {"HYPOTHESIS_PROFILE": "nightly"}
    started = time.monotonic()
    has_passed = subprocess.run([*command, *select_tests(part)], cwd=ROOT, env=environment, check=False).returncode == 0
    minutes = (time.monotonic() - started) / 60
    line = f"{part}: {'passed' if has_passed else 'FAILED'} in {minutes:.0f} min"
    if part in PARTS and minutes > _MINUTES_MAX:
        line += "; split this part in tools/nightly.py"
    return has_passed, line


def main(arguments: list[str]) -> int:
    """Run the parts, and return 1 if one of them failed."""
    parser = argparse.ArgumentParser(prog="python -m tools.nightly", description=__doc__)
    parser.add_argument("parts", nargs="*", default=list(PARTS), metavar="PART", help=", ".join(PARTS))
    parts = parser.parse_args(arguments).parts
    for part in parts:
        if part not in PARTS and not (ROOT / part.partition("::")[0]).exists():
            parser.error(f"{part!r} is neither a path nor one of these parts: {', '.join(PARTS)}")
    try:
        results = [run_part(part) for part in parts]
    except KeyboardInterrupt:
        return 130
    print(*(line for _, line in results), sep="\n")
    return int(not all(has_passed for has_passed, _ in results))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
