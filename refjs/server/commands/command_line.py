"""Parses the command line into an action: start a server, or do a one-off task and exit (CFG-CLI).

The server keeps the parsed flags, because the flags must still override the configuration file after a reload. The
configuration parser is imported only if the requested action needs a configuration.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, final

from refjs.server.commands.flags import BadFlag, Values, read_flags

if TYPE_CHECKING:
    from refjs.configuration.options import ServerOptions


@final
class Run(NamedTuple):
    """Start a server. ``flags`` holds the command-line flags that override the configuration file."""

    options: ServerOptions
    flags: Values


@final
class ShowUsage(NamedTuple):
    """Print ``error_text`` (if any) to stderr, print the usage, and exit with code 0 (CFG-CLI-004)."""

    error_text: str


@final
class ShowTlsHelp(NamedTuple):
    """Print the TLS configuration help and exit with code 0."""


@final
class ShowVersion(NamedTuple):
    """Print the version and exit with code 0."""


@final
class SendSignal(NamedTuple):
    """Send a signal, given as ``name`` or ``name=pid``, to a running server.

    The exit code is 0 on success. On failure, the command prints an error and exits with code 1.
    """

    wanted: str


@final
class Approve(NamedTuple):
    """Print a success message to stderr and exit with code 0."""

    sentence: str


@final
class Refuse(NamedTuple):
    """Print an error message to stderr and exit with ``code``."""

    sentence: str
    code: int = 1


Verdict = Run | ShowUsage | ShowTlsHelp | ShowVersion | SendSignal | Approve | Refuse


def parse_command_line(arguments: list[str]) -> Verdict:
    """Return the action that the command line requests. Invalid arguments never raise an exception."""
    read = read_flags(arguments)
    if isinstance(read, BadFlag):
        return ShowUsage(_redact_arguments(read.error_text))
    flags, rest = read
    word = rest[0].lower() if rest else ""
    if flags.is_any_enabled("version") or word == "version":
        return ShowVersion()
    if flags.is_any_enabled("help") or word == "help":
        return ShowUsage("")
    if flags.is_any_enabled("help_tls"):
        return ShowTlsHelp()
    if rest:
        shown = "[REDACTED]" if flags.last_name in ("pass", "auth") else _redact_arguments(rest[0])  # an unquoted space
        return Refuse(f'nats-server: unrecognized command: "{shown}"')
    if flags.texts.get("signal"):
        return SendSignal(flags.texts["signal"])
    if flags.texts.get("test_reload") and not flags.is_any_enabled("t"):
        return Refuse("nats-server: --test_reload can only be used together with -t")
    if flags.is_any_enabled("t") and not flags.texts.get("config"):
        return Refuse("nats-server: must specify [-c, --config] option to check configuration file syntax")
    return _test_config(flags) if flags.is_any_enabled("t") else _build_run_action_or_refusal(flags)


def _redact_arguments(text: str) -> str:
    from refjs.support.redaction import redact_secrets  # noqa: PLC0415 - only needed for an error

    return redact_secrets(text)


def _test_config(flags: Values) -> Approve | Refuse:
    from refjs.server.commands import config_test  # noqa: PLC0415 - only needed for -t

    said, code = config_test.check_config(flags)
    return Refuse(f"nats-server: {said}", code) if code else Approve(f"nats-server: {said}")


def _build_run_action_or_refusal(flags: Values) -> Run | Refuse:
    from refjs.configuration.values import ConfigError  # noqa: PLC0415 - --help does not need these
    from refjs.server.commands.chosen_options import options_from_file_and_flags  # noqa: PLC0415
    from refjs.server.settings.check import check  # noqa: PLC0415

    try:
        options = options_from_file_and_flags(flags)
        check(options)
    except ConfigError as error:
        return Refuse(f"nats-server: {error}")
    return Run(options, flags)
