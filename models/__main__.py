"""Entry point that makes ``python -m models`` equivalent to ``refjs models``."""

import argparse
import sys

from refjs.models.command import add_parser, run


def main(words: list[str]) -> int:
    """Run the command with the arguments in ``words``, and return its exit code."""
    parser = argparse.ArgumentParser(prog="python -m")
    add_parser(parser.add_subparsers(required=True))
    return run(parser.parse_args(["models", *words]))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
