"""refjs servers that are forked from one preloaded process, which saves the time that each would spend on imports."""

import atexit
import contextlib
import json
import os
import signal
import subprocess
import sys
import threading
import time
from functools import cache
from typing import Final, cast, final

from refjs.testing.peer import ServerProcess
from tests.differential.following import environment
from tests.released_server import followed

_LOCK: Final = threading.Lock()


@cache
def _fork_server() -> subprocess.Popen[str]:
    command = [sys.executable, "-m", "tests.differential.layouts.fork_server", followed().release]
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment())
    atexit.register(process.communicate)
    return process


@final
class _Child:
    """The part of ``Popen`` that ``ServerProcess`` uses. The exit code of a forked server is unknown, and reads 0."""

    def __init__(self, pid: int) -> None:
        self.pid = pid

    def poll(self) -> int | None:
        try:
            os.kill(self.pid, 0)
        except ProcessLookupError:
            return 0
        return None

    def wait(self, timeout: float = 60.0) -> int:
        deadline = time.monotonic() + timeout
        while self.poll() is None:
            if time.monotonic() > deadline:
                raise subprocess.TimeoutExpired("refjs serve", timeout)
            time.sleep(0.005)
        return 0

    def send_signal(self, number: int) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


@final
class ForkedServer(ServerProcess):
    """A ``refjs serve`` process that announces the release of the installed nats-server."""

    def program(self) -> list[str]:
        return ["refjs serve"]

    def environment(self) -> dict[str, str]:
        return environment()

    def launch(self) -> None:
        self._log_path.write_bytes(b"")
        request = {"home": str(self.home), "log": str(self._log_path), "arguments": self._command_line_flags()}
        with _LOCK:
            parent = _fork_server()
            assert parent.stdout is not None
            print(json.dumps(request), file=parent.stdin, flush=True)
            self._process = cast("subprocess.Popen[bytes]", _Child(int(parent.stdout.readline())))
