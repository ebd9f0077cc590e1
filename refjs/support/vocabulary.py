"""The options that several commands share. Each concept has one spelling, which is defined only here.

``refjs serve`` does not use this module, because it has nats-server's flags.
"""

import argparse
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from refjs.core.types.units import HOUR, SECOND
from refjs.support.durations import parse_duration_with_days
from refjs.support.release_names import RELEASE_VALUES, parse_release

type Options = "argparse._ActionsContainer"  # noqa: SLF001 - the base of parsers and groups has no public name

STANDARD_OUTPUT: Final = Path("-")
"""The value of ``--json`` without a file, in a command that can also write its JSON to a file."""
_YEAR_HOURS: Final = 365 * 24


def add_budget_option(
    options: Options, text: str, *, default: float | None = None, most_hours: int = _YEAR_HOURS
) -> None:
    """Add ``--budget``, whose value is in seconds."""

    def parse(word: str) -> float:
        duration = parse_duration_with_days(word)
        if duration is None or not 0 <= duration <= most_hours * HOUR:
            raise argparse.ArgumentTypeError(f"must be a duration such as 90s, 1h30m or 7d, and at most {most_hours}h")
        return duration / SECOND

    about = f"how long to search, such as 90s, 1h30m or 7d; {text}"
    options.add_argument("--budget", type=parse, default=default, metavar="TIME", help=about)


def add_seed_option(
    options: Options, text: str, *, default: int | None = None, parse: Callable[[str], int] = int
) -> None:
    """Add ``--seed``. In a command that runs a range of seeds, it is the first one."""
    about = text if default is None else f"{text} (default: {default})"
    options.add_argument("--seed", dest="seed", type=parse, default=default, metavar="N", help=about)


def add_seeds_option(options: Options, text: str, *, most: int, default: int | None = None) -> None:
    """Add ``--seeds``, which is the number of seeds."""
    about = f"{text}; at most {most:,}"
    options.add_argument("--seeds", type=make_count_parser(most), default=default, metavar="N", help=about)


def add_server_option(options: Options, text: str, **settings: Any) -> None:  # noqa: ANN401 - those of argparse
    """Add ``-s`` and ``--server``, whose value is ``url``."""
    settings = {"dest": "url", "metavar": "URL", "help": text, **settings}
    options.add_argument("-s", "--server", **settings)


def add_server_option_and_argument(options: Options, text: str) -> None:
    """Add ``--server`` to a command that also takes the URL as its only positional argument."""
    either = options.add_mutually_exclusive_group()
    add_server_option(either, text)
    either.add_argument("url", nargs="?", default=argparse.SUPPRESS, metavar="URL", help="the same as --server URL")


def add_start_option(options: Options, text: str) -> None:
    """Add ``--start``, which is the command that starts a server."""
    options.add_argument("--start", dest="start", metavar="COMMAND", help=text)


def add_release_option(options: Options, text: str, flag: str = "--release") -> None:
    """Add an option whose value is ``refjs`` or a full release number."""
    options.add_argument(flag, action=_Release, metavar="RELEASE", help=f"{text}: {RELEASE_VALUES}")


class _Release(argparse.Action):
    """Stores the parsed release. The error lists the valid values, so it needs no usage text."""

    def __call__(
        self, parser: argparse.ArgumentParser, namespace: argparse.Namespace, values: object, _flag: str | None = None
    ) -> None:
        try:
            setattr(namespace, self.dest, parse_release(values))
        except ValueError as error:
            parser.exit(2, f"{parser.prog}: {error}\n")


def add_json_option(options: Options, text: str, **settings: Any) -> None:  # noqa: ANN401 - those of argparse
    """Add ``--json``, with which standard output holds nothing but JSON."""
    options.add_argument("--json", action="store_true", help=text, **settings)


def add_json_or_file_option(options: Options, what: str) -> None:
    """Add ``--json [FILE]``. Pass its value to ``write_json``."""
    about = f"print {what} as JSON, and all other text on standard error; with FILE, write the JSON to that file"
    options.add_argument("--json", action=_JsonFile, nargs="?", const=str(STANDARD_OUTPUT), metavar="FILE", help=about)


class _JsonFile(argparse.Action):
    """Stores the file of ``--json``. In ``--json URL``, the next word is the server and not a file."""

    def __call__(
        self, parser: argparse.ArgumentParser, namespace: argparse.Namespace, values: object, _flag: str | None = None
    ) -> None:
        word = str(values)
        if ("://" in word or word.partition(":")[0] == "in-process") and vars(namespace).get("url", "") is None:
            namespace.url, namespace.json = word, STANDARD_OUTPUT
        elif "://" in word:
            parser.error("argument --json: expected a file, not a URL")
        else:
            namespace.json = Path(word)


def write_json(path: Path, text: str) -> None:
    """Write a JSON text to the place that ``--json [FILE]`` names."""
    if path == STANDARD_OUTPUT:
        sys.stdout.write(text)
    else:
        path.write_text(text, encoding="utf-8")


def make_count_parser(most: int, least: int = 1) -> Callable[[str], int]:
    """Return an argument type that accepts the whole numbers from ``least`` to ``most``."""

    def parse(word: str) -> int:
        try:
            if least <= int(word) <= most:
                return int(word)
        except ValueError:
            pass
        raise argparse.ArgumentTypeError(f"must be a whole number from {least:,} to {most:,}, not {word!r}")

    return parse
