"""A signal at any moment ends the workers that convert test cases to vectors, and the program that started them."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from random import Random
from typing import Final

import pytest

from tools.tidy import ROOT

_PROGRAM: Final = """
import itertools, signal, sys
from refjs.conform.traces.stored import read_named_cases
from refjs.conform.reports.generated import convert_cases_in_background
from refjs.core.types.release_behaviour import DEFAULT

for number in (signal.SIGINT, signal.SIGTERM):
    signal.signal(number, signal.default_int_handler)
cases = list(itertools.islice(read_named_cases(DEFAULT), 200)) * 1000
try:
    with convert_cases_in_background(cases) as (entries, _):
        print("started", flush=True)
        for _ in entries:
            pass
except KeyboardInterrupt:
    sys.exit(130)
"""


@pytest.mark.long
@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(2, 6))])
@pytest.mark.parametrize(
    ("send", "number", "code"),
    [(os.killpg, signal.SIGINT, 130), (os.killpg, signal.SIGTERM, 130), (os.kill, signal.SIGKILL, -signal.SIGKILL)],
    ids=["ctrl-c", "timeout-command", "parent-killed"],
)
def test_signal_during_conversion_ends_all_processes_without_a_traceback(
    send: Callable[[int, int], None], number: int, code: int, seed: int
) -> None:
    """The workers share the program's output pipes, so the end of the output proves that they have exited too."""
    command, pipe = [sys.executable, "-c", _PROGRAM], subprocess.PIPE
    with subprocess.Popen(command, cwd=ROOT, stdout=pipe, stderr=pipe, text=True, start_new_session=True) as program:
        try:
            assert program.stdout is not None
            assert program.stdout.readline() == "started\n"
            time.sleep(Random(seed).uniform(0, seed * 2))
            send(program.pid, number)
            _, errors = program.communicate(timeout=60)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(program.pid, signal.SIGKILL)

    assert "Traceback" not in errors
    assert program.returncode == code
