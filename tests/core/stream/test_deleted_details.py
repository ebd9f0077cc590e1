"""A large stream's deleted sequences are listed incrementally, as of the time of the request."""

import json
from typing import Final

import pytest

from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.turn import TurnLimits
from refjs.core.storage.memory import MemoryDisk
from refjs.core.stream.incremental import MissingSeqs
from refjs.core.stream.store import MessageStore
from refjs.core.types.config import StorageKind
from refjs.core.types.units import MILLISECOND
from refjs.core.wire import client as wire
from refjs.core.wire.client import MsgReceived
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.virtual_api import ask, connect, received

_MANY: Final = 15_000
_SUBJECTS: Final = 10
_DETAILS: Final = b'{"deleted_details":true}'
_ROW: Final = range(5000, 9500)
_DELETED: Final = [each + 1 for each in range(_MANY) if each % _SUBJECTS == 3 or each in _ROW]


def _filled(storage: str) -> tuple[VirtualServer, VirtualClient]:
    """Return a server with a stream in which every tenth message and one long run of messages are deleted."""
    server = VirtualServer(BrokerOptions(turn=TurnLimits(work=256)), disk=MemoryDisk())
    client = connect(server)
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "storage": storage})
    for start in range(0, _MANY, 1000):
        numbers = range(start, start + 1000)
        subjects = [b"s.row" if each in _ROW else b"s.%d" % (each % _SUBJECTS) for each in numbers]
        client.send(b"".join([wire.pub(subject, b"x") for subject in subjects]))
        server.advance(MILLISECOND)
    client.send(wire.sub(b"purged", b"3"))
    for subject in (b"s.3", b"s.row"):
        client.send(wire.pub(b"$JS.API.STREAM.PURGE.S", b'{"filter":"%b"}' % subject, b"purged"))
        while not received(client):
            server.advance(1)
    client.send(wire.sub(b"later.*", b"2"))
    server.finishes_work = False
    return server, client


def _late(client: VirtualClient) -> list[MsgReceived]:
    """Return and clear the responses that have arrived, except those for other clients."""
    return [message for message in received(client) if message.subject != b"answer"]


def _state(payload: bytes) -> dict[str, object]:
    state = json.loads(payload)["state"]
    assert isinstance(state, dict)
    return state


@pytest.mark.req("STR-INF-003")
@pytest.mark.parametrize("storage", ["memory", "file"])
@pytest.mark.parametrize("meanwhile", ["nothing", "deletions", "purge", "deletion of the stream"])
@pytest.mark.long
def test_deleted_details_are_listed_incrementally_as_of_the_request(storage: str, meanwhile: str) -> None:
    """Other clients are served between the steps, and their changes do not affect the response."""
    server, client = _filled(storage)
    other = connect(server)
    client.send(wire.pub(b"$JS.API.STREAM.INFO.S", _DETAILS, b"later.1"))
    turns = 0
    while not (answers := _late(client)):
        turns += 1
        if turns == 1 and meanwhile == "deletions":
            for seq in (1, 7, *range(12_001, 12_004), _MANY):
                ask(other, "STREAM.MSG.DELETE.S", {"seq": seq, "no_erase": True})
            other.send(wire.pub(b"s.3", b"new"))
        elif turns == 1 and meanwhile == "purge":
            ask(other, "STREAM.PURGE.S")
        elif turns == 1 and meanwhile == "deletion of the stream":
            ask(other, "STREAM.DELETE.S")
        server.run_next_turn()
    assert turns > 1
    state = _state(answers[0].payload)
    assert state["deleted"] == _DELETED
    assert (state["num_deleted"], state["messages"]) == (len(_DELETED), _MANY - len(_DELETED))


@pytest.mark.req("STR-INF-003")
def test_pipelined_requests_are_answered_in_order_after_a_long_list() -> None:
    """A client's later requests are answered after its long list, and other clients do not wait."""
    server, client = _filled("memory")
    other = connect(server)
    requests = [(b"STREAM.INFO.S", _DETAILS), (b"STREAM.INFO.S", b""), (b"STREAM.INFO.S", _DETAILS), (b"INFO", b"")]
    client.send(
        b"".join([wire.pub(b"$JS.API." + words, body, b"later.%d" % at) for at, (words, body) in enumerate(requests)])
    )
    assert ask(other, "STREAM.INFO.S")["state"]
    assert not _late(client)
    answers: list[bytes] = []
    while len(answers) < len(requests):
        assert server.run_next_turn()
        answers += [message.subject for message in _late(client)]
    assert answers == [b"later.0", b"later.1", b"later.2", b"later.3"]
    assert ask(client, "STREAM.INFO.S")["state"]


def test_removals_are_no_longer_tracked_after_the_list_is_complete() -> None:
    """Later removals cost no more than they did before the listing."""
    store = MessageStore(StorageKind.MEMORY)
    for _ in range(3000):
        store.append(b"a", 0, b"", 0)
    for seq in range(5, 2500):
        store.remove(store.get_existing_message(seq))
    missing = MissingSeqs(store)
    assert store.removals
    assert sum([len(part) for part in missing.iter_batches()]) == 2495
    assert not store.removals
