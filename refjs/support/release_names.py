"""The setting ``release``, which names the server whose behaviour is wanted: a nats-server release, or ``refjs``."""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import replace
from typing import Final, NamedTuple

from refjs.core.types.release_behaviour import DEFAULT, RELEASES, UNIMITATED, ReleaseBehaviour, Version, profile
lazy from refjs.core.types.guarantee import Guarantee

REFJS: Final = "refjs"
"""The release that stands for refjs itself, with all its guarantees."""
NEWEST: Final = DEFAULT.release
"""The newest nats-server release that was measured. Applications are tested against it by default."""
RELEASE_VALUES: Final = "a nats-server release from 2.10 on, such as 2.12.8, a line, such as 2.14, or refjs"

_OLDEST: Final = (2, 10, 0)
_NUMBER: Final = re.compile(r"(?:nats-(?:server-)?)?v?([0-9]{1,4})\.([0-9]{1,4})(?:\.([0-9]{1,4}))?")


def parse_release(text: object) -> str:
    """Return ``refjs`` or a full release number, or raise ``ValueError`` with a one-sentence message.

    ``text`` may start with ``v`` or ``nats-``. A line, such as ``2.12``, stands for its newest measured release, or for
    its first release if none was measured. Stored plans call refjs ``safe``.
    """
    if not isinstance(text, str):  # As a number, 2.10 would be 2.1.
        raise ValueError(f'the release must be a string, such as "2.12", not {text!r}')  # noqa: TRY004 - bad input
    if text in (REFJS, "safe"):
        return REFJS
    parts = _NUMBER.fullmatch(text)
    if parts is None or (int(parts[1]), int(parts[2]), 0) < _OLDEST:
        raise ValueError(f"there is no release {text[:40]!r}; use {RELEASE_VALUES}")
    line = f"{int(parts[1])}.{int(parts[2])}."
    if parts[3] is not None:
        return f"{line}{int(parts[3])}"
    return next((each for each in reversed(RELEASES) if each.startswith(line)), f"{line}0")


def version_of(release: str) -> Version:
    """Return the three numbers of a full release number."""
    major, minor, patch = map(int, release.split("."))
    return major, minor, patch


def find_measured_release(text: str) -> str:
    """Return the measured release whose protocol and API stand for ``text``. Raise ``ValueError`` if it is invalid.

    That is the newest one that is not newer than ``text``, or else the oldest one. refjs has the API of ``NEWEST``.
    """
    release = parse_release(text)
    if release == REFJS:
        return NEWEST
    return next((each for each in reversed(RELEASES) if version_of(each) <= version_of(release)), RELEASES[0])


def build_api_profile(text: str) -> ReleaseBehaviour:
    """Return the protocol and the API of a release, under its own version number. An empty text means refjs."""
    release = parse_release(text or REFJS)
    if release == REFJS:
        return UNIMITATED
    return DEFAULT if release == NEWEST else replace(profile(find_measured_release(release)), release=release)


def choose_tested_release(text: object, without: Collection[Guarantee] = ()) -> str:
    """Return the release against which an application is tested. Only refjs has guarantees to switch off."""
    return parse_release(text) if text not in (None, "") else REFJS if without else NEWEST


def list_missing_guarantees(release: str, without: Collection[Guarantee] = ()) -> tuple[Guarantee, ...]:
    """Return the guarantees that a parsed release does not give. No release of nats-server gives any."""
    return tuple(each for each in Guarantee if release != REFJS or each in without)


def describe_release(release: str) -> str:
    """Return a parsed release as it is named in a sentence: ``refjs`` or ``nats-server 2.12.8``."""
    return release if release == REFJS else f"nats-server {release}"


def describe_imitation(release: str) -> str:
    """Return refjs with the behaviour of a parsed release: ``refjs`` or ``an imitation of nats-server 2.12.8``."""
    return release if release == REFJS else f"an imitation of {describe_release(release)}"


class ReleaseRange(NamedTuple):
    """The nats-server releases that have a bug."""

    fixed_in: tuple[str, ...] = ()
    """The first release with the fix in each line that got it, oldest first. All later lines have the fix too."""
    since: str = "2.10.0"

    def includes(self, release: str) -> bool:
        """Return whether a parsed release has the bug. refjs never does."""
        if release == REFJS or (version := version_of(release)) < version_of(self.since):
            return False
        fixes = [version_of(each) for each in self.fixed_in]
        return not any(version >= fix and (version[:2] == fix[:2] or fix == fixes[-1]) for fix in fixes)
