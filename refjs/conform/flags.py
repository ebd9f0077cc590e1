"""The options for logins, TLS, levels and the scorecard, which ``refjs conform run`` and ``hunt`` share."""

import argparse
from pathlib import Path
from typing import Final

from refjs.conform.check_server import IN_PROCESS
from refjs.conform.connections.access import ANY_PORT, LOOPBACK, url_with_login_and_options
from refjs.conform.connections.link import TargetError
from refjs.conform.levels import Level
from refjs.conform.scorecard import Scorecard
from refjs.support.exit_codes import Exit

URL_HELP: Final = (
    "nats://[user:password@]host:port or tls://host:port; for a cluster, all its URLs, separated by commas"
)
EXIT_CODES: Final = {
    Exit.INVALID: "the command line or an input file is invalid",
    Exit.INTERNAL_ERROR: "refjs had an internal error",
}
"""The exit codes that all ``conform`` commands share."""
SERVER_EXIT_CODES: Final = EXIT_CODES | {
    Exit.UNREACHABLE: "the server is unreachable, refuses the login, or is not a NATS server"
}
RELEASE_HELP: Final = (
    "check against the intended behaviour of this release (default: the one that the server reports, or the newest one"
    " if that is unknown)"
)
START_HELP: Final = (
    "In COMMAND, {port}, {store} and {config} are replaced with a port, a storage directory and a nats-server"
    " configuration file. With {config:ADAPTER}, the command ADAPTER converts the settings from JSON to the server's"
    " own format"
)
BADGE_HELP: Final = (
    "write the score as an SVG badge: green for a pass with nothing excused or blocked, grey if inconclusive, else"
    " yellow from 90%% and red below"
)
_FILES: Final = {
    "--nkey": ("nkey", "log in with the nkey seed in FILE"),
    "--creds": ("creds", "log in with the credentials (JWT and seed) in FILE"),
    "--tlsca": ("ca", "use TLS, and trust the certificate authority in FILE"),
    "--tlscert": ("cert", "use TLS, and present the client certificate in FILE"),
    "--tlskey": ("key", "the unencrypted private key of the client certificate"),
}
"""The URL option that each flag sets, and the flag's help text."""


def add_target_and_scorecard_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags that ``target_url_from_args`` reads, ``--level``, and the flags for the scorecard's files."""
    add = parser.add_argument_group("levels and the scorecard").add_argument
    names = ", ".join(Level)
    level = f"test only these comma-separated levels, and fail if the server lacks one (repeatable): {names}"
    add("--level", type=_parse_levels, action="extend", default=[], metavar="LEVELS", help=level)
    add("--markdown", type=Path, metavar="FILE", help="write the scorecard and the findings as Markdown")
    add("--badge", type=Path, metavar="FILE", help=BADGE_HELP)
    add_login_and_tls_flags(parser)


def add_login_and_tls_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags for logins and TLS, which have the same names as in the ``nats`` command."""
    about = (
        "A URL can hold the same settings: nats://USER:PASSWORD@host, nats://TOKEN@host, and\n"
        "the options ?nkey=, ?creds=, ?ca=, ?cert=, ?key= and ?tls_first=1."
    )
    add = parser.add_argument_group("logins and TLS", about).add_argument
    add("--user", help="log in as this user; needs --password")
    add("--password", help="the password of --user")
    add("--token", help="log in with this token")
    for flag, (option, text) in _FILES.items():
        add(flag, dest=option, metavar="FILE", help=text)
    add("--tlsfirst", action="store_true", help="use TLS, and start the handshake before the server sends INFO")


def _parse_levels(text: str) -> list[Level]:
    try:
        return [Level(name.strip()) for name in text.split(",")]
    except ValueError:
        raise argparse.ArgumentTypeError(f"must be one or more of {', '.join(Level)}") from None


def write_markdown_and_badge(args: argparse.Namespace, card: Scorecard) -> None:
    """Write the files that ``--markdown`` and ``--badge`` ask for."""
    if args.markdown is not None:
        args.markdown.write_text(card.as_markdown(), encoding="utf-8")
    if args.badge is not None:
        args.badge.write_text(card.as_badge(), encoding="utf-8")


def target_url_from_args(args: argparse.Namespace) -> str | None:
    """Return the URL in ``args`` with the login and the TLS settings that the flags give.

    Raises ``TargetError`` if the flags contradict each other.
    """
    url: str | None = args.url
    options = {option: getattr(args, option) for option, _ in _FILES.values() if getattr(args, option)}
    options |= {"tls_first": "1"} if args.tlsfirst else {}
    login = tuple(each for each in (args.user, args.password, args.token) if each is not None)
    if not options and not login:
        return url
    if (args.user is None) != (args.password is None) or (args.token is not None and len(login) > 1):
        raise TargetError("Pass either --user with --password, or --token.")
    if url is not None and url.partition(":")[0] == IN_PROCESS:
        raise TargetError(f"The target {IN_PROCESS} has no logins and no TLS.")
    return url_with_login_and_options(url or f"nats://{LOOPBACK}:{ANY_PORT}", login, options)
