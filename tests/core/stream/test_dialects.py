"""A stored entry applies by the rules of the release that wrote it, whatever release the server imitates later."""

import re
from itertools import permutations
from pathlib import Path
from typing import Final

import pytest

from refjs.core import stream
from refjs.core.storage.memory import MemoryDisk
from refjs.core.stream.dialects import DIALECTS, find_dialect
from refjs.core.types.release_behaviour import RELEASES, profile
from refjs.core.types.rule_set import RULES_11
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.testing.virtual import VirtualServer
from tests.support.virtual_api import ask, connect

_RELEASES: Final = ("2.10", "2.11", "2.12", "2.14", "refjs")
_FULL: Final = {"max_msgs_per_subject": 1, "discard": "new", "discard_new_per_subject": True, "allow_rollup_hdrs": True}
_HEADERS: Final = (
    (b"Nats-Rollup", b"sub"),
    (b"Nats-TTL", b"5"),
    (b"Nats-TTL", b"never ever"),
    (b"Nats-Incr", b"+1"),
    (b"Nats-Schedule", b"@hourly"),
    (b"Nats-Stream-Source", b"O 1 > >"),
    (b"Nats-Expected-Last-Subject-Sequence-Subject", b"s.0"),
)


def _write_store(release: str, *, is_of_0_6_0: bool = False) -> tuple[MemoryDisk, list[object]]:
    """Return the disk of a killed server that got each header on which releases disagree, and what it had stored."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk, release=release)
    if is_of_0_6_0:
        server.broker.engine.cluster_view.rules = RULES_11
    client = connect(server)
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], **_FULL})
    client.send(wire.pub(b"s.0", b"old", b"ack"))
    for number, field in enumerate(_HEADERS):
        client.send(wire.hpub(b"s.%d" % number, headers.build(b"", [field]), b"", b"ack"))
    return disk, _list_messages(server)


def _list_messages(server: VirtualServer) -> list[object]:
    assert server.broker.jetstream is not None
    store = server.broker.jetstream.streams["$G"].hosts["S"].replica.stream.store
    return [(each.seq, each.subject, each.headers()) for each in store.messages()]


@pytest.mark.parametrize(("writer", "reader"), list(permutations(_RELEASES, 2)))
def test_replay_under_another_release_stores_the_same_messages(writer: str, reader: str) -> None:
    """An acknowledged message stays, and a refused one does not appear."""
    disk, stored = _write_store(writer)
    assert stored != _write_store(reader)[1]
    assert _list_messages(VirtualServer(disk=disk, release=reader)) == stored


@pytest.mark.parametrize(("writer", "reader"), [*zip(_RELEASES, _RELEASES, strict=True), ("refjs", "2.10")])
def test_entries_without_a_dialect_apply_by_a_release_that_can_have_written_them(writer: str, reader: str) -> None:
    """That is the running one, unless the stream's configuration shows a later one."""
    disk, stored = _write_store(writer, is_of_0_6_0=True)
    assert _list_messages(VirtualServer(disk=disk, release=reader)) == stored


def test_dialect_has_every_rule_of_its_releases_that_an_entry_uses() -> None:
    """A new difference between releases in the application of an entry needs a new dialect."""
    code = "".join([Path(stream.__file__).with_name(each).read_text() for each in ("stream.py", "batch_validation.py")])
    assert not re.search(r"\.profile\.\w", code)
    fields = set(re.findall(r"profile_for\(\w+\)\.(\w+)", code))
    assert len(fields) >= 7
    for release in map(profile, RELEASES):
        dialect = DIALECTS[find_dialect(release)]
        assert {each: getattr(dialect, each) for each in fields} == {each: getattr(release, each) for each in fields}
