"""The generated cases of a hunt, for tests that need not share their thread while the cases are built."""

from __future__ import annotations

from collections.abc import Iterator

from refjs.conform.hunting.cases import Need, Part, build_generated_cases
from refjs.conform.traces.builder import Case
from refjs.core.types.profile import Profile


def select_generated_cases(need: Need, profile: Profile, seed: int, part: Part = Part.ALL) -> Iterator[Case]:
    """Yield the generated test cases that require ``need`` and apply to the given release, shuffled by ``seed``."""
    for chosen in build_generated_cases(need, profile, seed, part):
        yield from chosen
