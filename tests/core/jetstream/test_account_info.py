"""Account usage, offline streams and bursts of requests in the JetStream API."""

from typing import Final

import pytest

from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.release_behaviour import profile
from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualServer
from tests.support.virtual_api import ask, connect, received

_MANY: Final = 10_500
"""More requests than nats-server queues by default."""


@pytest.mark.req("STR-API-017", "STR-API-018")
def test_burst_of_api_requests_is_answered_in_order() -> None:
    """Every request in a large burst of info and delete requests gets a response, in order."""
    client = connect(VirtualServer())
    kinds = (b"$JS.API.STREAM.INFO.S", b"$JS.API.STREAM.DELETE.S")
    client.send(b"".join([wire.pub(kinds[number % 2], b"", b"answer") for number in range(_MANY)]))
    answers = received(client)
    assert len(answers) == _MANY
    assert all(b"stream_info_response" in answer.payload for answer in answers[::2])


@pytest.mark.parametrize("release", ["2.10.26", "2.11.0", "2.12.0", "2.15.1"])
@pytest.mark.req("STR-API-022")
def test_stream_without_max_bytes_reserves_no_storage(release: str) -> None:
    """A stream without ``max_bytes`` reserves no memory and no storage under any profile."""
    client = connect(VirtualServer(BrokerOptions(profile=profile(release))))
    ask(client, "STREAM.CREATE.S", {"name": "S", "storage": "memory"})
    info = ask(client, "INFO")
    assert (info["streams"], info["reserved_memory"], info["reserved_storage"]) == (1, 0, 0)


@pytest.mark.req("STR-INF-009")
def test_mirrors_and_sources_are_not_listed_as_consumers() -> None:
    """A mirror and a source are neither counted nor listed among the consumers of their origin."""
    server = VirtualServer()
    client = connect(server)
    ask(client, "STREAM.CREATE.O", {"name": "O", "subjects": ["o"]})
    client.send(wire.pub(b"o", b"x"))
    ask(client, "STREAM.CREATE.M", {"name": "M", "mirror": {"name": "O"}})
    ask(client, "STREAM.CREATE.C", {"name": "C", "sources": [{"name": "O"}]})
    server.advance(2 * SECOND)
    copy = ask(client, "STREAM.INFO.M")["state"]
    state = ask(client, "STREAM.INFO.O")["state"]
    assert isinstance(copy, dict)
    assert isinstance(state, dict)
    assert (copy["messages"], state["consumer_count"]) == (1, 0)
    assert ask(client, "CONSUMER.NAMES.O")["consumers"] == []


@pytest.mark.req("STR-INF-015", "STR-INF-013", "STR-CFG-038", "ERR-10194")
def test_a_stream_that_an_older_release_cannot_serve_is_offline() -> None:
    """An older release reports an unsupported stream as offline and missing, serves others, and can delete it."""
    disk = MemoryDisk()
    client = connect(VirtualServer(disk=disk))
    ask(client, "STREAM.CREATE.NEW", {"name": "NEW", "subjects": ["new"], "allow_batched": True})
    ask(client, "STREAM.CREATE.OLD", {"name": "OLD", "subjects": ["old"]})
    client = connect(VirtualServer(BrokerOptions(profile=profile("2.12.0")), disk=disk))
    reason = "unsupported - required API level: 4, current API level: 2"
    for endpoint, body in {"STREAM.INFO.NEW": None, "STREAM.UPDATE.NEW": {"name": "NEW", "subjects": ["new"]}}.items():
        error = ask(client, endpoint, body)["error"]
        assert error == {"code": 500, "err_code": 10194, "description": f"stream is offline: {reason}"}
    listed = ask(client, "STREAM.LIST")
    assert (listed["missing"], listed["offline"]) == (["NEW"], {"NEW": reason})
    assert ask(client, "STREAM.NAMES")["streams"] == ["NEW", "OLD"]
    assert "error" not in ask(client, "STREAM.INFO.OLD")
    assert ask(client, "STREAM.DELETE.NEW")["success"]
    assert ask(client, "STREAM.NAMES")["streams"] == ["OLD"]


@pytest.mark.req("STR-INF-015", "STR-CFG-038", "ERR-10195")
def test_consumer_unsupported_by_an_older_release_takes_stream_offline() -> None:
    """The consumer and its stream are offline, each with its own reason, until the stream is deleted."""
    disk = MemoryDisk()
    client = connect(VirtualServer(disk=disk))
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    push = {"deliver_subject": "d", "flow_control": True, "idle_heartbeat": SECOND}
    newer = {"durable_name": "C", "ack_policy": "flow_control", "max_ack_pending": 10, **push}
    ask(client, "CONSUMER.CREATE.S.C", {"stream_name": "S", "config": newer})
    client = connect(VirtualServer(BrokerOptions(profile=profile("2.12.0")), disk=disk))
    error = ask(client, "CONSUMER.INFO.S.C")["error"]
    reason = "consumer is offline: unsupported - required API level: 4, current API level: 2"
    assert error == {"code": 500, "err_code": 10195, "description": reason}
    error = ask(client, "STREAM.INFO.S")["error"]
    reason = 'stream is offline: stopped - unsupported consumer "C"'
    assert error == {"code": 500, "err_code": 10194, "description": reason}
    assert ask(client, "STREAM.DELETE.S")["success"]
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    assert ask(client, "CONSUMER.INFO.S.C")["error"] == {
        "code": 404,
        "err_code": 10014,
        "description": "consumer not found",
    }
