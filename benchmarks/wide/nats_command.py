"""Runs the ``nats`` command, and reads the times that ``nats bench`` prints."""

import re
import shutil
import subprocess
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from typing import Final

from benchmarks.cases import ROOT, MeasurementError

NATS_COMMAND: Final = "github.com/nats-io/natscli/nats@v0.5.1"
RUN_SECONDS: Final = 60
_BUILT: Final = ROOT / "build" / "interop" / "nats"
_RATE: Final = re.compile(r"stats: ([\d,]+) msgs/sec")


@cache
def find_nats_command() -> Path | None:
    """Return the ``nats`` command on PATH, or else build it with Go. Return None if neither is possible."""
    found = shutil.which("nats")
    if found is None and not _BUILT.exists() and shutil.which("go"):
        subprocess.run(["env", f"GOBIN={_BUILT.parent}", "go", "install", NATS_COMMAND], check=False)
    return Path(found) if found else _BUILT if _BUILT.exists() else None


def run_command(command: Sequence[str]) -> str:
    """Return the output of a command. Raise ``MeasurementError`` if it fails."""
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=RUN_SECONDS)
    except subprocess.TimeoutExpired as error:
        raise MeasurementError(f"not done after {RUN_SECONDS} s") from error
    if done.returncode != 0:
        raise MeasurementError((done.stderr.strip() or f"exit code {done.returncode}").splitlines()[-1])
    return done.stdout


def read_rate(output: str) -> float:
    """Return the messages per second that ``nats bench`` printed. The total of several clients comes last."""
    found = _RATE.findall(output)
    if not found:
        raise MeasurementError("nats bench printed no rate")
    return float(found[-1].replace(",", ""))
