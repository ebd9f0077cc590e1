"""Runs the ``nats`` command, and removes what varies from its output."""

import os
import re
import subprocess
from pathlib import Path
from typing import Final

from refjs.testing.peer import ServerProcess
from tests.support.idle import await_idle
from tests.support.toolchains import nats_command


def ask(server: ServerProcess, user: str, line: str, home: Path) -> tuple[int, str]:
    """Return the exit code and the output of one ``nats`` command."""
    await_idle([server.pid])  # The server may still be removing the last command's connection, or storing its message.
    address = f"{server.host}:{server.port}"
    command = [nats_command(), "--no-context", "-s", f"nats://{address}", "--user", user, "--password", "plain"]
    done = subprocess.run(
        [*command, *line.split()],
        env={**os.environ, "HOME": str(home), "NO_COLOR": "1"},
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )
    return done.returncode, (done.stdout + done.stderr).replace(address, "ADDRESS")


_VOLATILE: Final = (
    (re.compile(r"\b[A-Z0-9]{56}\b"), "ID"),
    (re.compile(r"\b[A-Za-z0-9]{22}\b"), "NUID"),
    (re.compile(r"\d{4}[-/]\d\d[-/]\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?( \+0000 UTC|Z)?"), "TIME"),
    (re.compile(r"\b\d\d:\d\d:\d\d\b"), "TIME"),
    (re.compile(r"\d[\d,.]*(ns|µs|ms|m?s|m\d+s|h\d+m)\b"), "DURATION"),
    (re.compile(r"\d[\d.,]* ?([KMG]i?B(/sec)?|msgs/sec|minutes?|%)"), "AMOUNT"),
    (re.compile(r"127\.0\.0\.1:\d+"), "CLIENT"),
    (re.compile(r"sha256:[0-9a-f]{64}"), "DIGEST"),
    (re.compile(r"/\S+/jetstream"), "DIRECTORY"),
    (re.compile(r"[─━]+"), "-"),
    (re.compile(r"[ \t]+"), " "),
)
_NOT_OURS: Final = re.compile(r"^ *(Git Commit|Go Version|Client ID|RTT): .*$", re.MULTILINE)


def steady(text: str) -> str:
    """Return the output without what differs between two runs."""
    text = _NOT_OURS.sub("", text)
    for pattern, name in _VOLATILE:
        text = pattern.sub(name, text)
    return text


def without_numbers(text: str) -> str:
    return re.sub(r"\d[\d,.]*( [KMG]?i?B)?", "#", steady(text))
