"""Sample stores as servers wrote them. ``python -m tests.release.stores.samples FOLDER`` writes one of each kind.

A sample has a ZIP file of each server's disk, and the final API responses that describe its contents. The samples of a
released version never change, and every later version must open them (``test_samples.py``).
"""

import io
import json
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.cipher import Keyring, NoKeys
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import SECOND, Nanos
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.server.machine.encryption import AES, ConfiguredKeys
from refjs.testing.virtual import EPOCH, VirtualServer
from tests.support.cluster_net import ClusterNet, cluster

KINDS: Final = ("alone", "alone-encrypted", "cluster", "cluster-encrypted", "cluster-in-memory")
_FEW: Final = 2048
"""More messages than this are removed in several steps."""
_VOLATILE: Final = frozenset({"ts", "cluster", "active", "last_active"})

Json = Any
Ask = Callable[[str, bytes, bytes], MsgReceived | None]
"""Sends a request, with a payload and a header block, and returns the answer."""


def keys_of(kind: str) -> Keyring:
    """Return the keys with which a sample is encrypted."""
    return ConfiguredKeys(AES, "sample") if kind.endswith("encrypted") else NoKeys()


def lone(disk: MemoryDisk, kind: str, now: Nanos = EPOCH) -> Ask:
    """Start a standalone server on ``disk``, and return a function that sends requests to it."""
    server = VirtualServer(BrokerOptions(server_name="n1"), now=now, disk=disk, keys=keys_of(kind))
    client = server.connect()
    client.send(wire.connect(b'{"verbose":false,"headers":true}') + wire.sub(b"answer", b"1"))
    client.receive()

    def ask(subject: str, payload: bytes, block: bytes) -> MsgReceived | None:
        if block:
            client.send(wire.hpub(subject.encode(), block, payload, b"answer"))
        else:
            client.send(wire.pub(subject.encode(), payload, b"answer"))
        server.advance(SECOND // 1000)  # Incremental work finishes in this time.
        answers = [event for event in ClientParser().feed(client.receive()) if isinstance(event, MsgReceived)]
        return answers[-1] if answers else None

    return ask


def joined(net: ClusterNet, pause: Nanos = 0) -> Ask:
    """Return a function that sends requests to a cluster. ``pause`` lets time pass while a caller polls."""
    client = net.connect("n1")

    def ask(subject: str, payload: bytes, block: bytes) -> MsgReceived | None:
        if pause:
            net.run(pause)
        inbox = client.ask(subject, payload, block)
        net.run_until(lambda: client.answer(inbox) is not None or bool(client.messages), 5 * SECOND)
        return client.answer(inbox) or client.messages.pop()  # a delivery has its own subject

    return ask


def api(ask: Ask, endpoint: str, body: Json = None) -> Json:
    """Send a request to the JetStream API."""
    answer = ask(f"$JS.API.{endpoint}", b"" if body is None else json.dumps(body).encode(), b"")
    assert answer is not None, endpoint
    return json.loads(answer.payload)


def fill(ask: Ask, replicas: int, storage: str = "file", *, sweeps: bool = True) -> None:
    """Store some data of every kind that has its own representation on disk. ``sweeps`` makes it much larger."""
    kept_as: Json = {"num_replicas": replicas, "storage": storage}
    streams: dict[str, Json] = {
        "ORDERS": {"subjects": ["orders.>"], "duplicate_window": 3600 * SECOND, "metadata": {"team": "shop"}},
        "KV_conf": {"subjects": ["$KV.conf.>"], "max_msgs_per_subject": 2, "allow_rollup_hdrs": True},
        "SUMS": {"subjects": ["sums.>"], "allow_msg_counter": True},
        "WORK": {"subjects": ["work"], "retention": "workqueue"},
    }
    for name, config in streams.items():
        assert "error" not in api(ask, f"STREAM.CREATE.{name}", {"name": name, **kept_as, **config})
    for stream in ("ORDERS", "WORK"):
        consumer = {"durable_name": "worker", "ack_policy": "explicit", "ack_wait": 30 * SECOND}
        assert "error" not in api(ask, f"CONSUMER.CREATE.{stream}.worker", {"stream_name": stream, "config": consumer})
    for number in range(40):
        block = headers.build(b"", [(b"Nats-Msg-Id", b"order-%d" % number), (b"Shop", b"north")])
        ask(f"orders.{number % 3}", b"order %d " % number + bytes(100), block)
        ask(f"$KV.conf.key{number % 4}", b"value %d" % number, b"")
        ask("sums.all", b"", headers.build(b"", [(b"Nats-Incr", b"+2")]))
    for number in range(6):
        ask("work", b"job %d" % number, b"")
    for number in range(4):
        job = ask("$JS.API.CONSUMER.MSG.NEXT.WORK.worker", b"", b"")
        assert job is not None
        if number != 1:  # This one is left for redelivery.
            ask(job.reply.decode(), b"+ACK", b"")
    api(ask, "STREAM.MSG.DELETE.ORDERS", {"seq": 7})
    api(ask, "STREAM.PURGE.ORDERS", {"filter": "orders.2", "keep": 5})
    if sweeps:
        sweep(ask, kept_as)
    if storage == "file":
        compress(ask, kept_as)
        leave_strays(ask, kept_as)
        use_format_7(ask, kept_as)
        use_format_8(ask, kept_as)
        use_format_9(ask, kept_as)
        use_format_10(ask, kept_as)
        use_format_11(ask, kept_as)


def use_format_7(ask: Ask, kept_as: Json) -> None:
    """Store a batch that rolls up a full subject, and a message for a consumer that the next restart loses."""
    config: Json = {"name": "FULL", "subjects": ["full"], "allow_atomic": True, "allow_rollup_hdrs": True, **kept_as}
    config |= {"discard": "new", "discard_new_per_subject": True, "max_msgs_per_subject": 1}
    assert "error" not in api(ask, "STREAM.CREATE.FULL", config)
    ask("full", b"old", b"")
    fields = [(b"Nats-Batch-Id", b"b"), (b"Nats-Batch-Sequence", b"1"), (b"Nats-Batch-Commit", b"1")]
    ask("full", b"new", headers.build(b"", [*fields, (b"Nats-Rollup", b"sub")]))
    if kept_as["num_replicas"] == 1:
        assert "error" not in api(ask, "STREAM.CREATE.KEPT", {"name": "KEPT", "retention": "interest", **kept_as})
        consumer = {"durable_name": "lost", "ack_policy": "explicit", "mem_storage": True}
        assert "error" not in api(ask, "CONSUMER.CREATE.KEPT.lost", {"stream_name": "KEPT", "config": consumer})
        ask("KEPT", b"kept", b"")


def use_format_8(ask: Ask, kept_as: Json) -> None:
    """Store a mirror that remembers the IDs of the messages that it has copied, and promote it."""
    config: Json = {"name": "PROMOTED", "duplicate_window": 3600 * SECOND, **kept_as}
    last = api(ask, "STREAM.INFO.ORDERS")["state"]["last_seq"]
    mirror = {"name": "ORDERS", "opt_start_seq": last - 2}
    assert "error" not in api(ask, "STREAM.CREATE.PROMOTED", {**config, "mirror": mirror})
    assert any(api(ask, "STREAM.INFO.PROMOTED")["state"]["last_seq"] == last for _ in range(1000))
    assert "error" not in api(ask, "STREAM.UPDATE.PROMOTED", config)


def use_format_9(ask: Ask, kept_as: Json) -> None:
    """Store two delete markers that earlier formats would omit: one through an update, and one through the timer."""
    config: Json = {"name": "MARKED", "subjects": ["marked.*"], "subject_delete_marker_ttl": 3600 * SECOND, **kept_as}
    assert "error" not in api(ask, "STREAM.CREATE.MARKED", config)
    for subject in ("marked.update", "marked.timer"):
        ask(subject, b"", headers.build(b"", [(b"Nats-Marker-Reason", b"")]))
        if subject == "marked.update":
            for _ in range(300):  # Each request takes at least a millisecond.
                api(ask, "STREAM.INFO.MARKED")
            assert "error" not in api(ask, "STREAM.UPDATE.MARKED", {**config, "max_age": SECOND // 5})
    assert any(api(ask, "STREAM.INFO.MARKED")["state"]["last_seq"] == 4 for _ in range(1000))
    assert "error" not in api(ask, "STREAM.UPDATE.MARKED", config)


def use_format_10(ask: Ask, kept_as: Json) -> None:
    """End two schedules without interest, by a cancellation and by a firing. End a third in a mirror and a source."""
    config: Json = {"name": "ENDED", "subjects": ["ended.*"], "retention": "interest", "allow_msg_schedules": True}
    assert "error" not in api(ask, "STREAM.CREATE.ENDED", config | kept_as)
    consumer = {"durable_name": "a", "ack_policy": "explicit", "filter_subject": "ended.a"}
    assert "error" not in api(ask, "CONSUMER.CREATE.ENDED.a", {"stream_name": "ENDED", "config": consumer})
    cancellation = headers.build(b"", [(b"Nats-Schedule-Next", b"purge"), (b"Nats-Scheduler", b"ended.a")])

    def schedule(year: int) -> None:
        fields = [(b"Nats-Schedule", b"@at %d-01-01T00:00:00Z" % year), (b"Nats-Schedule-Target", b"ended.b")]
        ask("ended.a", b"", headers.build(b"", fields))

    def await_messages(count: int, *names: str) -> None:
        for name in names:
            assert any(api(ask, f"STREAM.INFO.{name}")["state"]["messages"] == count for _ in range(2000))

    schedule(2090)
    ask("ended.b", b"", cancellation)
    await_messages(0, "ENDED")
    schedule(2000)
    await_messages(0, "ENDED")

    schedule(2090)
    copies: Json = {"ENDED_M": {"mirror": {"name": "ENDED"}}, "ENDED_S": {"sources": [{"name": "ENDED"}]}}
    config = {"allow_rollup_hdrs": True, "duplicate_window": 60 * SECOND, **kept_as}
    for name, origin in copies.items():
        assert "error" not in api(ask, f"STREAM.CREATE.{name}", {"name": name, **config, **origin})
    await_messages(1, *copies)
    ask("ended.b", b"", cancellation)
    for name in copies:
        assert any(api(ask, f"STREAM.MSG.GET.{name}", {"last_by_subj": "ended.a"}).get("error") for _ in range(2000))
        assert "error" not in api(ask, f"STREAM.UPDATE.{name}", {"name": name, **config})


def use_format_11(ask: Ask, kept_as: Json) -> None:
    """Store confirmed deliveries, an ack under the policy ``all``, and a mirror that has only skipped sequences."""
    assert "error" not in api(ask, "STREAM.CREATE.SENT", {"name": "SENT", "retention": "interest", **kept_as})
    for policy in ("none", "all"):
        consumer = {"durable_name": policy, "ack_policy": policy}
        assert "error" not in api(ask, f"CONSUMER.CREATE.SENT.{policy}", {"stream_name": "SENT", "config": consumer})
    for number in range(3):
        ask("SENT", b"%d" % number, b"")
    for _ in range(2):
        ask("$JS.API.CONSUMER.MSG.NEXT.SENT.none", b"", b"")
        last = ask("$JS.API.CONSUMER.MSG.NEXT.SENT.all", b"", b"")
    assert last is not None
    ask(last.reply.decode(), b"+ACK", b"")
    assert any(api(ask, "STREAM.INFO.SENT")["state"]["messages"] == 1 for _ in range(1000))

    assert "error" not in api(ask, "STREAM.CREATE.PURGED", {"name": "PURGED", **kept_as})
    ask("PURGED", b"", b"")
    assert api(ask, "STREAM.PURGE.PURGED")["purged"] == 1
    assert "error" not in api(ask, "STREAM.CREATE.SKIPS", {"name": "SKIPS", "mirror": {"name": "PURGED"}, **kept_as})
    assert any(api(ask, "STREAM.INFO.SKIPS")["state"]["last_seq"] == 1 for _ in range(2000))


def leave_strays(ask: Ask, kept_as: Json) -> None:
    """Store a refused publish, a concealed message ID, labelled bodies, and the journal of a single replica."""
    config: Json = {"name": "SINGLE", "subjects": ["single"], "allow_atomic": True, **kept_as, "num_replicas": 1}
    assert "error" not in api(ask, "STREAM.CREATE.SINGLE", config)
    for number in range(1, 4):
        fields = [(b"Nats-Batch-Id", b"b"), (b"Nats-Batch-Sequence", b"%d" % number), (b"Nats-Msg-Id", b"%d" % number)]
        ask("single", b"part %d" % number, headers.build(b"", fields + [(b"Nats-Batch-Commit", b"1")] * (number == 3)))
    assert api(ask, "STREAM.MSG.DELETE.SINGLE", {"seq": 2})["success"]
    for number in range(30):
        ask("single", b"%d" % number, headers.build(b"", [(b"Nats-Msg-Id", b"%d" % number)]))


def compress(ask: Ask, kept_as: Json) -> None:
    """Store compressed segments, a large checkpoint, a deflated index page, and a reset with ``to_latest``."""
    config: Json = {"name": "PACKED", "subjects": ["packed.*"], "compression": "s2", **kept_as}
    config["metadata"] = {"padding": "." * 33_000}
    assert "error" not in api(ask, "STREAM.CREATE.PACKED", config)
    for number in range(300):
        ask(f"packed.{number % 2}", b"%100d" % number, b"")
    api(ask, "STREAM.MSG.DELETE.PACKED", {"seq": 300})  # A secure delete completes the segment.
    consumer = {"durable_name": "latest", "deliver_policy": "last_per_subject", "filter_subject": "packed.*"}
    assert "error" not in api(ask, "CONSUMER.CREATE.PACKED.latest", {"stream_name": "PACKED", "config": consumer})
    ask("packed.0", b"newest", b"")
    assert api(ask, "CONSUMER.RESET.PACKED.latest")["num_pending"] == len(["packed.0", "packed.1"])


def sweep(ask: Ask, kept_as: Json) -> None:
    """Remove many messages from a stream by a limit and by a purge, which both work incrementally."""
    config: Json = {"name": "SWEPT", "subjects": ["swept"], **kept_as}
    assert "error" not in api(ask, "STREAM.CREATE.SWEPT", config)
    kept = _FEW + 20  # Slightly more than one step removes.
    for number in range(2 * kept):
        ask("swept", b"%d" % number, b"")
    assert "error" not in api(ask, "STREAM.UPDATE.SWEPT", {**config, "max_msgs": kept})
    assert api(ask, "STREAM.PURGE.SWEPT", {"keep": 10})["purged"] == kept - 10
    thin(ask, kept_as)


def thin(ask: Ask, kept_as: Json) -> None:
    """Remove messages incrementally through a per-subject limit and through the deletion of a consumer."""
    config: Json = {"name": "THINNED", "subjects": ["thinned.*"], **kept_as}
    assert "error" not in api(ask, "STREAM.CREATE.THINNED", config)
    for number in range(_FEW + 40):
        ask(f"thinned.{number % 2}", b"%d" % number, b"")
    assert "error" not in api(ask, "STREAM.UPDATE.THINNED", {**config, "max_msgs_per_subject": 5})

    config = {"name": "WANTED", "subjects": ["wanted.*"], "retention": "interest", **kept_as}
    assert "error" not in api(ask, "STREAM.CREATE.WANTED", config)
    for name in "ab":
        consumer = {"durable_name": name, "ack_policy": "explicit", "filter_subject": f"wanted.{name}"}
        assert "error" not in api(ask, f"CONSUMER.CREATE.WANTED.{name}", {"stream_name": "WANTED", "config": consumer})
    for number in range(_FEW + 20):
        ask("wanted.b" if number % 500 else "wanted.a", b"%d" % number, b"")
    assert api(ask, "CONSUMER.DELETE.WANTED.b")["success"]


def told(ask: Ask) -> Json:
    """Return the API's view of all stored data, without the fields that depend on the time or the leader."""
    found: dict[str, Json] = {}
    for name in sorted(api(ask, "STREAM.NAMES")["streams"]):
        info = api(ask, f"STREAM.INFO.{name}", {"deleted_details": True})
        last = info["state"]["last_seq"]
        messages = [api(ask, f"STREAM.MSG.GET.{name}", {"seq": seq}).get("message") for seq in range(1, last + 1)]
        consumers = api(ask, f"CONSUMER.LIST.{name}").get("consumers", [])
        found[name] = _steady([info, [each for each in messages if each is not None], consumers])
    return found


def _steady(value: Json) -> Json:
    if isinstance(value, dict):
        return {key: _steady(part) for key, part in value.items() if key not in _VOLATILE}
    return [_steady(part) for part in value] if isinstance(value, list) else value


def packed(disk: MemoryDisk) -> bytes:
    """Return the files of ``disk`` as a ZIP file."""
    out = io.BytesIO()
    with ZipFile(out, "w") as archive:
        for name in disk.list(""):
            archive.writestr(ZipInfo(name), disk.read(name), ZIP_DEFLATED)  # ZipInfo leaves out the current time.
    return out.getvalue()


def unpacked(path: Path) -> MemoryDisk:
    """Return a disk with the files of a ZIP file."""
    disk = MemoryDisk()
    with ZipFile(path) as archive:
        for name in archive.namelist():
            disk.append(name, archive.read(name))
    return disk


def write(folder: Path) -> None:
    """Write a sample of each kind into ``folder``."""
    for kind in KINDS:
        home = folder / kind
        home.mkdir(parents=True, exist_ok=True)
        if kind.startswith("alone"):
            disks = {"n1": MemoryDisk()}
            ask = lone(disks["n1"], kind)
            fill(ask, 1, sweeps=kind == "alone")
            said = told(lone(disks["n1"], kind, EPOCH + 10 * SECOND))
        else:
            net = cluster(keys=keys_of(kind), compact_entries=25, retain_entries=5)
            ask = joined(net, SECOND // 1000)
            fill(ask, 3, "memory" if kind.endswith("in-memory") else "file", sweeps=False)
            said = told(ask)
            net.run(5 * SECOND)
            disks = net.disks
        for name, disk in disks.items():
            (home / f"{name}.zip").write_bytes(packed(disk))
        (home / "told.json").write_text(json.dumps(said, separators=(",", ":")) + "\n")


if __name__ == "__main__":
    write(Path(sys.argv[1]))
