"""The programs on the page about the Python API."""

import re
from textwrap import dedent
from typing import Final, NamedTuple

from tests.support.manual import sections

TEXT: Final = sections("reference/python-api.md")


class Example(NamedTuple):
    """A documented program, with its output if the page shows one."""

    name: str
    code: str
    output: str | None


def examples() -> list[Example]:
    """Return the programs of the page, in their order."""
    blocks = re.finditer(r"``` ?python\n(.*?)``` *\n(?:\n```text\n(.*?)```)?", TEXT, re.DOTALL)
    return [Example(f"python-api-{number}", dedent(block[1]), block[2]) for number, block in enumerate(blocks, 1)]


EXAMPLES: Final = examples()
