"""The fixture that gives each test a recorded server."""

import pytest

from tests.explain.scene import Scene


@pytest.fixture
def scene() -> Scene:
    """A recorded server with one client."""
    return Scene()
