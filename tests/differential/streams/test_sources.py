"""Mirrors and sources: refjs stores, reports and rejects the same as nats-server."""

from collections.abc import Callable, Iterator

import pytest

from tests.differential.layouts.pool import Servers, connected
from tests.differential.streams.source_scenes import SCENES, Stage, recreated_origins
from tests.support.requester import Requester

pytestmark = pytest.mark.peer


@pytest.fixture
def both(servers: Servers) -> Iterator[list[Requester]]:
    """A connection to refjs and one to nats-server."""
    with servers.pair(reuse=True) as pair, connected(pair) as (real, ours):
        yield [ours, real]


def remove_all(server: Requester) -> None:
    """Delete every stream."""
    names = server.ask("STREAM.NAMES")["streams"]
    assert names is None or isinstance(names, list)
    for name in names or []:
        server.ask(f"STREAM.DELETE.{name}")


@pytest.mark.req(
    "STR-MIR-001", "STR-MIR-004", "STR-MIR-005", "STR-MIR-006", "STR-MIR-007", "STR-MIR-008", "STR-MIR-009",
    "STR-MIR-011", "STR-MIR-014", "STR-SRC-001", "STR-SRC-003", "STR-SRC-004", "STR-SRC-005", "STR-SRC-006",
    "STR-SRC-010", "STR-SRC-011", "STR-SRC-012", "STR-CRT-010", "STR-UPD-005", "STR-UPD-011", "STR-DUP-005",
    "STR-SEQ-005", "STR-BAT-013", "STR-SRC-013", "STR-SRC-014", "ERR-10055", "ERR-10214", "ERR-10217", "ERR-10227",
)  # fmt: skip
@pytest.mark.layouts(alternate=True)
@pytest.mark.parametrize("scene", SCENES, ids=lambda scene: scene.__name__)
@pytest.mark.long
def test_mirror_and_source_contents_match_nats_server(
    servers: Servers, both: list[Requester], scene: Callable[[Stage], None]
) -> None:
    """Both servers end every scene with the same streams."""
    stages = [Stage(server) for server in both]
    for stage in stages:
        remove_all(stage.server)
        scene(stage)
    ours, theirs = stages
    # A nats-server cluster omits a mirror's duplicate window (docs/lists/differences.md).
    if servers.layout.hubs > 1:
        for config in [each for each in ours.seen if isinstance(each, dict) and "mirror" in each]:
            config.pop("duplicate_window", None)
        # It also shows no error for a missing origin, which is one of its known bugs.
        for info in [each for each in theirs.seen if isinstance(each, dict) and each.get("name") == "NIX"]:
            info.setdefault("error", {"code": 404, "err_code": 10059, "description": "stream not found"})
    assert ours.seen == theirs.seen


@pytest.mark.slow
@pytest.mark.layouts("standalone", "cluster")
@pytest.mark.req("STR-SRC-008")
def test_recreated_origin_is_copied_in_full_except_by_a_mirror_of_nats_server(
    servers: Servers, both: list[Requester]
) -> None:
    """Both servers detect a recreated origin within half a minute. nats-server's mirror skips three new messages."""
    test_mirror_and_source_contents_match_nats_server(servers, both, recreated_origins)
    for server, count in zip(both, (7, 4), strict=True):
        stage = Stage(server)
        stage.await_messages("M", count, count)
        assert "never had" not in str(stage.seen)


@pytest.mark.req("STR-API-020")
def test_standalone_account_info_counts_mirror_and_source_consumers(servers: Servers, both: list[Requester]) -> None:
    """INFO counts the consumers of mirrors and sources, although the origin does not list them. A cluster does not."""
    counted: list[int] = []
    for server in both:
        remove_all(server)
        stage = Stage(server)
        stage.make("O", subjects=["o"])
        before = server.ask("INFO")["consumers"]
        stage.make("M", mirror={"name": "O"})
        stage.make("S", sources=[{"name": "O"}])
        stage.publish("o")
        for name in ("M", "S"):
            stage.await_messages(name, 1, 1)
        after = server.ask("INFO")["consumers"]
        assert isinstance(before, int)
        assert isinstance(after, int)
        counted.append(after - before)
    assert counted == ([2, 2] if servers.layout.hubs == 1 else [0, 0])


@pytest.mark.req("STR-SRC-012")
def test_source_added_by_an_update_is_copied_in_full_by_refjs(both: list[Requester]) -> None:
    """refjs copies the whole source. nats-server copies only new messages if the stream has lost its first one."""
    for server, count in zip(both, (3, 2), strict=True):
        remove_all(server)
        stage = Stage(server)
        for name in ("O", "Q"):
            stage.make(name, subjects=[f"{name}.*"])
        stage.publish("Q.1", "old")
        stage.make("S", sources=[{"name": "O"}])
        for number in (1, 2):
            stage.publish(f"O.{number}")
            stage.await_messages("S", number, number)
        server.ask("STREAM.MSG.DELETE.S", {"seq": 1})
        stage.update("S", sources=[{"name": "O"}, {"name": "Q"}])
        stage.publish("Q.2", "new")
        stage.await_messages("S", count, count + 1)
        assert "never had" not in str(stage.seen)
