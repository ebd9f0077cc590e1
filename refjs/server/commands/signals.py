"""The ``--signal`` flag, which signals a running server identified by its PID or PID file (CFG-CLI-009)."""

import os
import signal
import subprocess
from contextlib import suppress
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
_LIST_PROCESSES: Final = ("ps", "-A", "-ww", "-o", "pid=", "-o", "args=")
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
    try:
        commands = _read_commands_from_proc() or _read_commands_from_ps()
    except (OSError, subprocess.SubprocessError) as error:
        raise SignalError("unable to resolve pid, try providing one") from error
    pids = sorted(pid for pid, words in commands.items() if pid != os.getpid() and _is_server_command(words))
    if not pids:
        raise SignalError("no nats-server processes running")
    if len(pids) > 1:
        listed = "\n".join(str(pid) for pid in pids)
        raise SignalError(f"multiple nats-server processes running:\n{listed}")
    return pids[0]


def _read_commands_from_proc() -> dict[int, list[str]]:
    """Return the arguments of each process by its ID, or nothing on a system without Linux's ``/proc``."""
    commands: dict[int, list[str]] = {}
    for entry in _PROCESSES.glob("[0-9]*"):
        with suppress(OSError):  # The process has ended.
            commands[int(entry.name)] = os.fsdecode((entry / "cmdline").read_bytes()).split("\0")
    return commands


def _read_commands_from_ps() -> dict[int, list[str]]:
    """Return the arguments of each process by its ID. A slim Linux container has no ``ps``, but macOS does."""
    listed = subprocess.run(_LIST_PROCESSES, capture_output=True, check=True, timeout=30).stdout  # noqa: S603 - a constant
    rows = [line.split() for line in os.fsdecode(listed).splitlines()]
    return {int(row[0]): _rejoin_paths(row[1:]) for row in rows if row[1:] and row[0].isdecimal()}


def _rejoin_paths(words: list[str]) -> list[str]:
    """Rejoin the paths of the program and of its script, because ``ps`` does not quote their spaces."""
    words = list(words)
    for at in (0, 1):
        if words[at:] and words[at].startswith("/"):
            ends = (end for end in range(at + 1, len(words) + 1) if os.path.isfile(" ".join(words[at:end])))  # noqa: PTH113 - never raises
            end = next(ends, at + 1)
            words[at:end] = [" ".join(words[at:end])]
    return words


def _is_server_command(words: list[str]) -> bool:
    """Return whether the arguments start ``nats-server`` or ``refjs serve``."""
    if any(word.lstrip("-").partition("=")[0] in ("signal", "sl") for word in words[1:] if word.startswith("-")):
        return False  # A wrapper that has started this command, such as ``uvx refjs serve --signal``, is no server.
    names = [Path(word).name for word in words]
    # The interpreter of a framework build on macOS is named ``Python``.
    if names[0] == _PROGRAM or (_PROGRAM in names[1:2] and names[0].lower().startswith("python")):
        return True
    return "serve" in words and ("refjs" in names[:2] or words[1:3] == ["-m", "refjs"])
