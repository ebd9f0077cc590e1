"""The entry point of the ``refjs`` command, which imports each subcommand on demand.

Lazy imports let one subcommand run without the dependencies of the other subcommands. Lazy imports also mean that
starting a server does not load the simulator. This module imports the rest of refjs inside ``main``, so that pressing
Ctrl-C during an import prints no traceback.

``refjs serve`` parses its own arguments, because it accepts nats-server's flags. Every subcommand except ``serve`` is
run by ``refjs.cli.subcommand``.
"""

import importlib
import os
import signal
import sys
from typing import Final, NamedTuple

import refjs
from refjs.support.core_build import COMPILED, CORE

_HOW_TO_COMPILE: Final = (
    'for a faster one, run REFJS_CORE=compiled pip install ".[server]" in a clone of the repository'
)
OK: Final = 0
WRONG_USAGE: Final = 2
_INTERRUPTED: Final = 130
_PIPE_CLOSED: Final = 141


class Command(NamedTuple):
    """A subcommand, with its module, the pip extra that it requires, a summary and a usage example."""

    module: str
    extra: str
    purpose: str
    example: str
    unix_only: bool = False


SERVE: Final = "serve"
COMMANDS: Final = {
    SERVE: Command(
        "refjs.server.commands.process",
        "server",
        "run a server with nats-server's flags",
        "serve -js -p 4222",
        unix_only=True,
    ),
    "ctl": Command("refjs.control.command", "", "control time and faults on a test server", "ctl advance 1h"),
    "explain": Command(
        "refjs.explain.command",
        "explain",
        "find the cause of a problem on any server",
        "explain -s nats://127.0.0.1:4222",
    ),
    "install-nats-server": Command(
        "refjs.server.commands.drop_in",
        "server",
        "install refjs as the program nats-server",
        "install-nats-server ~/.local/bin",
        unix_only=True,
    ),
    "conform": Command(
        "refjs.conform.command",
        "conform",
        "test a NATS server or client library",
        "conform run -s nats://127.0.0.1:4222",
    ),
    "oracle": Command("refjs.oracle.command", "", "show how a correct server responds", "oracle < questions.jsonl"),
    "sim": Command("refjs.cli.sim", "sim", "simulate clusters under faults", "sim list"),
    "models": Command("refjs.models.command", "", "run the model checker", "models --json", unix_only=True),
    "demo": Command("refjs.cli.demo", "demo", "run a short tour of refjs", "demo", unix_only=True),
}
TASKS: Final = {
    "test an application": ("serve --testing", "ctl", "sim app"),
    "run a server": (SERVE, "install-nats-server"),
    "diagnose a server": ("explain",),
    "study failures": ("sim", "demo"),
    "test an implementation": ("conform", "oracle"),
    "work on refjs": ("models",),
}
"""The rows of the help under their headings. A row is a key of ``COMMANDS`` or of ``_USES``."""
_USES: Final = {
    "serve --testing": ("run a test server", "serve -js --testing"),
    "sim app": ("run your application under faults", "sim app shop.py:main"),
}
_CLIENT_SUITE: Final = ["conform", "client"]
_UNIX_ONLY_SUBCOMMANDS: Final = (_CLIENT_SUITE, ["sim", "campaign"], ["sim", "explore"], ["sim", "whatif"])

_SERVER: Final = ("bcrypt", "cramjam", "cryptography", "google_crc32c", "h11", "nacl", "wsproto", "zlib_ng")
_CONFORM: Final = ("jinja2", "jsonschema", "msgspec", "psutil", "rich")
_SIM: Final = (*_CONFORM, "cloudpickle", "matplotlib", "networkx", "numpy", "pandas", "simpy", "time_machine", "yaml")
_DEMO: Final = (*_SERVER, *_SIM, "nats")
EXTRA_MODULES: Final = {"": (), "server": _SERVER, "conform": _CONFORM, "sim": _SIM, "demo": _DEMO} | {
    "explain": _CONFORM  # The extra adds the modules of ``server``, which only some logins and the web page need.
}
"""Maps each pip extra to the third-party modules that its subcommands need."""


def main(words: list[str] | None = None) -> int:
    """Run the ``refjs`` command with the given arguments (default: ``sys.argv``) and return the exit code.

    Invalid input never produces a traceback.
    """
    arguments = sys.argv[1:] if words is None else words
    try:
        return _dispatch_command(arguments)
    except KeyboardInterrupt:
        return _INTERRUPTED
    except BrokenPipeError:
        # Python flushes stdout at exit, so redirect stdout to the null device.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return _PIPE_CLOSED


