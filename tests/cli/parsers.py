"""The argument parsers of all commands."""

import argparse
from importlib import import_module
from typing import Final

from refjs.cli.main import COMMANDS


def list_parsers() -> dict[str, argparse.ArgumentParser]:
    """Return the parser of every command except ``serve``, which has nats-server's flags."""
    root = argparse.ArgumentParser(prog="refjs")
    commands = root.add_subparsers()
    for name, command in COMMANDS.items():
        if name != "serve":
            import_module(command.module).add_parser(commands)
    found = [("", root)]
    for name, parser in found:
        for action in parser._actions:
            if isinstance(action, argparse._SubParsersAction):
                found += [(f"{name} {word}".strip(), each) for word, each in action.choices.items()]
    return dict(found)


PARSERS: Final = list_parsers()
