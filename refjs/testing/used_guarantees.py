"""The key under which both pytest plugins collect the guarantees of refjs that tests have relied on."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import pytest

if TYPE_CHECKING:
    from refjs.core.types.guarantee import Guarantee

USED_GUARANTEES: Final = pytest.StashKey[set["Guarantee"]]()
