"""``refjs serve`` up to the moment in which a server runs: small things are done, and for a server the ports opened.

Everything is loaded when it is needed, and what serves clients comes last: a client that connects while it loads waits
for INFO, and is not turned away.  Exit codes: 0 for a clean end, 1 for a server that cannot start, 2 for a bug or a
lost disk, and for QUIT.
"""

# ruff: noqa: PLC0415 - see above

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
    parse,
)

if TYPE_CHECKING:
    from refjs.server.commands.flags import Values
    from refjs.server.options import ServerOptions

CLEAN: Final = 0
CANNOT_START: Final = 1


def main(arguments: list[str]) -> int:
    """Do what the command line asks for and return the exit code; a server runs until it is told to end."""
    verdict = parse(arguments)
    match verdict:
        case Run():
            if verdict.options.config_warnings:
                sys.stderr.write(verdict.options.config_warnings + "\n")
            return _serve(verdict.options, verdict.flags)
        case ShowUsage():
            from refjs.server.commands.flags import usage

            if verdict.error_text:
                sys.stderr.write(verdict.error_text + "\n")
            sys.stdout.write(usage())
            return CLEAN
        case ShowVersion():
            from refjs.types.profile import DEFAULT

            sys.stdout.write(f"nats-server: v{DEFAULT.release}\n")
            return CLEAN
        case ShowTlsHelp():
            from refjs.server.commands.tls_help import tls_help

            sys.stdout.write(tls_help())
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


def _serve(options: ServerOptions, flags: Values) -> int:
    from refjs.server.listen import Sockets
    from refjs.server.machine.lazy_modules import without_openssl

    sockets = Sockets(options.addresses())
    gc.disable()  # what is loaded stays
    if not options.monitor.tls_port:  # TLS is a layer of ours for all others
        with without_openssl():
            import refjs.server.machine.loop  # noqa: F401 - what is loaded next finds it
    from refjs.server.commands.running import serve

    return serve(options, flags, sockets)


def _send_signal(wanted: str) -> int:
    from refjs.server.commands.signals import SignalError, send_signal

    try:
        send_signal(wanted)
    except SignalError as error:
        sys.stderr.write(f"nats-server: {error}\n")
        return CANNOT_START
    return CLEAN