def _dispatch_command(arguments: list[str]) -> int:
    if not arguments or arguments[0] in ("-h", "--help", "help"):
        sys.stdout.write(_help_text())
        return OK if arguments else WRONG_USAGE
    name, rest = arguments[0], arguments[1:]
    if name in ("--version", "-v"):
        release = importlib.import_module("refjs.core.types.release_behaviour").DEFAULT.release
        core = CORE if COMPILED else f"{CORE}: {_HOW_TO_COMPILE}"
        sys.stdout.write(f"refjs {refjs.__version__} (behaves as nats-server v{release})\ncore {core}\n")
        return OK
    if name not in COMMANDS:
        kind = "option" if name.startswith("-") else "command"
        sys.stderr.write(f'refjs: unknown {kind} "{name}"; run refjs --help to list the commands\n')
        return WRONG_USAGE
    is_unix_subcommand = arguments[:2] in _UNIX_ONLY_SUBCOMMANDS
    if (COMMANDS[name].unix_only or is_unix_subcommand) and not _is_unix():
        words = " ".join(arguments[:2]) if is_unix_subcommand else name
        sys.stderr.write(f"refjs {words} needs Unix signals and file locks: run it on Linux, macOS or WSL\n")
        return WRONG_USAGE
    if name == SERVE:
        _install_startup_signal_handlers()
    try:
        return _run_subcommand(name, rest)
    except ModuleNotFoundError as error:
        sys.stderr.write(f"{_explain_missing_module_or_raise(name, error)}\n")
        return WRONG_USAGE


def _is_unix() -> bool:
    """Return whether this system has Unix signals and ``fcntl``."""
    try:
        importlib.import_module("fcntl")
    except ImportError:
        return False
    return hasattr(signal, "SIGHUP") and hasattr(signal, "pthread_sigmask")


def _install_startup_signal_handlers() -> None:
    """Install temporary signal handling for the time until the server has finished loading (CFG-CLI-008).

    While the server is loading, SIGINT and SIGTERM make the process exit cleanly. The server's other control signals
    stay blocked until the server has installed its signal handlers.
    """
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: os._exit(OK))
    signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGHUP, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2))


def _run_subcommand(name: str, words: list[str]) -> int:
    """Import and run a subcommand. The subcommand may import more modules while it runs."""
    command = COMMANDS[name]
    importlib.import_module("refjs.support.open_files").raise_open_file_limit()
    if name == SERVE:
        return int(importlib.import_module(command.module).main(words, _run_testing_server))
    is_client_suite = [name, *words[:1]] == _CLIENT_SUITE  # It needs test servers, which are in a higher layer.
    with importlib.import_module("refjs.support.interrupts").forward_interrupts_from_finalizers():
        module = importlib.import_module("refjs.conform.client.command" if is_client_suite else command.module)
        return int(importlib.import_module("refjs.cli.subcommand").run(module, [name, *words]))


def _run_testing_server(options: object, flags: object) -> int:
    """Run ``refjs serve --testing``, whose code is in a higher layer than the server's."""
    return int(importlib.import_module("refjs.control.serve").serve(options, flags))


def _explain_missing_module_or_raise(name: str, error: ModuleNotFoundError) -> str:
    """Return a message that names the missing module and explains how to install it.

    Re-raise ``error`` if the missing module is part of refjs.
    """
    command, missing = COMMANDS[name], error.name or ""
    if missing.startswith("refjs.") or not command.extra:
        raise error
    from refjs.support.lazy_names import missing_extra_message  # noqa: PLC0415 - no imports before ``main`` runs

    is_of_server = name == "conform" and missing in _SERVER
    return missing_extra_message(f"refjs {name}", "server" if is_of_server else command.extra, missing)


def _help_text() -> str:
    """Return the help text, which lists only the commands that work in this installation."""
    from importlib.util import find_spec  # noqa: PLC0415 - no imports before ``main`` runs

    usable: set[str] = set()
    extras: dict[str, str] = {}
    unix_only: list[str] = []
    for name, command in COMMANDS.items():
        if command.unix_only and not _is_unix():
            unix_only.append(name)
        elif not all(find_spec(module) for module in EXTRA_MODULES[command.extra]):
            extras[name] = command.extra
        else:
            usable.add(name)
    lines = ["refjs: a formally tested reference implementation of NATS JetStream", "", "usage: refjs COMMAND ...", ""]
    for task, names in TASKS.items():
        rows = [_format_help_row(name) for name in names if name.split()[0] in usable]
        lines += [f"{task}:", *rows, ""] if rows else []
    if extras:
        wanted = ",".join(dict.fromkeys(extras.values()))
        lines.append(f'To get {", ".join(extras)}: run pip install ".[{wanted}]" in a clone of the repository.')
    if unix_only:
        lines.append(f"Only on Linux, macOS and WSL: {', '.join(unix_only)}.")
    lines.append("Run refjs COMMAND --help for details. refjs --version shows which nats-server release refjs matches.")
    return "\n".join(lines) + "\n"


def _format_help_row(name: str) -> str:
    purpose, example = _USES.get(name) or (COMMANDS[name].purpose, COMMANDS[name].example)
    return f"  {name:<21}{purpose:<41} refjs {example}"
