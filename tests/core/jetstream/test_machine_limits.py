"""Without a configured size, JetStream is limited to the machine's capacity, so it never fills the disk."""

import json
from typing import Final

import pytest

from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.server_quota import JetStreamBounds
from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.real_backup import BACKUP

KIB: Final = 1 << 10
MESSAGE: Final = bytes(10 * KIB)


def connect(own_storage: int) -> VirtualClient:
    """Return a client of a server that has ``own_storage`` bytes of disk and four times as much memory."""
    bounds = JetStreamBounds(own_memory=4 * own_storage, own_storage=own_storage)
    client = VirtualServer(BrokerOptions(bounds=bounds)).connect()
    client.send(wire.connect(b'{"verbose":false,"pedantic":false}') + wire.sub(b"answer", b"1"))
    for name, storage in (("F", "file"), ("M", "memory")):
        ask(client, f"$JS.API.STREAM.CREATE.{name}", {"name": name, "subjects": [name.lower()], "storage": storage})
    return client


def ask(client: VirtualClient, subject: str, body: object = None) -> dict[str, object]:
    payload = body if isinstance(body, bytes) else b"" if body is None else json.dumps(body).encode()
    client.receive()
    client.send(wire.pub(subject.encode(), payload, b"answer"))
    text = client.receive().partition(b"\r\n")[2]
    answer: dict[str, object] = json.loads(text) if text.strip() else {}
    return answer


def stored(client: VirtualClient, subject: str) -> int:
    """Publish until a message is rejected, and return how many messages were stored."""
    count = 0
    while "error" not in (answer := ask(client, subject, MESSAGE)):
        count += 1
    assert answer["error"] == {"code": 503, "err_code": 10023, "description": "insufficient resources"}
    return count


@pytest.mark.req("CFG-JS-007", "CFG-CLI-006", "ERR-10023")
def test_publishes_are_rejected_at_the_machines_capacity() -> None:
    """A file stream and a memory stream each fill their own capacity, and a purge frees space again."""
    client = connect(1000 * KIB)
    assert stored(client, "f") == 100
    assert stored(client, "m") == 400
    assert stored(client, "f") == 0
    ask(client, "$JS.API.STREAM.PURGE.F")
    assert stored(client, "f") == 100


@pytest.mark.req("STR-RST-002", "ERR-10047")
@pytest.mark.parametrize(("left", "fits"), [(500, True), (100, False)])
def test_a_backup_that_does_not_fit_is_refused(left: int, fits: bool) -> None:  # noqa: FBT001 - a parameter
    """A backup that exceeds the available storage is not restored, and the last response reports the error."""
    client = connect(11 * KIB)
    ask(client, "f", bytes(11 * KIB - left))
    target = ask(client, "$JS.API.STREAM.RESTORE.R", {"config": {"subjects": ["r"]}, "state": {}})["deliver_subject"]
    ask(client, str(target), BACKUP)
    error = ask(client, str(target)).get("error")
    assert error is None if fits else isinstance(error, dict) and error["err_code"] == 10047


@pytest.mark.req("CFG-TOP-002", "STR-PUB-007", "PRO-LIV-005")
def test_unlimited_max_payload_still_caps_file_records_at_32_mib() -> None:
    """Without a payload limit, only a file stream rejects a record above 32 MiB, and it keeps working."""
    client = VirtualServer(BrokerOptions(max_payload=-1)).connect()
    assert b'"max_payload":-1' in client.receive()
    client.send(wire.connect(b'{"verbose":false,"pedantic":false}') + wire.sub(b"answer", b"1"))
    for name, storage in (("F", "file"), ("M", "memory")):
        ask(client, f"$JS.API.STREAM.CREATE.{name}", {"name": name, "subjects": [name.lower()], "storage": storage})
    largest = (32 << 20) - 31  # The subject and the record's overhead take 31 bytes.
    refused = {"code": 503, "err_code": 10077, "description": "message too large"}
    assert ask(client, "f", bytes(largest + 1)) == {"stream": "F", "seq": 0, "error": refused}
    assert [ask(client, "f", bytes(size))["seq"] for size in (largest, 0)] == [1, 2]
    assert ask(client, "m", bytes(largest + 1))["seq"] == 1
