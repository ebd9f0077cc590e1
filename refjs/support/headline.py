"""Prints a verdict in its colour."""

from typing import Final

from rich.console import Console
from rich.text import Text

from refjs.support.terminal import escape_control_chars
from refjs.support.verdict_kind import Kind

COLORS: Final = {
    Kind.OK: "green",
    Kind.SAFETY: "bold red",
    Kind.LIVENESS: "yellow",
    Kind.STUCK: "magenta",
    Kind.ALLOWED_LOSS: "cyan",
}


def print_headline(console: Console, kind: Kind, headline: str) -> None:
    """Print the first line of a command's output, whose first words are the verdict."""
    word, colon, rest = escape_control_chars(headline).partition(":")
    color = "yellow" if word == "inconclusive" else COLORS[kind]
    console.print(Text.assemble((word, color), colon, rest), soft_wrap=True)
