"""Reads the seed corpus, a set of saved plans that together cover every mutation site reached so far.

The plans that add the most coverage come first. ``python -m tools.corpus`` regenerates the corpus. New explorations
start from the corpus, and the test suite runs its first plans.
"""

from pathlib import Path
from typing import Final

import msgspec

from sim.plans.plan import Plan

FILE: Final = Path(__file__).with_name("tour.jsonl")


def read_seed_corpus(path: Path = FILE) -> list[Plan]:
    """Read the plans of the seed corpus."""
    return msgspec.json.Decoder(Plan).decode_lines(path.read_bytes())
