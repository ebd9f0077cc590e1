"""Imports refjs once, and then forks a ``refjs serve`` process for each JSON line on standard input.

The first argument is the release that the servers announce. Each request is answered with the new process ID.
"""

import contextlib
import gc
import importlib
import json
import os
import pkgutil
import signal
import sys
import traceback

from refjs.core.types import release_behaviour


def _preload() -> None:
    for name in (
        "refjs.server",
        "refjs.core.cluster",
        "refjs.core.broker",
        "refjs.core.jetstream",
        "refjs.core.account",
    ):
        for module in pkgutil.walk_packages(importlib.import_module(name).__path__, f"{name}."):
            with contextlib.suppress(ImportError):  # An optional dependency may be missing.
                importlib.import_module(module.name)
    importlib.import_module("refjs.cli.main")
    gc.freeze()


def _serve(home: str, log: str, arguments: list[str]) -> int:
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    os.chdir(home)
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    output = os.open(log, os.O_WRONLY | os.O_APPEND)
    os.dup2(output, 1)
    os.dup2(output, 2)
    try:
        return int(importlib.import_module("refjs.cli.main").main(["serve", *arguments]))
    except BaseException:  # noqa: BLE001 - the child must never return to the loop of its parent
        traceback.print_exc()
        return 2


def main() -> None:
    """Fork servers until standard input is closed, and then kill those that still run."""
    os.setpgid(0, 0)
    # This must precede the server's imports.
    vars(release_behaviour)["DEFAULT"] = vars(release_behaviour)["UNIMITATED"] = release_behaviour.profile(sys.argv[1])
    _preload()
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # The kernel reaps the servers.
    for line in sys.stdin:
        pid = os.fork()
        if pid == 0:
            os._exit(_serve(**json.loads(line)))
        print(pid, flush=True)
    os.killpg(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    main()
