"""The fixture that gives each test a recorded server."""

from __future__ import annotations

import pytest

from tests.explain.scene import Scene


@pytest.fixture
def scene() -> Scene:
    """A recorded server with one client."""
    return Scene()
