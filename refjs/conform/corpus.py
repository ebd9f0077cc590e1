"""Loads the built-in test vectors and selects the vectors that apply to a server."""

import re
from collections.abc import Iterable
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final, final

from refjs.conform.language.vector import Vector, VectorError, load
from refjs.conform.releases import reference_release_for
from refjs.core.lazy_dataclass import dataclass

VECTORS: Final = Path(__file__).parent / "vectors"
NO_FEATURE: Final = "the server does not announce "
OTHER_RELEASE: Final = "applies only to "
"""The prefixes of two messages that ``reason_to_skip`` can return."""
STANDALONE: Final = "not run: the vector applies only to a standalone server"
_DIGITS: Final = re.compile(r"\d{1,9}")
_LONGEST_VERSION: Final = 100

Release = tuple[int, int, int]


@final
@dataclass(frozen=True, slots=True)
class Entry:
    """A test vector and the location of its file.

    ``area`` is the name of the file's directory, and ``name`` is the file name without its suffix.
    """

    area: str
    name: str
    vector: Vector

    @property
    def path(self) -> str:
        """The vector's path within the directory of built-in vectors, such as ``streams/dedup``."""
        return f"{self.area}/{self.name}"


@final
@dataclass(frozen=True, slots=True)
class Profile:
    """The version and the features that a server announces in its INFO message.

    ``checked_as`` is the nats-server release whose behaviour the server is expected to match.
    """

    version: str
    checked_as: str
    features: frozenset[str]
    clustered: bool = False
    """Whether the server is a member of a running cluster."""


def load_vectors(files: Iterable[Path] | None = None, *, trusted: bool = False) -> list[Entry]:
    """Load the vectors in ``files``, or all built-in vectors. Raise ``VectorError`` if a file is invalid.

    With ``trusted``, the files are built-in vectors, which need no validation.
    """
    ours = trusted or files is None
    paths = sorted(VECTORS.glob("*/*.json")) if files is None else list(files)
    entries = [Entry(path.resolve().parent.name, path.stem, load(path, trusted=ours)) for path in paths]
    _check_unique_ids(entries)
    return entries


def _check_unique_ids(entries: list[Entry]) -> None:
    seen: dict[str, str] = {}
    for entry in entries:
        if entry.vector.id in seen:
            raise VectorError(f"{entry.path}.json: {seen[entry.vector.id]}.json already has the ID {entry.vector.id}.")
        seen[entry.vector.id] = entry.path


def choose(entries: list[Entry], globs: list[str], requirements: list[str]) -> list[Entry]:
    """Return the vectors whose ID or path matches a glob and that check one of ``requirements``.

    An empty list of globs or requirements matches every vector.
    """
    return [
        entry
        for entry in entries
        if (not globs or any(fnmatchcase(entry.vector.id, glob) or fnmatchcase(entry.path, glob) for glob in globs))
        and (not requirements or not set(requirements).isdisjoint(entry.vector.requirements))
    ]


def parse_release(version: str) -> Release:
    """Parse a version string. For example, ``2.12`` gives ``(2, 12, 0)`` and ``2.15.0-dev`` gives ``(2, 15, 0)``."""
    numbers = [int(digits) for digits in _DIGITS.findall(version.partition("-")[0])[:3]]
    major, minor, patch = [*numbers, 0, 0, 0][:3]
    return major, minor, patch


def profile_from_info(info: dict[str, object], release: str | None = None, *, clustered: bool = False) -> Profile:
    """Build a server's profile from its INFO object.

    If ``release`` is given, the server is checked against that release instead of the version in INFO.
    """
    version = str(info.get("version", ""))[:_LONGEST_VERSION]
    features = frozenset(name for name in ("headers", "jetstream", "auth_required") if info.get(name))
    members = info.get("connect_urls")
    clustered |= isinstance(members, list) and len(members) > 1 and "cluster" in info
    return Profile(version, release or reference_release_for(version), features, clustered)


def reason_to_skip(vector: Vector, profile: Profile) -> str:
    """Return the reason why a vector does not apply to the server, or an empty string if it applies."""
    missing = sorted(set(vector.features) - profile.features)
    if missing:
        return f"{NO_FEATURE}{' or '.join(missing)}"
    if vector.standalone and profile.clustered:
        return STANDALONE
    if vector.since is not None and parse_release(profile.checked_as) < parse_release(vector.since):
        return f"{OTHER_RELEASE}{vector.since} and later"
    if vector.until is not None and parse_release(profile.checked_as) >= parse_release(vector.until):
        return f"{OTHER_RELEASE}releases before {vector.until}"
    return ""
