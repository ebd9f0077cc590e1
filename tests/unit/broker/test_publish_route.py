"""How far the reader of one publish has to go through the code."""

from __future__ import annotations

import pytest

from tests.conftest import CORE_IS_COMPILED
from tests.support.publish_route import publish_alone, publish_to_three

pytestmark = pytest.mark.skipif(CORE_IS_COMPILED, reason="calls inside of compiled code are not seen")


def test_a_publish_is_read_in_few_files() -> None:
    """A publish to a file stream crosses at most 20 files.

    It is the first code path that a newcomer follows.  ``python -m tests.support.publish_route`` prints it.
    """
    route = publish_alone()

    assert route.files <= 20, route


def test_a_publish_to_three_replicas_is_read_in_few_files() -> None:
    """What the leader of three replicas does for a publish stands in at most 35 files."""
    route = publish_to_three()

    assert route.files <= 35, route
