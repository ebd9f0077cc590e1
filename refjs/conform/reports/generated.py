"""The families as vectors: chosen by name or rule, written when they are needed, in as many processes as there are."""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager, suppress
from fnmatch import fnmatchcase
from itertools import chain
from multiprocessing import get_context
from os import cpu_count
from pathlib import Path
from typing import Final

from refjs.conform import corpus, families, vector
from refjs.conform.corpus import Entry
from refjs.conform.matching import Json, PatternError
from refjs.conform.releases import meant_by
from refjs.conform.reports.as_vector import NoVectorError, as_vector, id_of
from refjs.conform.traces.builder import Case
from refjs.terminal import Progress
from refjs.types.profile import DEFAULT, Profile, profile

_CHUNK: Final = 50
_NICE: Final = 10
_FEW: Final = 300
"""So many vectors are written sooner than another process starts."""
_UNUSUAL: Final = re.compile(r"[^\w=.,+-]+")
_LONGEST: Final = 80


def profile_for(version: str) -> Profile:
    """Return the profile that a server of this version is held to: the newest one where it is none of nats-server."""
    return profile(meant_by(version))


def choose(globs: Sequence[str], requirements: Sequence[str], wanted: Profile = DEFAULT) -> list[Case]:
    """Return the cases whose name or id matches any glob, and that stand for any of the rules (empty: all)."""
    return [
        case
        for case in families.cases(wanted)
        if (not requirements or not set(requirements).isdisjoint(case.rules))
        and (not globs or any(fnmatchcase(case.name, glob) or fnmatchcase(id_of(case), glob) for glob in globs))
    ]


@contextmanager
def writing(cases: Sequence[Case], wanted: Profile = DEFAULT) -> Iterator[tuple[Iterable[Entry], Mapping[str, Case]]]:
    """Write the vectors of ``cases``, as a server of that profile meets them, while others are judged.

    Yields them, each when it is written, and the cases by the vectors' ids.  What no vector can say is left out.
    """
    by_id: dict[str, Case] = {}
    with _written(cases, wanted.release) as written:
        yield _entries(cases, written, by_id), by_id


def _entries(
    cases: Sequence[Case], written: Iterable[dict[str, Json] | None], by_id: dict[str, Case]
) -> Iterator[Entry]:
    for case, described in zip(cases, written, strict=True):
        if described is not None:
            area, _, name = case.name.partition("/")
            with suppress(PatternError):
                entry = Entry(area, name, vector.build(described))
                by_id[entry.vector.id] = case
                yield entry


def export(folder: Path, wanted: Profile, progress: Progress) -> int:
    """Write the built-in and the generated vectors to ``folder``, and return how many there are."""
    count = 0
    for path in sorted(corpus.VECTORS.glob("*/*.json")):
        _write(folder / path.parent.name / path.name, path.read_text(encoding="utf-8"))
        count += 1
    cases = choose((), (), wanted)
    progress.update(completed=count, total=count + len(cases))
    with _written(cases, wanted.release) as written:
        for case, described in zip(cases, written, strict=True):
            progress.advance()
            if described is not None:
                area, _, name = case.name.partition("/")
                number = str(described["id"]).rpartition("/")[2]
                file = f"{_UNUSUAL.sub('-', name)[:_LONGEST]}-{number}.json"
                _write(folder / area / file, json.dumps(described, ensure_ascii=False) + "\n")
                count += 1
    return count


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, encoding="utf-8")


@contextmanager
def _written(cases: Sequence[Case], release: str) -> Iterator[Iterable[dict[str, Json] | None]]:
    if len(cases) <= _FEW:
        yield (_write_one(case, profile(release)) for case in cases)
        return
    chunks = [cases[at : at + _CHUNK] for at in range(0, len(cases), _CHUNK)]
    pool = ProcessPoolExecutor(cpu_count(), mp_context=get_context("spawn"), initializer=_lower_priority)
    try:
        yield chain.from_iterable(pool.map(_write_some, chunks, [release] * len(chunks)))
    finally:
        pool.shutdown(cancel_futures=True)


def _lower_priority() -> None:
    """Leave the processors to the server that is judged meanwhile, and to its judge."""
    if sys.platform != "win32":
        os.nice(_NICE)


def _write_some(cases: Sequence[Case], release: str) -> list[dict[str, Json] | None]:
    return [_write_one(case, profile(release)) for case in cases]


def _write_one(case: Case, wanted: Profile) -> dict[str, Json] | None:
    try:
        return as_vector(case, wanted)
    except NoVectorError:
        return None
