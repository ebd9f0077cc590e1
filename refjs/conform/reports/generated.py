"""Selects generated test cases by name or rule, and converts them to vectors on demand in worker processes."""

import json
import os
import re
import sys
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from fnmatch import fnmatchcase
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Final

from refjs.conform import corpus
from refjs.conform.corpus import Entry
from refjs.conform.language import vector
from refjs.conform.language.matching import Json, PatternError
from refjs.conform.reports.as_vector import NoVectorError, convert_to_vector, stable_vector_id
from refjs.conform.traces.builder import Case
from refjs.conform.traces.stored import read_corpus, read_named_cases
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour, profile
from refjs.search.signals import leave_process_group
from refjs.search.workers import STOP_REQUESTED, ProcessPool
from refjs.support.terminal import Progress

type _ConvertedChunk = list[dict[str, Json] | None]

_CHUNK: Final = 50
_NICE: Final = 10
_FEW: Final = 300
"""If no more than this number of vectors are needed, the main process generates them, which is faster than starting
workers.
"""
_UNUSUAL: Final = re.compile(r"[^\w=.,+-]+")
_LONGEST: Final = 80


def choose(globs: Sequence[str], requirements: Sequence[str], wanted: ReleaseBehaviour = DEFAULT) -> list[Case]:
    """Return the cases whose name or ID matches a glob and that check one of ``requirements``.

    An empty list of globs or requirements matches every case. If both are empty, the result is only the corpus.
    """
    cases = chain(read_named_cases(wanted) if globs or requirements else (), read_corpus(wanted))
    return [
        case
        for case in {case.name: case for case in cases}.values()
        if case.title
        and (not requirements or not set(requirements).isdisjoint(case.rules))
        and (
            not globs
            or any(fnmatchcase(case.name, glob) or fnmatchcase(stable_vector_id(case), glob) for glob in globs)
        )
    ]


@contextmanager
def convert_cases_in_background(
    cases: Sequence[Case], wanted: ReleaseBehaviour = DEFAULT
) -> Iterator[tuple[Iterable[Entry], Mapping[str, Case]]]:
    """Convert ``cases`` to test vectors in the background, while other vectors run.

    The generated vectors expect the responses of the nats-server release ``wanted``. The context manager yields a lazy
    iterable of the vectors and a mapping from vector ID to test case. Test cases that cannot be expressed as vectors
    are omitted.
    """
    by_id: dict[str, Case] = {}
    with _convert_cases_to_vectors(cases, wanted.release) as written:
        yield _build_vector_entries(cases, written, by_id), by_id


def _build_vector_entries(
    cases: Sequence[Case], written: Iterable[dict[str, Json] | None], by_id: dict[str, Case]
) -> Iterator[Entry]:
    for case, described in zip(cases, written, strict=True):
        if described is not None:
            area, _, name = case.name.partition("/")
            with suppress(PatternError):
                entry = Entry(area, name, vector.build_vector_from_json(described))
                by_id[entry.vector.id] = case
                yield entry


def export_vectors(folder: Path, wanted: ReleaseBehaviour, progress: Progress) -> int:
    """Write the built-in and generated vectors to ``folder``, and return the number of vectors written."""
    count = 0
    for path in sorted(corpus.VECTORS.glob("*/*.json")):
        _write_file(folder / path.parent.name / path.name, path.read_text(encoding="utf-8"))
        count += 1
    cases = choose(["*"], (), wanted)
    progress.update(completed=count, total=count + len(cases))
    with _convert_cases_to_vectors(cases, wanted.release) as written:
        for case, described in zip(cases, written, strict=True):
            progress.advance()
            if described is not None:
                area, _, name = case.name.partition("/")
                number = str(described["id"]).rpartition("/")[2]
                file = f"{_UNUSUAL.sub('-', name)[:_LONGEST]}-{number}.json"
                _write_file(folder / area / file, json.dumps(described, ensure_ascii=False) + "\n")
                count += 1
    return count


def _write_file(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, encoding="utf-8")


@contextmanager
def _convert_cases_to_vectors(cases: Sequence[Case], release: str) -> Iterator[Iterable[dict[str, Json] | None]]:
    if len(cases) <= _FEW:
        yield (_case_to_vector_or_none(case, profile(release)) for case in cases)
        return
    convert = partial(_convert_chunk_to_vectors, release)
    with ProcessPool(convert, None, _detach_and_deprioritize_worker) as pool:
        # All chunks start now, so that they are converted while other vectors run.
        keys = [pool.start(cases[start : start + _CHUNK]) for start in range(0, len(cases), _CHUNK)]
        yield _collect_vectors_in_order(pool, keys)


def _collect_vectors_in_order(
    pool: ProcessPool[Sequence[Case], _ConvertedChunk], keys: Sequence[Hashable]
) -> Iterator[dict[str, Json] | None]:
    finished: dict[Hashable, _ConvertedChunk] = {}
    for key in keys:
        while key not in finished:
            finished.update(pool.collect())
        yield from finished.pop(key)


def _detach_and_deprioritize_worker() -> None:
    leave_process_group()
    if sys.platform != "win32":
        os.nice(_NICE)  # The conversion must not slow down the server or the running vectors.


def _convert_chunk_to_vectors(release: str, cases: Sequence[Case]) -> _ConvertedChunk:
    return [_case_to_vector_or_none(case, profile(release)) for case in cases if not STOP_REQUESTED.is_set()]


def _case_to_vector_or_none(case: Case, wanted: ReleaseBehaviour) -> dict[str, Json] | None:
    try:
        return convert_to_vector(case, wanted)
    except NoVectorError:
        return None
