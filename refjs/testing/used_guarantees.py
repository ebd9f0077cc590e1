"""The keys under which both pytest plugins collect what the summary says about the servers that tests used."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import pytest

if TYPE_CHECKING:
    from refjs.core.types.guarantee import Guarantee

USED_GUARANTEES: Final = pytest.StashKey[set["Guarantee"]]()
KNOWN_BUGS: Final = pytest.StashKey[dict[str, set[str]]]()
"""The bugs that concern the streams of the tests, by release."""
