"""Reads the names that users give to nats-server releases, such as ``2.12``, ``2.12.1`` and ``nats-2.12.1``."""

from __future__ import annotations

import re
from collections.abc import Sequence

from refjs.core.types.profile import RELEASES


def strip_release_prefix(text: str) -> str:
    """Return the number in a name such as ``nats-2.12.1`` or ``v2.12.1``. Any other text is returned unchanged."""
    return re.sub(r"^(nats-(server-)?)?v?(?=\d)", "", text)


def find_release(text: str, releases: Sequence[str] = RELEASES) -> str | None:
    """Return the release that ``text`` names. A line, such as ``2.12``, stands for its last one in ``releases``."""
    number = strip_release_prefix(text)
    matches = [each for each in releases if number in (each, ".".join(each.split(".")[:2]))]
    return matches[-1] if matches else None


def resolve_to_patch_release(text: str) -> str:
    """Return the known release that ``text`` names, or raise ``ValueError`` with a one-sentence message."""
    found = find_release(text)
    if found is None:
        lines = ", ".join(dict.fromkeys(release.rpartition(".")[0] for release in RELEASES))
        raise ValueError(
            f"Unknown release {text}: use one from {RELEASES[0]} to {RELEASES[-1]}, or a release line ({lines})"
        )
    return found
