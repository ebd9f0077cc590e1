"""Starts and ends server processes. On Unix, none of them outlives this process, even if it is killed with SIGKILL.

Each server gets its own process group, so that a signal can also reach the children of a wrapper script.
"""

import atexit
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, final

type Process = "subprocess.Popen[bytes]"

_POLL_SECONDS: Final = 0.01
_CHILDREN_SECONDS: Final = 5.0


def has_process_groups() -> bool:
    """Return whether the operating system has process groups and Unix signals. Windows has neither."""
    return hasattr(os, "killpg") and hasattr(signal, "SIGKILL")


def launch_process(
    command: Sequence[str], log: Path, *, cwd: Path | None = None, env: Mapping[str, str] | None = None
) -> Process:
    """Start a process that appends its output to ``log``.

    Call ``kill_group`` or ``unwatch_process`` when it has ended.
    """
    if has_process_groups():
        _watchdog.start()  # If this process were killed while it starts the watchdog, the server would survive.
    with log.open("ab") as output:
        process = subprocess.Popen(  # noqa: S603 - the caller's own command
            command,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            cwd=cwd,
            env=env,
            start_new_session=has_process_groups(),
        )
    if has_process_groups():
        _watchdog.watch_process_group(process.pid)
    return process


def unwatch_process(process: Process) -> None:
    """Stop watching a process that has ended, because the operating system may reuse its ID."""
    _watchdog.unwatch_group(process.pid)


def signal_group(process: Process, number: int) -> bool:
    """Send a signal to a process and its children, and return whether any of them still exists."""
    try:
        os.killpg(process.pid, number)
    except ProcessLookupError, PermissionError:  # macOS refuses to signal a group of zombies.
        return False
    return True


def wait_for_group_exit(process: Process, seconds: float) -> bool:
    """Return whether a process exits within ``seconds``. After it exits, wait briefly for its children."""
    if all(process.poll() is None for _ in poll_for(seconds)):
        return False
    for _ in poll_for(_CHILDREN_SECONDS):
        if not signal_group(process, 0):
            break
    return True


def kill_group(process: Process) -> None:
    """Kill a process and its children, and wait for the process to end."""
    if has_process_groups():
        signal_group(process, signal.SIGKILL)
    else:
        process.kill()
    process.wait()
    unwatch_process(process)


def poll_for(seconds: float) -> Iterator[None]:
    """Yield at short intervals for the given number of seconds, for use in a polling loop.

    If a sleep between polls lasts longer than requested, the extra time does not count towards the timeout. A machine
    that is busy enough to delay the polling loop also delays the server that the loop is waiting for.
    """
    while seconds > 0:
        began = time.monotonic()
        yield
        seconds -= time.monotonic() - began + _POLL_SECONDS
        time.sleep(_POLL_SECONDS)


@final
class _Watchdog:
    """The pipe to ``watchdog.py``, which starts with the first server."""

    def __init__(self) -> None:
        self._lock = threading.RLock()  # A finalizer may call ``unwatch_group`` while its thread holds the lock.
        self._pipe: int | None = None
        self._programs: list[Process] = []
        """The watchdog of this process comes last. Any before it belong to the processes that forked this one."""

    def start(self) -> None:
        with self._lock:
            if self._pipe is None:
                self._start_process()

    def watch_process_group(self, group: int) -> None:
        with self._lock:
            self._write_to_pipe(group)

    def unwatch_group(self, group: int) -> None:
        with self._lock:
            self._write_to_pipe(-group)

    def kill_servers_and_stop(self) -> None:
        """Let the watchdog kill the remaining servers, and wait for it."""
        with self._lock:
            if self._close_pipe():
                self._programs[-1].wait()

    def close_pipe_after_fork(self) -> None:
        """Close a forked child's copy of the pipe, which would hide the parent's death from the watchdog."""
        self._lock = threading.RLock()
        self._close_pipe()

    def _start_process(self) -> None:
        program = [sys.executable, "-I", "-S", str(Path(__file__).with_name("watchdog.py"))]
        source, self._pipe = os.pipe()
        try:
            quiet = subprocess.DEVNULL
            self._programs.append(
                subprocess.Popen(program, stdin=source, stdout=quiet, stderr=quiet, start_new_session=True)  # noqa: S603
            )
        except OSError:  # The servers can run without a watchdog.
            self._close_pipe()
        finally:
            os.close(source)

    def _write_to_pipe(self, number: int) -> None:
        if self._pipe is not None:
            with suppress(BrokenPipeError):
                os.write(self._pipe, b"%d\n" % number)

    def _close_pipe(self) -> bool:
        pipe, self._pipe = self._pipe, None
        if pipe is not None:
            os.close(pipe)
        return pipe is not None


_watchdog: Final = _Watchdog()
atexit.register(_watchdog.kill_servers_and_stop)
if has_process_groups():
    os.register_at_fork(after_in_child=_watchdog.close_pipe_after_fork)
