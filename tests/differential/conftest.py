"""Fixtures of the differential tests: the release that refjs announces, and the layouts.

See docs/internals/testing.md.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

import pytest
from hypothesis import Phase, settings

from tests.differential.layouts.catalogue import FAMILIES, LAYOUTS, STANDALONE, Layout, chosen, marks_of
from tests.differential.layouts.pool import Pool, Servers
from tests.released_server import followed

if TYPE_CHECKING:
    from _pytest.python import CallSpec

_SETTINGS: Final = "_hypothesis_internal_use_settings"


@pytest.fixture(scope="package", autouse=True)
def _same_release() -> Iterator[None]:
    """Make ``ServedInThread`` announce the release that it is compared with."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("refjs.support.release_names.DEFAULT", followed())
        patch.setattr("refjs.support.release_names.UNIMITATED", followed())
        yield


@pytest.hookimpl(trylast=True)
def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Run each case of a test that uses ``servers`` in its own choice of layouts."""
    if "_pool" not in metafunc.fixturenames:
        return
    # ``parametrize`` forms a product with all existing cases, so it is given one case at a time.
    cases: list[CallSpec | None] = [*metafunc._calls] or [None]
    expanded: list[CallSpec] = []
    for case in cases:
        metafunc._calls = [] if case is None else [case]
        markers = [*(() if case is None else case.marks), *metafunc.definition.iter_markers(), pytest.mark.layouts.mark]
        marker = next(each for each in markers if each.name == "layouts")
        ci = marker.kwargs.get("ci", "")
        layouts = chosen(
            metafunc.definition.name + ("" if case is None else case.id), marker.args or FAMILIES, **marker.kwargs
        )
        metafunc.parametrize("layout", [pytest.param(each, id=each.name, marks=marks_of(each, ci)) for each in layouts])
        expanded += metafunc._calls
    metafunc._calls = expanded


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Move the tests with several servers to the end, grouped by layout, so that they can share running servers."""
    ranks = {layout: rank for rank, layout in enumerate(LAYOUTS)}

    def rank(item: pytest.Item) -> int:
        layout = item.callspec.params.get("layout") if hasattr(item, "callspec") else None
        return ranks[layout] if isinstance(layout, Layout) else 0

    items.sort(key=rank)


@pytest.fixture(scope="package")
def _pool() -> Iterator[Pool]:
    pool = Pool()
    yield pool
    pool.close()


@pytest.fixture
def servers(layout: Layout, _pool: Pool, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Servers:
    """Starts nats-server and refjs in the test's layout.

    With several servers an example takes much longer, so a Hypothesis test gets few examples and does not shrink them.
    """
    own = getattr(request.function, _SETTINGS, None)
    if own is not None and layout != STANDALONE:
        fewer = settings(own, max_examples=max(own.max_examples // 10, 3), phases=(Phase.explicit, Phase.generate))
        monkeypatch.setattr(request.function, _SETTINGS, fewer)
    return Servers(layout, _pool)
