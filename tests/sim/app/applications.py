"""Runs applications in the simulator."""

import json
import textwrap
from pathlib import Path
from typing import Any

import pytest

from refjs.cli.main import main
from sim.histories.records import AppRan
from sim.plans.plan import Plan
from sim.scenarios.custom import load_scenario
from sim.scenarios.scenario import run

ROOT = Path(__file__).parents[3]
EXAMPLES = ROOT / "examples" / "applications"


def application(folder: Path, body: str) -> str:
    """Write an application whose ``main`` has the given body, and return its name."""
    modules = "asyncio, datetime, logging, os, random, socket, threading, time, uuid, nats"
    path = folder / "app.py"
    path.write_text(f"import {modules}\nasync def main(servers):\n{textwrap.indent(textwrap.dedent(body), '    ')}\n")
    return f"{path}:main"


def calm(name: str, seed: int = 1) -> AppRan:
    """Run an application without faults."""
    return next(run(load_scenario(name), seed, Plan(12_000, 13_000)).history.of(AppRan))


def command(capsys: pytest.CaptureFixture[str], *words: str) -> tuple[int, Any]:
    code = main(["sim", "app", *words, "--json"])
    output = capsys.readouterr()
    assert output.out, output.err
    return code, json.loads(output.out)
