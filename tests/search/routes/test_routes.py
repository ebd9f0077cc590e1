"""A client gets the same replies through any route as next to its streams, and the judge notices if it does not."""

from dataclasses import replace
from functools import partial
from typing import Final

import pytest

from refjs.conform.traces.trace import Request, Step, Subscribe, Trace, Upload
from refjs.core.broker.leafnodes import leaf_connections
from refjs.core.broker.leafnodes.leafnode_link import LeafLink
from refjs.core.broker.leafnodes.leafnode_permissions import LeafPermissions
from refjs.testing.peer import RefjsServer
from tests.search.routes.client import play_trace
from tests.search.routes.cores import Cores
from tests.search.routes.deployment import Access, Change, Deployment, Site, draw_deployment
from tests.search.routes.judge import NATS_SERVER, draw_trace, judge_deployment
from tests.search.routes.processes import Processes

_SEED: Final = 1
_OPEN: Final = [each for each in range(200) if not draw_deployment(each).is_closed]
_WITHOUT_IMPORT: Final = [each for each in _OPEN if draw_deployment(each).importer is None][:12]
_WITH_IMPORT: Final = [each for each in _OPEN if draw_deployment(each).importer is not None][:8]
_LEAF: Final = Site("a", 1, 0)
_HUB: Final = Site("b", 1, 1, has_domain=True)
_REMAPPED: Final = Deployment((_LEAF, _HUB), 1, Access.DOMAIN, mapper=1, change=Change.RENAME)
_MIXED: Final = Deployment((_LEAF, Site("b", 3, 2, has_domain=True, turn=2)), 1, Access.DOMAIN)
_IMPORTED: Final = Deployment((_HUB,), 0, importer=0)
_STREAM: Final = {"name": "%S", "subjects": ["%.>"]}


def _build_trace(*steps: Step) -> Trace:
    create = Request(at=0, lane="create", subject="$JS.API.STREAM.CREATE.%S", json=_STREAM)
    publishes = [Request(at=100 + 20 * n, lane=f"ask{n}", subject="%.a", text="x" * n) for n in range(2)]
    return Trace(steps=[create, *publishes, *steps], end=600)


_PUBLISHES: Final = _build_trace()
_FETCH: Final = _build_trace(
    Request(at=200, lane="consumer", subject="$JS.API.CONSUMER.CREATE.%S.C", json={"stream_name": "%S"}),
    Request(at=300, lane="pull", subject="$JS.API.CONSUMER.MSG.NEXT.%S.C", json={"batch": 2}),
)
_BACKUP: Final = _build_trace(
    Subscribe(at=200, lane="archive", subject="b%.1"),
    Request(at=220, lane="backup", subject="$JS.API.STREAM.SNAPSHOT.%S", json={"deliver_subject": "b%.1"}),
    Request(at=300, lane="delete", subject="$JS.API.STREAM.DELETE.%S"),
    Request(at=320, lane="restore", subject="$JS.API.STREAM.RESTORE.%S", json={"config": _STREAM, "state": {}}),
    Upload(at=400, lane="upload", archive="archive", restore="restore"),
)


@pytest.mark.req("LEAF-INT-002", "LEAF-DOM-001")
@pytest.mark.parametrize("number", _WITHOUT_IMPORT)
def test_drawn_route_gives_the_replies_of_a_direct_connection(number: int) -> None:
    """An open route within one account makes no difference at all, so it needs no control."""
    assert judge_deployment(draw_deployment(number), draw_trace(_SEED, number), None).failure == ""


@pytest.mark.req("PRO-ACC-004")
@pytest.mark.peer
@pytest.mark.parametrize("number", _WITH_IMPORT)
def test_drawn_import_makes_no_difference_that_nats_server_lacks(number: int) -> None:
    """An import adds and removes a header, which can change the size of a stored message."""
    assert judge_deployment(draw_deployment(number), draw_trace(_SEED, number), NATS_SERVER).failure == ""


@pytest.mark.req("LEAF-INT-002", "LEAF-DOM-001", "PRO-ACC-003")
@pytest.mark.parametrize(
    ("deployment", "trace"),
    [
        pytest.param(_REMAPPED, _PUBLISHES, id="a reload renames the hub's mapping"),
        pytest.param(_MIXED, _PUBLISHES, id="the hub server has no JetStream"),
        pytest.param(replace(_MIXED, sites=_MIXED.sites[1:], home=0), _PUBLISHES, id="the server has no JetStream"),
        pytest.param(_IMPORTED, _FETCH, id="an empty message is fetched through an import"),
        pytest.param(_IMPORTED, _BACKUP, id="a backup and a restore pass through an import"),
    ],
)
def test_route_that_once_failed_gives_the_replies_of_a_direct_connection(deployment: Deployment, trace: Trace) -> None:
    """Every request succeeds, so the two clients do not merely fail alike."""
    assert judge_deployment(deployment, trace, None, is_exact=True).failure == ""
    replies = play_trace(Cores, deployment, trace)
    assert all(replies.values())
    assert "'error'" not in str(replies)


def test_judge_notices_a_hub_that_keeps_the_interest_of_its_first_mappings(monkeypatch: pytest.MonkeyPatch) -> None:
    """The fault is found in the drawn deployments, without a case that was written for it."""
    begin = LeafLink.begin

    def begin_with_fixed_mappings(link: LeafLink) -> None:
        begin(link)
        observers = link.connection.account.shadow_observers
        advertise = observers.pop()
        observers.append(lambda each, delta: None if each.subject.startswith(b"source") else advertise(each, delta))

    monkeypatch.setattr(LeafLink, "begin", begin_with_fixed_mappings)
    drawn = {each: draw_deployment(each) for each in _OPEN}
    numbers = [n for n, each in drawn.items() if each.mapper and each.importer is None and each.change is Change.RENAME]
    assert any(judge_deployment(drawn[each], draw_trace(_SEED, each), None).failure for each in numbers)


@pytest.mark.peer
@pytest.mark.long
def test_control_accepts_a_closed_route_and_notices_a_leak(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without a domain prefix, no API request may cross a leaf node connection."""
    closed = Deployment((_LEAF, replace(_HUB, has_domain=False)), 1)
    verdict = judge_deployment(closed, _PUBLISHES, NATS_SERVER)
    assert (verdict.failure, "control" in verdict.features) == ("", True)

    monkeypatch.setattr(leaf_connections.LeafConnections, "_allows_jetstream_traffic", lambda *_: True)
    monkeypatch.setattr(LeafPermissions, "allows_subject", lambda *_: True)
    assert "for nats-server" in judge_deployment(closed, _PUBLISHES, NATS_SERVER).failure


@pytest.mark.long
def test_leaf_process_publishes_through_a_mapping_that_a_reload_has_renamed() -> None:
    """Both publishes are stored, although the leaf connected before the hub had that mapping."""
    assert "'seq': 2" in str(play_trace(partial(Processes, RefjsServer), _REMAPPED, _PUBLISHES)["ask1"])
