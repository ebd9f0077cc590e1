"""Backups move between each released version of refjs and this one."""

from pathlib import Path

import pytest

from refjs.testing.peer import RefjsServer
from tests.support.backups import download, upload
from tests.support.released_refjs import COMMITS, check_out
from tests.support.requester import Json, Requester

pytestmark = pytest.mark.long


def _describe(client: Requester) -> list[Json]:
    consumer = client.ask("CONSUMER.INFO.S.C")
    messages = [client.ask("STREAM.MSG.GET.S", {"seq": seq}).get("message") for seq in range(1, 7)]
    return [*messages, consumer["num_pending"], consumer["num_ack_pending"]]


@pytest.mark.req("STR-SNAP-004", "STR-RST-003")
@pytest.mark.parametrize("version", COMMITS)
def test_backup_of_a_release_restores_here_and_back(version: str, tmp_path: Path) -> None:
    """This version restores an uncompressed backup, and the release restores a compressed one for a rollback."""
    with (
        RefjsServer(package_root=check_out(version, tmp_path)) as released,
        RefjsServer() as current,
        Requester((released.host, released.port)) as old,
        Requester((current.host, current.port)) as new,
    ):
        old.ask("STREAM.CREATE.S", {"name": "S"})
        for number in range(6):
            old.request("S", b"%d" % number * 999, b"NATS/1.0\r\nX: y\r\n\r\n" * (number % 2))
        old.ask("STREAM.MSG.DELETE.S", {"seq": 3})
        old.ask("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}})
        assert old.pull("S", "C")
        expected = _describe(old)
        assert expected[-2:] == [4, 1]
        for origin, target in ((old, new), (new, old)):
            backup = download(origin, "S")
            origin.ask("STREAM.DELETE.S")
            assert "error" not in upload(target, "S", {"name": "S"}, backup)
            assert _describe(target) == expected
