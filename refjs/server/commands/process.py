"""The entry point of ``refjs serve``, which starts a server or performs a one-off action such as ``--version``.

The exit code is 0 after a clean shutdown and 1 if the server cannot start. The exit code is 2 after an internal error,
a disk failure or SIGQUIT.
"""

# ruff: noqa: PLC0415 - imports are lazy to speed up startup

from __future__ import annotations

import gc
import sys
from typing import TYPE_CHECKING, Final, assert_never

from refjs.server.commands.command_line import (
    Approve,
    Refuse,
    Run,
    SendSignal,
    ShowTlsHelp,
    ShowUsage,
    ShowVersion,
    parse_command_line,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from refjs.configuration.options import ServerOptions
    from refjs.server.commands.flags import Values

CLEAN: Final = 0
CANNOT_START: Final = 1


def main(arguments: list[str], testing: Callable[[ServerOptions, Values], int]) -> int:
    """Run the requested action and return the exit code. A server runs until a signal stops it.

    ``testing`` runs the server if the flag ``--testing`` is given.
    """
    verdict = parse_command_line(arguments)
    match verdict:
        case Run():
            if verdict.options.config_warnings:
                sys.stderr.write(verdict.options.config_warnings + "\n")
            if verdict.flags.is_any_enabled("testing"):
                return testing(verdict.options, verdict.flags)
            return _run_server(verdict.options, verdict.flags)
        case ShowUsage():
            from refjs.server.commands.flags import usage

            if verdict.error_text:
                sys.stderr.write(verdict.error_text + "\n")
            sys.stdout.write(usage())
            return CLEAN
        case ShowVersion():
            from refjs.core.types.release_behaviour import DEFAULT

            sys.stdout.write(f"nats-server: v{DEFAULT.release}\n")
            return CLEAN
        case ShowTlsHelp():
            from refjs.server.commands.tls_help import tls_help_text

            sys.stdout.write(tls_help_text())
            return CLEAN
        case SendSignal():
            return _send_signal(verdict.wanted)
        case Approve():
            sys.stderr.write(verdict.sentence + "\n")
            return CLEAN
        case Refuse():
            sys.stderr.write(verdict.sentence + "\n")
            return verdict.code
        case _:
            assert_never(verdict)


def _run_server(options: ServerOptions, flags: Values) -> int:
    from refjs.server.machine.without_openssl import suppress_openssl_import

    gc.disable()  # Imported modules are never freed, so garbage collection would only slow down startup.
    # Avoid loading OpenSSL for the event loop unless monitoring uses HTTPS. All listeners except the HTTPS monitoring
    # listener use refjs's own TLS code instead of asyncio's.
    if not options.monitor.tls_port:
        with suppress_openssl_import():
            import refjs.server.machine.loop  # noqa: F401 - later imports reuse this module
    from refjs.server.commands.running import run_server_until_signal

    return run_server_until_signal(options, flags)


def _send_signal(wanted: str) -> int:
    from refjs.server.commands.signals import SignalError, send_signal

    try:
        send_signal(wanted)
    except SignalError as error:
        sys.stderr.write(f"nats-server: {error}\n")
        return CANNOT_START
    return CLEAN
