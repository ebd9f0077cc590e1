"""A standalone server writes a large checkpoint, and erases a message, over several turns. It can stop after any."""

import json
from itertools import count, pairwise
from typing import Final

import pytest

from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.turn import TurnLimits
from refjs.core.types.rng import Rng
from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualClient, VirtualServer
from sim.world.disk import Fate, SimDisk
from sim.world.world import World
from tests.support.virtual_api import ask, connect, received

_SUBJECTS: Final = 60
_SECRET_SEQ: Final = 30
_LIMITS: Final = TurnLimits(size=1024)


def _fill_and_request(endpoint: str, **body: object) -> tuple[VirtualServer, VirtualClient, SimDisk]:
    """Return a server that has run only the first turn of a request to a stream with a large checkpoint."""
    disk = SimDisk(World(1), Rng(1))
    server = VirtualServer(BrokerOptions(turn=_LIMITS), disk=disk)
    client = connect(server)
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s.>"]})
    for seq in range(1, _SUBJECTS + 1):
        client.send(wire.pub(b"s.%030d" % seq, b"SECRET" if seq == _SECRET_SEQ else b"kept", b"answer"))
    assert len(received(client)) == _SUBJECTS
    server.finishes_work = False
    client.send(wire.pub(f"$JS.API.{endpoint}".encode(), json.dumps(body).encode(), b"answer"))
    return server, client, disk


def _has_secret(disk: SimDisk) -> bool:
    return any(b"SECRET" in data for data in disk.files("").values())


def _measure_files(disk: SimDisk) -> int:
    return sum(map(len, disk.files("").values()))


@pytest.mark.req("STR-MDEL-001")
def test_secure_delete_writes_its_checkpoints_in_parts_and_is_answered_when_erased() -> None:
    """No turn writes a whole checkpoint, and the message is gone from the disk when the response is sent."""
    server, client, disk = _fill_and_request("STREAM.MSG.DELETE.S", seq=_SECRET_SEQ)
    sizes = [_measure_files(disk)]
    while not (answers := received(client)):
        assert server.run_next_turn()
        sizes.append(_measure_files(disk))

    assert json.loads(answers[0].payload)["success"]
    assert not _has_secret(disk)
    assert sizes[-1] - sizes[0] > 4 * _LIMITS.size
    assert all(after - before <= 2 * _LIMITS.size for before, after in pairwise(sizes))


@pytest.mark.req("STR-MDEL-001")
@pytest.mark.parametrize("fate", [None, *Fate])
def test_stop_after_any_turn_of_a_secure_delete_loses_no_other_message(fate: Fate | None) -> None:
    """The server stops after each turn of the erasure, cleanly or with a power failure."""
    for turns in count():
        server, client, disk = _fill_and_request("STREAM.MSG.DELETE.S", seq=_SECRET_SEQ)
        for _ in range(turns):
            server.run_next_turn()
        is_answered = bool(received(client))
        if fate is not None:
            disk.fail_power(fate)
        server.finishes_work = True
        server.restart()

        client = connect(server)
        kept = [seq for seq in range(1, _SUBJECTS + 1) if "error" not in ask(client, "STREAM.MSG.GET.S", {"seq": seq})]
        assert {*kept, _SECRET_SEQ} == set(range(1, _SUBJECTS + 1))
        assert (_SECRET_SEQ in kept) == _has_secret(disk)
        if is_answered:
            assert _SECRET_SEQ not in kept
            break
    assert turns > 8


@pytest.mark.req("STR-MDEL-001")
def test_write_error_in_a_later_part_of_a_checkpoint_sends_no_success() -> None:
    """The client is not told that the message was erased."""
    server, client, disk = _fill_and_request("STREAM.MSG.DELETE.S", seq=_SECRET_SEQ)
    server.run_next_turn()
    disk.full = True
    while server.run_next_turn():
        pass

    assert not [each for each in received(client) if b"success" in each.payload]
    assert any("JetStream cannot write" in line.text for line in server.log)
