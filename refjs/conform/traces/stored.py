"""Reads and writes the traces that ship with refjs. Each file has one case per line, and is compressed with zstd.

The *corpus* holds the traces that ``python -m tools.trace_corpus`` has chosen, ordered by what each adds. Those with a
title also run as vectors. The *named cases* are systematic tests with a title and rules. They never change, because
plans and baselines refer to them.
"""

from collections.abc import Iterable, Iterator
from compression import zstd
from pathlib import Path
from typing import Final

import msgspec

from refjs.conform.traces.api_levels import is_trace_applicable
from refjs.conform.traces.builder import Case
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour

CORPUS: Final = Path(__file__).with_name("corpus.jsonl.zst")
_NAMED: Final = Path(__file__).with_name("named_cases.jsonl.zst")
_DECODER: Final = msgspec.json.Decoder(Case)
_LEVEL: Final = 19


def read_corpus(profile: ReleaseBehaviour = DEFAULT) -> Iterator[Case]:
    """Yield the traces of the corpus that apply to a release. Those that reach the most come first."""
    return read_cases(CORPUS, profile)


def read_named_cases(profile: ReleaseBehaviour = DEFAULT) -> Iterator[Case]:
    """Yield the named cases that apply to a release. Those that crash some releases come last."""
    return read_cases(_NAMED, profile)


def read_cases(path: Path, profile: ReleaseBehaviour = DEFAULT) -> Iterator[Case]:
    """Yield the cases of a file that apply to a release."""
    with zstd.open(path) as lines:
        for case in map(_DECODER.decode, lines):
            if profile is DEFAULT or is_trace_applicable(case.trace, profile):
                yield case


def write_cases(path: Path, cases: Iterable[Case]) -> None:
    """Replace a file of cases. The same cases always give the same bytes."""
    path.write_bytes(zstd.compress(b"".join(msgspec.json.encode(case) + b"\n" for case in cases), _LEVEL))
