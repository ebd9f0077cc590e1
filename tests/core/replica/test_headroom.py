"""A full disk stops only the writes of a standalone server, whether a stream or another program has filled it."""

import json
from base64 import b64decode
from random import Random
from typing import Any, Final, final

import pytest

from refjs.control.disk import VolatileDisk
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.server_quota import JetStreamBounds
from refjs.core.storage.disk import DiskFull
from refjs.core.storage.headroom import RESERVE
from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.testing.virtual import VirtualServer
from tests.support.failing_disk import FailingDisk
from tests.support.virtual_api import ask, connect, received

_CAPACITY: Final = 1 << 20
_REFUSED: Final = 10023


def _payload(number: int, size: int = 1000) -> bytes:
    return Random(number).randbytes(size // 2).hex().encode()


@final
class _Server:
    """A server with the stream S on a small disk, and the messages that it has acknowledged."""

    def __init__(self, capacity: int = _CAPACITY, **config: object) -> None:
        self.disk = VolatileDisk()
        self.disk.capacity = capacity
        self.server = VirtualServer(disk=self.disk)
        self.client = connect(self.server)
        self.stored: dict[int, bytes] = {}
        self.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], **config})

    def api(self, endpoint: str, body: object = None) -> Any:  # noqa: ANN401 - JSON
        answer = ask(self.client, endpoint, body)
        assert "error" not in answer, answer
        return answer

    def publish(self, size: int = 1000) -> int:
        """Publish a message, and return the error code or 0."""
        number = max(self.stored, default=0) + 1
        self.client.send(wire.pub(b"s.%d" % (number % 2), _payload(number, size), b"answer"))
        [answer] = [json.loads(each.payload) for each in received(self.client)]
        if "error" in answer:
            return int(answer["error"]["err_code"])
        self.stored[answer["seq"]] = _payload(number, size)
        return 0

    def fill(self, by: str = "stream") -> None:
        if by == "program":
            for _ in range(400):
                assert self.publish() == 0
            self.fill_by_program()
        while not (code := self.publish()):
            pass
        assert code == _REFUSED

    def fill_by_program(self) -> None:
        self.disk.append("other/file", bytes(self.disk.capacity - self.disk.used_bytes))

    def restart(self, options: BrokerOptions | None = None) -> None:
        self.server = VirtualServer(options, disk=self.disk, now=self.server.now + SECOND)
        self.client = connect(self.server)

    def check(self) -> None:
        """Compare the stream with the acknowledged messages, before and after a restart."""
        for _ in range(2):
            assert self.api("STREAM.INFO.S")["state"]["messages"] == len(self.stored)
            for seq in list(self.stored)[::7]:
                assert b64decode(self.api("STREAM.MSG.GET.S", {"seq": seq})["message"]["data"]) == self.stored[seq]
            self.restart()

    def health(self) -> int:
        self.server.advance(SECOND)
        page = self.server.broker.page("healthz", {}, self.server.now)
        assert page is not None
        return page.status


_FILLERS: Final = pytest.mark.parametrize("by", ["stream", "program"])


@pytest.mark.req("STR-LIM-014")
@_FILLERS
@pytest.mark.parametrize("compression", ["none", "s2"])
@pytest.mark.parametrize("purge", [{}, {"keep": 100}, {"filter": "s.1"}], ids=str)
def test_a_purge_frees_a_full_disk(by: str, compression: str, purge: dict[str, object]) -> None:
    """The server restarts on the full disk and serves reads, and it accepts publishes again after the purge."""
    server = _Server(compression=compression)
    server.fill(by)
    server.check()
    server.fill()  # The restart may have freed a little.
    assert server.health() == 503
    before = server.disk.used_bytes
    server.api("STREAM.PURGE.S", purge)
    kept = list(server.stored)[-100:] if "keep" in purge else [seq for seq in server.stored if purge and seq % 2 == 0]
    server.stored = {seq: server.stored[seq] for seq in kept}
    server.server.advance(SECOND)
    # Every file keeps half of its messages. Copying them needs the margin, and frees nothing if they were compressed.
    if "filter" not in purge or (by, compression) == ("stream", "none"):
        assert server.disk.used_bytes < before - _CAPACITY // 8
        assert (server.health(), server.publish()) == (200, 0)
    server.check()


