"""What a command line asks for: to serve, with the flags over the file, or to do a small thing and exit (CFG-CLI).

The flags are kept with what they say, because a reload reads the file anew and puts them over it again.  What reads
configurations is loaded by what needs one.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, TypeAlias, final

from refjs.server.commands.flags import BadFlag, Values, read_flags

if TYPE_CHECKING:
    from refjs.server.options import ServerOptions


@final
class Run(NamedTuple):
    """Start a server; ``flags`` are what was put over the file."""

    options: ServerOptions
    flags: Values


@final
class ShowUsage(NamedTuple):
    """Print the usage, after ``error_text`` on stderr where there is one; exit 0 (CFG-CLI-004)."""

    error_text: str


@final
class ShowTlsHelp(NamedTuple):
    """Print how TLS is configured; exit 0."""


@final
class ShowVersion(NamedTuple):
    """Print the version; exit 0."""


@final
class SendSignal(NamedTuple):
    """Send a signal to a running server, as ``name`` or ``name=pid`` says; exit 0, or 1 with a complaint."""

    wanted: str


@final
class Approve(NamedTuple):
    """Print the sentence to stderr; exit 0."""

    sentence: str


@final
class Refuse(NamedTuple):
    """Print the sentence to stderr; exit with the code."""

    sentence: str
    code: int = 1


Verdict: TypeAlias = Run | ShowUsage | ShowTlsHelp | ShowVersion | SendSignal | Approve | Refuse


def parse(arguments: list[str]) -> Verdict:
    """Return what the command line asks for; total over every list of words."""
    read = read_flags(arguments)
    if isinstance(read, BadFlag):
        return ShowUsage(read.error_text)
    flags, rest = read
    word = rest[0].lower() if rest else ""
    if flags.on("version") or word == "version":
        return ShowVersion()
    if flags.on("help") or word == "help":
        return ShowUsage("")
    if flags.on("help_tls"):
        return ShowTlsHelp()
    if rest:
        return Refuse(f'nats-server: unrecognized command: "{rest[0]}"')
    if flags.texts.get("signal"):
        return SendSignal(flags.texts["signal"])
    if flags.texts.get("test_reload") and not flags.on("t"):
        return Refuse("nats-server: --test_reload can only be used together with -t")
    if flags.on("t") and not flags.texts.get("config"):
        return Refuse("nats-server: must specify [-c, --config] option to check configuration file syntax")
    return _tested(flags) if flags.on("t") else _configured(flags)


def _tested(flags: Values) -> Approve | Refuse:
    from refjs.server.commands import config_test  # noqa: PLC0415 - no server that starts needs it

    said, code = config_test.check_config(flags)
    return Refuse(f"nats-server: {said}", code) if code else Approve(f"nats-server: {said}")


def _configured(flags: Values) -> Run | Refuse:
    from refjs.server.commands.chosen_options import read_options  # noqa: PLC0415 - what is above needs no options
    from refjs.server.conf.values import ConfigError  # noqa: PLC0415
    from refjs.server.settings.check import check  # noqa: PLC0415

    try:
        options = read_options(flags)
        check(options)
    except ConfigError as error:
        return Refuse(f"nats-server: {error}")
    return Run(options, flags)
