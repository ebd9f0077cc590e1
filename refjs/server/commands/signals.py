"""The ``--signal`` flag, which signals a running server identified by its PID or PID file (CFG-CLI-009)."""

from __future__ import annotations

import os
import signal
from pathlib import Path
from typing import Final

from refjs.support.input_files import read_input_file

_SIGNALS: Final = {
    "ldm": signal.SIGUSR2,
    "reload": signal.SIGHUP,
    "reopen": signal.SIGUSR1,
    "stop": signal.SIGKILL,
    "quit": signal.SIGINT,
    "term": signal.SIGTERM,
}
_PROCESSES: Final = Path("/proc")
_PROGRAM: Final = "nats-server"


class SignalError(Exception):
    """The signal could not be sent. The error message matches nats-server's."""


def send_signal(wanted: str) -> None:
    """Send the signal given as ``name``, ``name=pid`` or ``name=file``. Raise ``SignalError`` on failure.

    If no process is specified, the signal goes to the only server running on this machine.
    """
    name, _, process = wanted.partition("=")
    pid = _resolve_pid(process)
    number = _SIGNALS.get(name)
    if number is None:
        raise SignalError(f'unknown signal "{name}"')
    try:
        os.kill(pid, number)
    except OSError as error:
        raise SignalError(f'\nsignal "{name}" {pid}: {(error.strerror or str(error)).lower()}') from error
    except OverflowError:
        raise SignalError(f'\nsignal "{name}" {pid}: no such process') from None


def _resolve_pid(process: str) -> int:
    text = process
    if process and not process.isdigit():
        try:
            text = read_input_file(process, 1 << 20).decode()
        except OSError, ValueError:
            text = process
    if not text:
        return _find_only_server_pid()
    if not text.isascii() or not text.isdigit() or int(text[:20]) == 0:
        raise SignalError(f"invalid pid: {text}")
    return int(text[:20])


def _find_only_server_pid() -> int:
    pids = [pid for pid in _list_all_process_ids() if pid != os.getpid() and _is_nats_server_process(pid)]
    if not pids:
        raise SignalError("no nats-server processes running")
    if len(pids) > 1:
        listed = "\n".join(str(pid) for pid in pids)
        raise SignalError(f"multiple nats-server processes running:\n{listed}")
    return pids[0]


def _list_all_process_ids() -> list[int]:
    try:
        return sorted(int(entry.name) for entry in _PROCESSES.iterdir() if entry.name.isdigit())
    except OSError as error:
        raise SignalError("unable to resolve pid, try providing one") from error


def _is_nats_server_process(pid: int) -> bool:
    """Return whether the process is named ``nats-server`` or is running ``refjs serve``."""
    try:
        words = (_PROCESSES / str(pid) / "cmdline").read_bytes().decode(errors="replace").split("\0")
    except OSError:
        return False
    names = [Path(word).name for word in words]
    if names[0] == _PROGRAM or (_PROGRAM in names[1:2] and names[0].startswith("python")):
        return True
    return "serve" in words and ("refjs" in names[:2] or words[1:3] == ["-m", "refjs"])
