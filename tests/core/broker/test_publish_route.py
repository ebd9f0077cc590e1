"""How many source files someone must read to follow one publish."""

from tests.compiled_core import needs_interpreted_core
from tests.support.publish_route import publish_alone, publish_to_three

pytestmark = needs_interpreted_core


def test_publish_code_path_crosses_at_most_20_files() -> None:
    """A publish to a file stream crosses at most 20 files.

    It is the first code path that a newcomer follows.  ``python -m tests.support.publish_route`` prints it.
    """
    route = publish_alone()

    assert route.files <= 20, route


def test_replicated_publish_code_path_crosses_at_most_35_files() -> None:
    """A publish on the leader of three replicas crosses at most 35 files."""
    route = publish_to_three()

    assert route.files <= 35, route