@pytest.mark.req("STR-LIM-014")
@_FILLERS
@pytest.mark.parametrize("how", ["stream delete", "secure deletes", "expiry", "update"])
def test_other_removals_free_a_full_disk(by: str, how: str) -> None:
    """Every way of removing messages works on a full disk."""
    server = _Server(max_age=60 * SECOND)
    server.fill(by)
    if how == "stream delete":
        server.api("STREAM.DELETE.S")
        server.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"]})
        server.stored.clear()
    elif how == "secure deletes":
        for seq in range(1, 251):
            server.api("STREAM.MSG.DELETE.S", {"seq": seq})
            del server.stored[seq]
    elif how == "expiry":
        server.server.advance(61 * SECOND)
        server.stored.clear()
    else:
        server.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s.*"], "max_msgs": 1})
        server.stored.clear()
    assert (server.health(), server.publish()) == (200, 0)
    server.check()


@pytest.mark.req("STR-LIM-014")
@_FILLERS
@pytest.mark.parametrize("retention", [pytest.param("limits", marks=pytest.mark.slow), "workqueue"])
def test_consumers_work_on_a_full_disk(by: str, retention: str) -> None:
    """Deliveries and acks that add up to more than the remaining space do not use it up."""
    server = _Server(retention=retention)
    server.fill(by)
    for name in "ABC" if retention == "limits" else "A":
        config = {"durable_name": name, "ack_policy": "explicit"}
        server.api(f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": config})
        for payload in server.stored.values():
            server.client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S." + name.encode(), b"1", b"answer"))
            [message] = received(server.client)
            assert message.payload == payload
            server.client.send(wire.pub(message.reply, b""))
    assert server.publish() == (_REFUSED if retention == "limits" else 0)
    server.restart()
    assert server.api("CONSUMER.INFO.S.A")["num_ack_pending"] == 0


@pytest.mark.req("STR-LIM-014")
@pytest.mark.parametrize(("by", "code"), [("stream", None), ("program", 10057)])
def test_erasing_a_compressed_message_needs_the_margin(by: str, code: int | None) -> None:
    """Without the margin, the request is refused instead of stopping JetStream, and a plain delete still works."""
    server = _Server(compression="s2")
    server.fill(by)
    answer: Any = ask(server.client, "STREAM.MSG.DELETE.S", {"seq": 1})
    assert answer.get("error", {}).get("err_code") == code
    server.api("STREAM.MSG.DELETE.S", {"seq": 2, "no_erase": True})


@pytest.mark.req("STR-LIM-014")
def test_erasing_needs_room_for_a_compressed_file_after_compression_is_turned_off() -> None:
    """The old files stay compressed, so the request is still refused instead of stopping JetStream."""
    server = _Server(16 * _CAPACITY, compression="s2")
    for _ in range(1_500):
        assert server.publish() == 0
    server.server.advance(SECOND)
    server.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s.*"], "compression": "none"})
    server.fill_by_program()
    server.server.advance(SECOND)
    answer: Any = ask(server.client, "STREAM.MSG.DELETE.S", {"seq": 1})
    assert answer["error"]["err_code"] == 10057
    server.check()


@pytest.mark.req("STR-LIM-014")
def test_erasing_needs_room_for_only_one_uncompressed_file() -> None:
    """Every file holds a refused publish, and the stream would not fit on the disk uncompressed."""
    server = _Server(4 * _CAPACITY, compression="s2")
    refused = wire.hpub(b"s.0", headers.build(b"", [(b"Nats-Expected-Last-Sequence", b"0")]), b"", b"answer")
    for seq in range(1, 301):
        server.stored[seq] = b"." * 20_000
        server.client.send(wire.pub(b"s.0", server.stored[seq], b"answer") + refused)
        assert ["error" in json.loads(each.payload) for each in received(server.client)] == [False, True]
        server.server.advance(SECOND // 10)
    server.api("STREAM.MSG.DELETE.S", {"seq": 300})
    del server.stored[300]
    server.check()


@pytest.mark.req("STR-LIM-014")
def test_writes_resume_after_another_program_frees_space() -> None:
    """The default storage limit of a server that started on the full disk does not get in the way."""
    server = _Server()
    server.fill("program")
    server.restart(BrokerOptions(bounds=JetStreamBounds(own_storage=0)))
    assert ask(server.client, "STREAM.CREATE.T", {"name": "T"})["error"]["err_code"] == 10047  # type: ignore[index]
    server.api("STREAM.CREATE.M", {"name": "M", "storage": "memory"})
    server.client.send(wire.pub(b"M", b"in memory", b"answer"))
    assert b'"seq":1' in server.client.receive()
    server.disk.remove("other/file")
    assert (server.health(), server.publish()) == (200, 0)
    server.api("STREAM.CREATE.T", {"name": "T"})
    assert len(server.disk.read(RESERVE)) == 64 << 10


@pytest.mark.req("STR-LIM-014")
def test_a_store_without_a_reserve_starts_on_a_full_disk() -> None:
    """Version 0.3.0 leaves such a store. Neither compression nor the replay of a deleted stream may need space."""
    server = _Server(-1)
    server.api("STREAM.CREATE.T", {"name": "T"})
    server.api("STREAM.DELETE.T")
    for _ in range(40):
        server.publish(100_000)
    server.disk.capacity = server.disk.used_bytes
    server.check()
    assert server.publish() == _REFUSED


@pytest.mark.req("STR-LIM-014")
def test_a_failed_compression_leaves_no_file_and_stops_nothing() -> None:
    """This holds even for a disk that cannot report its free space."""

    class Disk(FailingDisk):
        def append(self, name: str, data: bytes) -> None:
            super().append(name, data[:100] if name.endswith("z") else data)
            if name.endswith("z"):
                raise DiskFull("no space left on device")

    server = _Server(-1, compression="s2")
    server.server = VirtualServer(disk=Disk(server.disk))
    server.client = connect(server.server)
    assert [server.publish(100_000) for _ in range(40)] == [0] * 40
    assert not [name for name in server.disk.list("") if name.endswith("z")]


@pytest.mark.req("STR-LIM-014")
def test_a_stream_with_limits_never_fills_a_small_disk() -> None:
    """The unused space that a stream usually tolerates is larger than this disk."""
    server = _Server(max_bytes=_CAPACITY // 2)
    assert {server.publish(5_000) for _ in range(600)} == {0}


@pytest.mark.req("STR-LIM-014")
def test_a_burst_or_batch_that_exceeds_the_free_space_is_refused() -> None:
    """Messages count against the free space before they are written."""
    server = _Server(allow_atomic=True)
    for number in range(1, 13):
        fields = [(b"Nats-Batch-Id", b"b"), (b"Nats-Batch-Sequence", b"%d" % number)]
        block = headers.build(b"", [*fields, (b"Nats-Batch-Commit", b"1")] if number == 12 else fields)
        server.client.send(wire.hpub(b"s.0", block, bytes(100_000), b"answer"))
    assert json.loads(received(server.client)[-1].payload)["error"]["err_code"] == _REFUSED
    server.client.send(wire.pub(b"s.0", bytes(1000), b"answer") * 2000)
    answers = [json.loads(each.payload) for each in received(server.client)]
    assert len(answers) == 2000
    assert 500 < sum("error" not in each for each in answers) == server.api("STREAM.INFO.S")["state"]["messages"]


@pytest.mark.req("STR-LIM-014", "STR-RST-002")
def test_a_restore_that_exceeds_the_free_space_is_refused() -> None:
    """The partly restored stream is removed, and publishes are still accepted."""
    source = _Server(-1)
    for _ in range(15):
        source.publish(100_000)
    source.client.send(wire.sub(b"backup", b"2"))
    source.client.send(wire.pub(b"$JS.API.STREAM.SNAPSHOT.S", b'{"deliver_subject":"backup"}', b"answer"))
    server = _Server()
    server.api("STREAM.DELETE.S")
    subject = server.api("STREAM.RESTORE.S", {"config": {"name": "S"}, "state": {}})["deliver_subject"].encode()
    answers: list[bytes] = []
    for _ in range(20):
        source.server.advance(SECOND // 100)
        for chunk in [each for each in received(source.client) if each.subject == b"backup"]:
            source.client.send(wire.pub(chunk.reply, b"") if chunk.reply else b"")
            server.client.send(wire.pub(subject, chunk.payload, b"answer"))
            answers += [each.payload for each in received(server.client)]
    assert any(b"10047" in answer for answer in answers)
    server.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"]})
    assert (server.health(), server.publish()) == (200, 0)


@pytest.mark.req("STR-LIM-014")
def test_mirrors_and_schedules_wait_for_space() -> None:
    """They write nothing while the disk is full, and continue by themselves."""
    server = _Server(allow_msg_schedules=True)
    server.api("STREAM.CREATE.M", {"name": "M", "storage": "memory"})
    server.api("STREAM.CREATE.COPY", {"name": "COPY", "mirror": {"name": "M"}})
    block = headers.build(b"", [(b"Nats-Schedule", b"@every 1s"), (b"Nats-Schedule-Target", b"s.target")])
    server.client.send(wire.hpub(b"s.schedule", block, b"tick"))
    server.fill_by_program()
    server.server.advance(SECOND // 5)
    server.client.send(wire.pub(b"M", b"message"))

    def count_messages() -> list[int]:
        server.server.advance(5 * SECOND)
        return [server.api(f"STREAM.INFO.{name}")["state"]["messages"] for name in ("COPY", "S")]

    assert count_messages() == [0, 1]
    server.disk.remove("other/file")
    copied, scheduled = count_messages()
    assert (copied, scheduled > 1) == (1, True)
